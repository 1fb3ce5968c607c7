"""Tables of incidents, with the alerts that each must fire, and the pods that the autoscaler must ask for."""

import json
import os
import re
from string import Template

import pytest
from brokers import start_brokers
from cursus_consumer import Consumer
from deployment import CURRENT_V2, EARLIER_V2, ROOT, RULES, WIRE_V1, autoscaler_query, check, scrape
from processes import eventually

# Each incident begins at minute 10.
START = 10
END = 50


def given(story, **fields):
    """Return the story in a deployment that has other fields."""

    def changed(it, minute):
        if minute == 0:
            vars(it).update(fields)
        story(it, minute)

    return changed


def healthy(_it, _minute):
    pass


def deploy(it, minute):
    if minute == START:
        it.kill()
    if minute == START + 1:
        it.start("pod-2")


def all_members_die(it, minute):
    if minute == START:
        it.kill()


def members_die_at_once(it, minute):
    if minute == 3:
        it.kill()


def abandoned(it, minute):
    it.kill()


def scale_to_zero(it, minute):
    it.arrivals = 1200 if minute < START or minute >= 40 else 0
    if minute == START + 2:
        it.kill()
    if minute == 42:
        it.start("pod-2")


def crash_between_scrapes(it, minute):
    """Each scrape finds a ready process, which still waits for its predecessor's session to expire."""
    it.is_assigned = minute < START


def crash_after_a_few_commits(it, minute):
    crash_between_scrapes(it, minute)
    if minute > START and minute % 4 == 0:
        it.committed += 8


def crash_at_some_scrapes(it, minute):
    if minute >= START:
        it.capacity = 0
        it.is_assigned = minute % 2 == 0


def crash_with_restart_delay(it, minute):
    """Kubernetes waits five minutes before each restart, and no scrape finds the process."""
    if minute >= START:
        it.pod, it.capacity = None, 0
        it.is_member = minute % 5.25 == 0


def slow(it, minute):
    if minute == START:
        it.capacity = it.arrivals // 2


def slow_with_a_restart(it, minute):
    slow(it, minute)
    deploy(it, minute - 22)


def stuck(it, minute):
    if minute == START:
        it.capacity = 0


def dependency_down(it, minute):
    stuck(it, minute)
    if minute > START:
        it.ready, it.backoff_seconds = 0, int(60 * (minute - START))


def crash_on_a_quiet_topic(it, minute):
    it.arrivals = 4 if minute == START else 0
    crash_between_scrapes(it, minute)


def retention(it, minute):
    if minute == START:
        it.counters = {"lost_records_total": 21636}


def retention_during_a_stop(it, minute):
    """The process returns under its old name, after longer than the rule's range."""
    it.arrivals = 0
    all_members_die(it, minute)
    if minute == START + 15:
        it.start("pod-1")
        it.counters = {"lost_records_total": 21636}


def retention_keeps_pace(it, minute):
    it.log_start = it.end - 3000


def truncation(it, minute):
    if minute == START:
        it.counters = {"log_truncations_total": 1}


def letters_before_the_first_scrape(it, minute):
    deploy(it, minute)
    if it.pod == "pod-2":
        it.counters = {"dead_letters_total": 3}


TEMPLATE = {"broker_group": "billing.orders"}
REFUNDS = {"broker_group": "billing.refunds", "topic": "refunds"}
NO_BROKERS = {"brokers_job": ""}
STALLED = {"GroupStalled", "CommitsStalled", "LagGrowing"}

