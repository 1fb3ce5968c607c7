"""The first program of each language runs on both wire versions. Only the broker's address is replaced."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from cursus_consumer.testing import EmbeddedCluster

ROOT = Path(__file__).resolve().parents[2]
ADDRESS = "127.0.0.1:9000"


def first_program(language: str) -> str:
    pages = "".join((ROOT / page).read_text("utf-8") for page in ("README.md", "node/README.md", "c/README.md"))
    blocks: list[str] = re.findall(rf"^```{language}\n(.*?)^```", pages, re.DOTALL | re.MULTILINE)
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


@pytest.mark.parametrize("wire_version", [1, 2])
@pytest.mark.parametrize("language", ["python", "js", "c", "cpp"])
def test_the_first_program_prints_the_records(cluster: EmbeddedCluster, language: str, tmp_path: Path) -> None:
    # Enough records to fill the buffer of a program that does not flush its output.
    values = [f"order-{i}" for i in range(5000)]
    cluster.produce("orders", values, 0)
    arguments = command(language, first_program(language).replace(ADDRESS, cluster.brokers[0]), tmp_path)
    with subprocess.Popen(arguments, cwd=ROOT / "node", stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as program:
        try:
            assert program.stdout is not None
            for value in values[:100]:
                line = program.stdout.readline().decode()
                # Node prints a Buffer in hexadecimal.
                assert value in line or value.encode().hex(" ") in line
        finally:
            program.kill()
