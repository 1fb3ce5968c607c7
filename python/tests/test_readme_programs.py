"""The manual's first programs run on both wire versions, and exit cleanly on a signal. Only addresses are replaced."""

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT

ROOT = Path(__file__).resolve().parents[2]
ADDRESS = "127.0.0.1:9000"


def first_program(page: str, language: str) -> str:
    text = (ROOT / page).read_text("utf-8")
    blocks: list[str] = re.findall(rf"^```{language}\n(.*?)^```", text, re.DOTALL | re.MULTILINE)
    return next(block for block in blocks if ADDRESS in block)


def command(language: str, source: str, folder: Path) -> list[str]:
    if language == "python":
        return [sys.executable, "-c", source]
    if language == "js":
        return ["node", "--input-type=module", "--eval", source]
    file, prefix = folder / f"first.{language}", ROOT / "target/c"
    file.write_text(source, "utf-8")
    compiler = [os.environ.get("CC", "cc")] if language == "c" else [os.environ.get("CXX", "c++"), "-std=c++17"]
    library = [f"-I{prefix}/include", f"-L{prefix}/lib", f"-Wl,-rpath,{prefix}/lib", "-lcursus_consumer"]
    subprocess.run([*compiler, file, *library, "-o", folder / "first"], check=True)
    return [str(folder / "first")]


def members(cluster: EmbeddedCluster, name: str) -> list[str]:
    group = cluster.group(name)
    assert group is not None
    return list(group.members)


@pytest.mark.parametrize("wire_version", [1, 2])
@pytest.mark.parametrize(
    ("page", "language"),
    [
        ("README.md", "python"),
        ("README.md", "js"),
        ("README.md", "cpp"),
        ("node/README.md", "js"),
        ("c/README.md", "c"),
    ],
)
def test_the_first_program_prints_records_and_leaves_its_group_on_ctrl_c(
    cluster: EmbeddedCluster, page: str, language: str, tmp_path: Path
) -> None:
    # Enough records to fill the buffer of a program that does not flush its output.
    values = [f"order-{i}" for i in range(5000)]
    cluster.produce("orders", values, 0)
    arguments = command(language, first_program(page, language).replace(ADDRESS, cluster.brokers[0]), tmp_path)
    # Without a buffer, `communicate` continues exactly where `readline` stopped.
    pipe = subprocess.PIPE
    with subprocess.Popen(arguments, cwd=ROOT / "node", bufsize=0, stdout=pipe, stderr=pipe) as program:
        try:
            assert program.stdout is not None
            for value in values[:100]:
                line = program.stdout.readline().decode()
                # Node prints a Buffer in hexadecimal.
                assert value in line or value.encode().hex(" ") in line
            program.send_signal(signal.SIGINT)
            rest, errors = program.communicate(timeout=TIMEOUT)
        finally:
            program.kill()
    assert members(cluster, "billing") == []
    assert (program.returncode, errors) == (0, b"")
    assert cluster.committed("billing", "orders") == {0: 100 + len(rest.splitlines())}