# The alerts that fire at some time. All others must stay silent throughout.
INCIDENTS = {
    "a healthy service": ([healthy], set()),
    "a deploy": ([deploy], set()),
    "a deploy, without the brokers' metrics": ([given(deploy, **NO_BROKERS)], set()),
    "an idle topic": ([given(healthy, arrivals=0)], set()),
    "an idle topic that ends with a transaction marker": ([given(healthy, arrivals=0, trailing_markers=1)], set()),
    "an abandoned group": ([healthy, given(abandoned, group="old", broker_group="old")], set()),
    "the group from before a template": ([given(healthy, **TEMPLATE), abandoned], set()),
    "an abandoned group of the same name in staging": ([healthy, given(abandoned, brokers_job="staging")], set()),
    "a job that ends": ([given(all_members_die, stop_at_end=1)], set()),
    "a job that ends, without the brokers' metrics": ([given(all_members_die, stop_at_end=1, **NO_BROKERS)], set()),
    "a service that scales to zero and back": ([scale_to_zero], set()),
    "a group that is listed as retired": (
        [given(all_members_die, group="a-retired-group", broker_group="a-retired-group")],
        set(),
    ),
    "all members die": ([all_members_die], {"GroupHasNoMembers"}),
    "all members die, with a template": (
        [given(all_members_die, **TEMPLATE), given(all_members_die, **REFUNDS)],
        {"GroupHasNoMembers"},
    ),
    "all members die, with an unknown template": (
        [given(all_members_die, broker_group="orders-billing")],
        {"GroupVanished"},
    ),
    "all members die, without the brokers' metrics": ([given(all_members_die, **NO_BROKERS)], {"GroupVanished"}),
    "a listed group that has never reported": (
        [given(abandoned, broker_group="a-listed-group")],
        {"GroupHasNoMembers"},
    ),
    "a record crashes the process": ([crash_between_scrapes], {"GroupStalled"}),
    "a record crashes the process, which commits a few before it": ([crash_after_a_few_commits], {"GroupStalled"}),
    "a record crashes the process, on a quiet topic": ([crash_on_a_quiet_topic], {"GroupStalled"}),
    "a record crashes the process, and restarts are delayed": ([crash_with_restart_delay], {"GroupStalled"}),
    "a record crashes the process, without the brokers' metrics": (
        [given(crash_at_some_scrapes, arrivals=24, **NO_BROKERS)],
        {"CommitsStalled"},
    ),
    "a slow service": ([slow], {"LagGrowing"}),
    "a flood of records": ([given(healthy, arrivals=100_000, capacity=400)], {"LagGrowing"}),
    "a stuck call": ([stuck], STALLED),
    "a stuck call, and a healthy group of the same name in staging": (
        [given(stuck, namespace="production"), given(healthy, namespace="staging")],
        STALLED,
    ),
    "a dependency is down": ([dependency_down], STALLED | {"BackingOff", "NotReady"}),
    "retention deletes unread records": ([retention], {"RecordsLost"}),
    "retention deletes records while the service is stopped": ([retention_during_a_stop], {"RecordsLost"}),
    "a log is truncated": ([truncation], {"LogTruncated"}),
    "a new pod writes letters before its first scrape": ([letters_before_the_first_scrape], {"DeadLetters"}),
}
for kind in (EARLIER_V2, CURRENT_V2):
    INCIDENTS |= {
        f"a healthy service, on {kind}": ([given(healthy, brokers=kind)], set()),
        f"a service that scales to zero and back, on {kind}": ([given(scale_to_zero, brokers=kind)], set()),
        f"all members die, on {kind}": ([given(all_members_die, brokers=kind)], {"GroupHasNoMembers"}),
        f"a record crashes the process, on {kind}": ([given(crash_between_scrapes, brokers=kind)], {"GroupStalled"}),
    }
for kind in (WIRE_V1, EARLIER_V2, CURRENT_V2):
    never_committed = {"brokers": kind, "committed": 0, "is_assigned": False}
    INCIDENTS |= {
        f"all members die before the first commit, on {kind}": (
            [given(members_die_at_once, **never_committed)],
            {"GroupHasNoMembers"},
        ),
        f"the first record crashes the process, on {kind}": ([given(healthy, **never_committed)], {"GroupStalled"}),
        f"a service scales to zero on an empty topic, on {kind}": (
            [given(all_members_die, end=0, arrivals=0, **never_committed)],
            set(),
        ),
        f"retention has emptied a quiet topic that a healthy group never committed, on {kind}": (
            [given(healthy, brokers=kind, committed=0, log_start=5142, end=5142, arrivals=0)],
            set(),
        ),
        f"the first record crashes the process while retention deletes others, on {kind}": (
            [given(retention_keeps_pace, **never_committed)],
            {"GroupStalled"},
        ),
    }
# These report an event, and resolve ten minutes after it. The others fire for as long as their incident lasts.
EVENTS = {"RecordsLost", "LogTruncated", "DeadLetters"}
LAG_QUERY = "sum by (group) (cursus:groups:lag)"
FIRING = 'group by (alertname) (ALERTS{alertstate="firing"})'
EVER_FIRED = f'group by (alertname) (last_over_time(ALERTS{{alertstate="firing"}}[{END}m]))'


def named(alerts):
    return {f'{{alertname="CursusConsumer{name}"}}': 1 for name in alerts}


@pytest.mark.parametrize("incident", INCIDENTS)
def test_an_incident_fires_its_alerts_and_no_others(incident, tmp_path):
    stories, alerts = INCIDENTS[incident]
    expectations = [(END, EVER_FIRED, named(alerts))]
    expectations += [(minute, FIRING, named(alerts - EVENTS)) for minute in range(40, END)]
    check(tmp_path, scrape(stories, END), expectations)


def test_a_restart_does_not_interrupt_the_alert_for_growing_lag(tmp_path):
    expectations = [(minute, FIRING, named({"LagGrowing"})) for minute in range(30, END)]
    check(tmp_path, scrape([slow_with_a_restart], END), expectations)


