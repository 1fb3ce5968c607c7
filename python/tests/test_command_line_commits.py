"""The command's commits when a broker refuses one."""

from command_line import cli, started
from support import TIMEOUT, line_of

DISK_FULL = 'disk_full class=internal reason="no space"'


def print_with_refusals(cluster, refusals):
    """Print a record of each of two partitions, with separate commits. Return the status and the errors."""
    cluster.fail_next("BATCH_COMMIT", refusals, DISK_FULL)
    cluster.produce("orders", ["a"], partition=0)
    with started(cluster, "orders", "-gg", "--commit", "--follow", "-n2") as process:
        cluster.wait_for(lambda: any(each.command == "BATCH_COMMIT" for each in cluster.requests()), TIMEOUT)
        cluster.produce("orders", ["b"], partition=1)
        _, errors = process.communicate(timeout=TIMEOUT)
    return process.returncode, errors


def test_a_refused_commit_is_repeated_before_the_exit(cluster):
    assert print_with_refusals(cluster, 1) == (0, "")
    assert cluster.committed("g", "orders") == {0: 1, 1: 1}


def test_lasting_refusals_are_an_error(cluster):
    status, errors = print_with_refusals(cluster, 1000)
    assert status == 1 and "disk_full" in errors


def test_follow_repeats_a_refused_commit_without_further_records(cluster):
    cluster.fail_next("BATCH_COMMIT", 2, DISK_FULL)
    cluster.produce("orders", ["a"], partition=0)
    with started(cluster, "orders", "-gg", "--commit", "--follow") as process:
        assert line_of(process) == "a"
        cluster.wait_for(lambda: cluster.committed("g", "orders") == {0: 1}, TIMEOUT)


def read_to_the_end(cluster, refusals):
    cluster.fill("orders", 4, 10)
    cluster.fail_next("BATCH_COMMIT", refusals, DISK_FULL)
    return cli(cluster, "orders", "-gg", "--commit", "-Xmax_poll_records=1")


def test_reading_to_the_end_repeats_a_refused_commit(cluster):
    result = read_to_the_end(cluster, 1)
    assert (result.status, result.errors) == (0, "")
    assert cluster.committed("g", "orders") == cluster.end_offsets("orders")


def test_reading_to_the_end_gives_the_cause_of_lasting_refusals(cluster):
    result = read_to_the_end(cluster, 1000)
    assert result.status == 1 and "disk_full" in result.errors.splitlines()[-1]
