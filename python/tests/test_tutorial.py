"""Follows docs/getting-started.md in order on one cluster, in Python and in Node, and compares each step's output.

Only the ports and the cluster's pace are replaced.
"""

import json
import re
import shlex
import signal
import subprocess
import sys
from contextlib import ExitStack, closing
from http.client import HTTPConnection

import pytest
from support import TIMEOUT, line_of
from test_readme_programs import ADDRESS, ROOT

pytestmark = [pytest.mark.second_tier, pytest.mark.skipif(sys.platform == "win32", reason="needs SIGINT")]

PAGE = (ROOT / "docs/getting-started.md").read_text("utf-8")
FILES = dict(re.findall(r'```\w+ title="(.+?)"\n(.*?)```', PAGE, re.DOTALL))
FASTER = {"port=9000, ": "", "port: 9000, ": "", "sleep(0.5)": "sleep(0.05)", "setTimeout(500)": "setTimeout(50)"}


def blocks(heading, language):
    section = PAGE.split(f"## {heading}\n")[1].split("\n## ")[0]
    return re.findall(rf"```{language}\n(.*?)```", section, re.DOTALL)


def shape(line):
    """Remove what differs between runs and languages: numbers, spacing, the folder, and Node's prefix and error."""
    line = re.sub(r"^\(node:.*CursusWarning: ", "", line)
    line = re.sub(r"(KeyError|TypeError): .*", "the error", line)
    line = re.sub(r'File ".*handler.py", line \d+, in process|at work \(.*handler.mjs.*', "the frame", line)
    line = re.sub(r"handler.(py|mjs):\d+ in (process|work)", "the location", line)
    return re.sub(r"\d+", "0", line).replace(" ", "")


def shown(heading):
    [text] = blocks(heading, "text")
    return [shape(line) for line in text.splitlines()]


def read_until_shown(program, *headings):
    """Read a program's output until it has printed every kind of line that these steps show."""
    missing = {line for heading in headings for line in shown(heading)}
    lines = []
    while missing:
        lines.append(line_of(program))
        missing.discard(shape(lines[-1]))
    return lines


def finish(program):
    output, _ = program.communicate(timeout=TIMEOUT)
    assert program.returncode == 0, output
    return output.splitlines()


def interrupt(program):
    program.send_signal(signal.SIGINT)
    return finish(program)


def billed(lines):
    return {int(number) for line in lines for number in re.findall(r"billed order (\d+): 12.50", line)}


def status_page(lines):
    [address] = re.findall(r"The status page is at http://(.+)", "\n".join(lines))
    with closing(HTTPConnection(address, timeout=TIMEOUT)) as connection:
        connection.request("GET", "/")
        return connection.getresponse().read().decode()


class Reader:
    """Saves and runs the tutorial's files in a folder."""

    def __init__(self, folder, suffix, address=None):
        self.folder, self.suffix, self.address = folder, suffix, address
        self.programs = ExitStack()
        (folder / "node_modules").mkdir()
        (folder / "node_modules/cursus-consumer").symlink_to(ROOT / "node")

    def start(self, *command):
        pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        program = subprocess.Popen(command, cwd=self.folder, text=True, **pipes)
        self.programs.callback(self.programs.enter_context(program).kill)
        return program

    def save(self, name):
        """Save a file, and return the command that runs it."""
        source = FILES[f"{name}.{self.suffix}"].replace(":8000", ":0")
        for old, new in ({ADDRESS: self.address} if self.address else FASTER).items():
            source = source.replace(old, new)
        path = self.folder / f"{name}.{self.suffix}"
        path.write_text(source, "utf-8")
        return [sys.executable if self.suffix == "py" else "node", path]

    def run(self, name):
        return self.start(*self.save(name))

    def command(self, line):
        name, *arguments = shlex.split(line.replace(ADDRESS, self.address))
        if name == "npx":
            commands = json.loads((ROOT / "node/package.json").read_text("utf-8"))["bin"]
            return finish(self.start("node", ROOT / "node" / commands[arguments[0]], *arguments[1:]))
        assert name == "cursus-consumer"
        return finish(self.start(sys.executable, "-m", "cursus_consumer", *arguments))

    def repair(self):
        handler = self.folder / f"handler.{self.suffix}"
        repaired, count = re.subn(r".*amount = .*\n", FILES[f"in {handler.name}"], handler.read_text("utf-8"))
        assert count == 1
        handler.write_text(repaired, "utf-8")


@pytest.fixture(params=["py", "mjs"])
def reader(request, tmp_path):
    reader = Reader(tmp_path, request.param)
    with reader.programs:
        yield reader


def test_the_tutorial_recovers_every_malformed_order(reader):
    cluster = reader.run("cluster")
    [started] = read_until_shown(cluster, "Start a local cluster")
    reader.address = started.split()[-1]

    first = reader.run("loop")
    assert read_until_shown(first, "Read the orders in a loop")[0].startswith("assigned ")

    second = reader.run("loop")
    outputs = [read_until_shown(program, "Watch a rebalance") for program in (first, second)]
    halves = [line.split()[1:] for lines in outputs for line in lines if line.startswith("assigned ")]
    assert sorted(halves[0] + halves[1]) == [f"orders-{number}" for number in range(6)]
    interrupt(first)
    interrupt(second)

    reader.save("handler")
    service = reader.run("service")
    output = read_until_shown(service, "Write a service", "Watch an order fail")
    reader.command(f"cursus-consumer -b {ADDRESS} orders.failed --follow --count 1")

    assert "<title>" in status_page(output)

    for_python, for_node = blocks("List the dead letters", "sh")
    listing = reader.command(for_python if reader.suffix == "py" else for_node)
    assert [shape(line) for line in listing] == shown("List the dead letters")

    reader.repair()
    output += interrupt(service)
    assert not any(number % 20 == 0 for number in billed(output))
    service = reader.run("service")
    while not any(number % 20 == 0 for number in billed([line_of(service)])):
        pass

    letters = {json.loads(line)["id"] for line in reader.command(f"cursus-consumer -b {ADDRESS} orders.failed")}
    redriven = finish(reader.run("redrive"))
    # Python's threads may print their line ends late.
    assert shape("".join(redriven)) == shown("Repair the handler and redrive")[0] * len(letters)
    assert billed(redriven) == letters and all(number % 20 == 0 for number in letters)
    assert finish(reader.run("redrive")) == []
    interrupt(service)
    invoices = (reader.folder / "invoices.csv").read_text("utf-8").splitlines()
    assert {f"{number},12.50" for number in billed(output) | letters} <= set(invoices)