def test_lag_that_grows_in_a_sawtooth_fires(tmp_path):
    def stalls_in_turns(it, minute):
        it.capacity = 0 if minute % 7 < 4 else 2 * it.arrivals

    expectations = [(minute, FIRING, named({"LagGrowing"})) for minute in range(65, 80)]
    check(tmp_path, scrape([stalls_in_turns], 80), expectations)


def test_an_import_that_drains_slowly_does_not_fire(tmp_path):
    def imports(it, minute):
        it.capacity = 1500
        it.arrivals = 12_000 if START <= minute < START + 2 else 1200

    check(tmp_path, scrape([imports], END), [(END, EVER_FIRED, {})])


@pytest.mark.parametrize("kind", [WIRE_V1, EARLIER_V2, CURRENT_V2])
@pytest.mark.parametrize(
    ("log_start", "committed", "lag"),
    [(0, 5142, 0), (0, 5000, 284), (0, 0, 10_284), (4000, 5000, 284), (5000, 0, 284), (5000, 4000, 284)],
)
def test_the_manuals_query_gives_the_same_lag_on_every_kind_of_broker(kind, log_start, committed, lag, tmp_path):
    story = given(abandoned, brokers=kind, arrivals=0, log_start=log_start, end=5142, committed=committed)
    assert LAG_QUERY in (ROOT / "docs/monitoring.md").read_text()
    check(tmp_path, scrape([story], 2), [(2, LAG_QUERY, {'{group="billing"}': lag})])


def test_partitions_without_a_commit_count_beside_one_that_has_a_commit(tmp_path):
    series = {f'cursus_partition_high_watermark{{topic="orders",partition="{it}"}}': 100 + it for it in range(3)}
    series['cursus_consumer_group_committed_offset{group="billing",topic="orders",partition="1"}'] = 90
    inputs = [{"series": name, "values": str(value)} for name, value in series.items()]
    expected = {'{partition="1"}': 11, '{partition="uncommitted"}': 202}
    check(tmp_path, inputs, [(1, "sum by (partition) (cursus:groups:lag)", expected)])


def test_an_emptied_partition_without_a_commit_adds_no_lag_to_a_busy_one(tmp_path):
    series = {
        'cursus_partition_log_start_offset{topic="orders",partition="0"}': 5142,
        'cursus_partition_high_watermark{topic="orders",partition="0"}': 5142,
        'cursus_partition_log_start_offset{topic="orders",partition="1"}': 50,
        'cursus_partition_high_watermark{topic="orders",partition="1"}': 101,
        'cursus_consumer_group_committed_offset{group="billing",topic="orders",partition="1"}': 90,
    }
    inputs = [{"series": name, "values": str(value)} for name, value in series.items()]
    check(tmp_path, inputs, [(1, "sum by (partition) (cursus:groups:lag)", {'{partition="1"}': 11})])


def test_the_recorded_lag_equals_that_of_a_real_standalone_broker(tmp_path):
    if "CURSUS_BROKER_BIN" not in os.environ:
        pytest.skip("it needs a real broker: set CURSUS_BROKER_BIN")
    with start_brokers(tmp_path) as broker:
        broker.create_topic("orders", 2)
        broker.produce("orders", ["a", "b", "c"], 0)
        broker.produce("orders", ["d", "e"], 1)
        eventually(lambda: broker.end_offsets("orders") == {0: 3, 1: 2})
        with Consumer(brokers=broker.brokers, topic="orders", group_id="billing") as consumer:
            consumer.commit(next(iter(consumer)))
        samples = re.findall(r"^(cursus_\S+) (\S+)$", broker.metrics(), re.MULTILINE)

    inputs = [{"series": name, "values": value} for name, value in samples]
    # The broker creates that group with each topic.
    expected = {'{group="billing"}': 4, '{group="default-group"}': 5}
    check(tmp_path, inputs, [(1, LAG_QUERY, expected), (1, "sum by (group) (cursus_consumer_group_lag)", expected)])


def test_every_alert_has_a_remedy():
    remedies = (ROOT / "docs/incidents.md").read_text()
    alerts = re.findall(r"- alert: (\w+)", RULES.read_text())
    assert alerts
    assert [name for name in alerts if f"`{name}`" not in remedies] == []


def one_endpoint_down(it, minute):
    """Other records succeed and some are committed, but the oldest ones wait."""
    slow(it, minute)
    if minute > START:
        it.backoff_seconds = 30


