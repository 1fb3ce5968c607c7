"""Checks the dependencies' licence notices in every binary package of target/dist, whatever its platform."""

import email
import re
import shutil
from pathlib import Path

import pytest
from application import ROOT

DIST = ROOT / "target/dist"
NOTICES = "THIRD-PARTY-NOTICES.txt"
WHEELS = sorted(DIST.glob("*.whl"))
# The registry's main package has no platform in its name, and no addon.
NPM_PACKAGES = sorted(file for file in DIST.rglob("*.tgz") if re.search("linux|darwin|win32", file.name))
C_ARCHIVES = sorted(DIST.glob("cursus-consumer-c-*"))


def each(archives):
    return pytest.mark.parametrize("archive", archives, ids=lambda archive: archive.name)


def unpack(archive):
    shutil.unpack_archive(archive, "unpacked", "zip" if archive.suffix == ".whl" else None)
    return Path("unpacked")


def listed_crates(notices):
    return set(re.findall(r"^([\w-]+) \d+\.\d+\.\S+: ", notices, re.MULTILINE))


def read_notices(folder):
    """Return a package's notices, after checking what all packages have in common."""
    assert (folder / "LICENSE").read_bytes() == (ROOT / "LICENSE").read_bytes()
    notices = (folder / NOTICES).read_text("utf-8")
    crates = listed_crates(notices)
    assert {"aws-lc-sys", "clap", "rustls", "snap", "tokio"} <= crates
    assert not crates & {"cbindgen", "cursus-wire", "proptest"}
    assert crates == set(re.findall(r"^([\w-]+) \d+\.\d+\.[^\s:]+$", notices, re.MULTILINE)), "each crate has a text"
    for words in ("AWS Libcrypto (AWS-LC)", "The OpenSSL Project", "fiat-crypto", "Tokio Contributors", "Unicode, Inc"):
        assert words in notices
    return notices


@each(WHEELS)
def test_a_wheel_has_and_declares_the_notices(archive):
    [information] = unpack(archive).glob("*.dist-info")
    notices = read_notices(information / "licenses")
    assert "Apache Arrow\nCopyright" in notices
    metadata = email.message_from_bytes((information / "METADATA").read_bytes())
    assert metadata.get_all("License-File") == ["LICENSE", NOTICES]
    assert f"licenses/{NOTICES},sha256=" in (information / "RECORD").read_text()


@each(NPM_PACKAGES)
def test_an_npm_package_with_an_addon_has_the_notices(archive):
    package = unpack(archive) / "package"
    assert list(package.glob("*.node"))
    notices = read_notices(package)
    assert "napi" in listed_crates(notices)
    assert "LongYinan" in notices
    assert "Apache Arrow" not in notices


@each(C_ARCHIVES)
def test_a_c_archive_has_the_notices(archive):
    [prefix] = unpack(archive).iterdir()
    crates = listed_crates(read_notices(prefix))
    assert "rcgen" in crates, "the embedded cluster links it"
    assert ("windows-sys" in crates) == ("windows" in archive.name)
