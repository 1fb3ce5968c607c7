"""A job that collects records gets time to write the last ones, and does not look complete if it fails to."""

from contextlib import suppress

import pytest
from cursus_consumer import ClosedError, RetryableError
from support import Background, until


@pytest.fixture
def make_job(cluster, make_consumer):
    cluster.produce("orders", ["v"] * 5, 0)
    return lambda **settings: make_consumer(**{"stop_at_end": True, "commit_mode": "manual", **settings})


@pytest.mark.parametrize("cause", ["timeout", "stop", "rebalance", "failed commit"])
def test_a_job_whose_flush_is_cut_short_has_not_reached_the_end(cluster, make_job, group, cause):
    job = make_job(max_poll_interval_ms=3000 if cause == "timeout" else 300_000)

    def flush(*_):
        if cause == "failed commit":
            cluster.fail_next("BATCH_COMMIT", 1_000_000, "coordinator_not_available")
            with suppress(RetryableError):
                job.commit({0: 5}, timeout=0.1)
            return
        if cause == "stop":
            job.stop(0.1)
        elif cause == "rebalance":
            cluster.expire_member(group, job.stats().member)
        until(lambda: job.state != "running" or job.stats().rebalances, "it loses its partitions")

    job.on_revoked(flush)
    with suppress(RetryableError):
        list(job)
    job.close()
    assert not job.reached_end


def test_a_job_can_recover_from_an_earlier_callback_error(make_job):
    job = make_job(commit_mode="auto")
    job.on_assigned(lambda *_: 1 / 0)
    with pytest.raises(ZeroDivisionError):
        list(job)
    job.on_assigned(lambda *_: None)
    assert len(list(job)) == 5
    assert job.reached_end


@pytest.mark.parametrize(("commit_mode", "is_complete"), [("manual", False), ("auto", True)])
def test_a_late_commit_of_owned_records_matters_only_if_some_are_uncommitted(make_job, commit_mode, is_complete):
    job = make_job(commit_mode=commit_mode)
    *_, batch = job.batches()
    with pytest.raises(ClosedError, match=r"batches.*on_revoked"):
        job.commit(batch.owned())
    assert job.reached_end == is_complete


def test_a_commit_after_the_loop_gets_the_remedy(make_job):
    job = make_job()
    job.on_revoked(lambda *_: None)
    chunk = list(job)
    assert job.reached_end, "so far, it may be a job that stores its offsets elsewhere"
    for call in (job.commit, job.commit_async):
        with pytest.raises(ClosedError, match=r"batches.*on_revoked"):
            call(chunk)
    assert not job.reached_end


def test_a_job_that_waits_for_acknowledgements_warns_and_can_still_finish(make_job, caplog):
    job, chunk = make_job(commit_mode="ack"), []
    reading = Background(lambda: [chunk.append(record) for record in job])
    until(lambda: "unacknowledged for 5s: 5" in caplog.text, "it warns")
    assert "on_revoked" in caplog.text
    job.ack(chunk)
    reading.result()
    assert job.reached_end