# The pods that the query asks for, by minute. None means that it has no result, which keeps their number.
SCALING = {
    "a healthy service": (healthy, dict.fromkeys(range(5, 30), 0)),
    "a million records a minute": (given(healthy, arrivals=1_000_000), dict.fromkeys(range(5, 30), 0)),
    "an idle topic": (given(healthy, arrivals=0), {20: 0}),
    "a deploy": (deploy, {9: 0, 10: 0, 11: 0, 12: 0, 13: 0}),
    "a slow service": (given(slow, partitions=8), {12: 0, 14: 2, 29: 8}),
    "a slow service with one partition": (given(slow, partitions=1), {29: 1}),
    "a dependency is down": (dependency_down, dict.fromkeys(range(11, 30))),
    "one endpoint is down": (one_endpoint_down, dict.fromkeys(range(11, 30))),
    "a poll loop waits for its database": (stuck, {10: 0} | dict.fromkeys(range(11, 30))),
    "a record crashes the process": (crash_between_scrapes, dict.fromkeys(range(11, 30))),
    "the brokers are not scraped": (given(slow, **NO_BROKERS), {20: None}),
}
for kind in (EARLIER_V2, CURRENT_V2):
    SCALING |= {
        f"a healthy service, on {kind}": (given(healthy, brokers=kind), dict.fromkeys(range(5, 30), 0)),
        f"an idle topic, on {kind}": (given(healthy, brokers=kind, arrivals=0), {20: 0}),
        f"a slow service, on {kind}": (given(slow, brokers=kind, partitions=8), {12: 0, 14: 2, 29: 8}),
        f"no commit yet, on {kind}": (given(healthy, brokers=kind, committed=0, is_assigned=False), {20: None}),
    }


@pytest.mark.parametrize("situation", SCALING)
def test_the_autoscaler_adds_pods_only_where_they_help(situation, tmp_path):
    story, pods = SCALING[situation]
    query = f"ceil({autoscaler_query()})"
    expectations = [(minute, query, {} if count is None else {"{}": count}) for minute, count in pods.items()]
    check(tmp_path, scrape([story], 30), expectations)


def test_the_autoscaler_ignores_a_stuck_partition_beside_healthy_ones(tmp_path):
    series = scrape([stuck, given(healthy, topic="refunds")], 30)
    check(tmp_path, series, [(minute, autoscaler_query(), {"{}": 0}) for minute in range(5, 30)])


def test_the_autoscaler_asks_for_two_pods_for_one_hot_partition(tmp_path):
    series = scrape([given(slow, partitions=1), given(healthy, topic="refunds", partitions=12)], 30)
    check(tmp_path, series, [(29, autoscaler_query(), {"{}": 2})])


def dashboard_queries():
    panels = json.loads((ROOT / "examples/dashboard.json").read_text())["panels"]
    variables = {"job": "billing-pods", "group": "billing", "brokers": "cursus", "__rate_interval": "1m"}
    return {it["title"]: Template(it["targets"][0]["expr"]).substitute(variables) for it in panels}


@pytest.mark.parametrize("kind", [WIRE_V1, EARLIER_V2, CURRENT_V2])
@pytest.mark.parametrize("reported", [0, 1, 2])
def test_the_dashboard_counts_each_record_once_before_the_first_commit(kind, reported, tmp_path):
    """The members report some of the two partitions, and the brokers both."""
    offsets = {"log_start": 500, "end": 1500, "committed": 0, "arrivals": 0, "capacity": 0}
    brokers = given(healthy, brokers=kind, pod=None, **offsets)
    members = given(healthy, partitions=reported, **offsets, **NO_BROKERS)
    queries = dashboard_queries()
    lags = {f'{{topic="orders",partition="{it}"}}': 1000 for it in range(2)}
    expectations = [
        (2, queries["Uncommitted records"], {'{topic="orders"}': 2000}),
        (2, queries["Lag of the worst partitions"], lags),
    ]
    check(tmp_path, scrape([brokers, members], 2), expectations)


@pytest.mark.parametrize("kind", [WIRE_V1, EARLIER_V2, CURRENT_V2])
def test_the_dashboard_shows_a_dead_group(kind, tmp_path):
    queries = dashboard_queries()
    expectations = [
        (5, queries["Bottleneck"], {'{cause="None"}': 0}),
        (5, queries["Members"], {"{}": 1}),
        (5, f"round({queries['Records per second']})", {"{}": 20}),
        (15, queries["Bottleneck"], {'{cause="No members"}': 1}),
        (15, queries["Members"], {"{}": 0}),
        (15, queries["Lag of the worst partitions"], {'{topic="orders",partition="0"}': 6400}),
        (15, queries["Uncommitted records"], {'{topic="orders"}': 6400}),
    ]
    check(tmp_path, scrape([given(all_members_die, brokers=kind, partitions=1, **TEMPLATE)], 15), expectations)
