"""The connection check names the failing step of each wrong set-up."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from command_line import cli, group_changes
from cursus_consumer.testing import EmbeddedCluster
from servers import refusing_port

pytestmark = [pytest.mark.second_tier, pytest.mark.parametrize("wire_version", [1, 2])]

LAYERS = ["DNS", "TCP", "TLS", "wire version", "authentication"]
LOGIN = ["-Xprincipal=alice", "-Xauth_token=hunter2"]


@pytest.fixture
def closed_port() -> Iterator[str]:
    with refusing_port() as port:
        yield f"127.0.0.1:{port}"


def failure(cluster: EmbeddedCluster, step: str, *options: str) -> str:
    """Check through the first broker, expect `step` to fail first, and return its description."""
    result = cli(cluster, "--check", "-b", cluster.brokers[0], *options)
    assert result.status == 1 and f"failed at the {step} step" in result.errors, result
    if step in LAYERS:
        assert [row["step"] for row in result.rows if row["result"] == "ok"] == LAYERS[: LAYERS.index(step)]
    assert "hunter2" not in str(result) and not group_changes(cluster)
    return next(row["detail"] for row in result.rows if row["result"] == "FAILED")


def test_a_secured_cluster_passes_every_step(cluster: EmbeddedCluster, tmp_path: Path, wire_version: int) -> None:
    cli(cluster, "orders", "-gbilling", "--commit")
    cluster.use_tls(tmp_path)
    cluster.set_user("alice", "hunter2")
    cluster.clear_requests()
    result = cli(cluster, "orders", "-gbilling", "--check", "-Xtls=true", f"-Xtls_ca_file={tmp_path}/ca.pem", *LOGIN)
    assert result.column("step") == [*LAYERS * 3, "coordinator", "group", "topic", "leader", "leader", "leader"]
    assert set(result.column("result")) == {"ok"} and f"v{wire_version}" in result.column("detail")
    assert not group_changes(cluster)


def test_unresolvable_host(cluster: EmbeddedCluster) -> None:
    # A DNS query cannot encode an empty label, so none is sent.
    assert "cannot resolve" in failure(cluster, "DNS", "-b", "broker..invalid:9000")


def test_closed_port(cluster: EmbeddedCluster, closed_port: str) -> None:
    assert "connection refused" in failure(cluster, "TCP", "-b", closed_port)


def test_one_dead_bootstrap_broker_does_not_end_the_check(cluster: EmbeddedCluster, closed_port: str) -> None:
    result = cli(cluster, "orders", "--check", "-b", f"{closed_port},{cluster.brokers[0]}")
    assert result.status == 1 and [row["result"] for row in result.rows if row["step"] == "leader"] == ["ok"] * 3


@pytest.mark.parametrize(
    ("how", "expected"), [({"certificate": "expired"}, "expired"), ({"clients": "known"}, "set tls_cert_file")]
)
def test_wrong_certificate(cluster: EmbeddedCluster, tmp_path: Path, how: dict[str, str], expected: str) -> None:
    cluster.use_tls(tmp_path, **how)
    assert expected in failure(cluster, "TLS", "-Xtls=true", f"-Xtls_ca_file={tmp_path}/ca.pem")


def test_tls_left_off(cluster: EmbeddedCluster, tmp_path: Path) -> None:
    cluster.use_tls(tmp_path)
    assert "set tls=true" in failure(cluster, "TLS")


def test_wrong_wire_version(cluster: EmbeddedCluster, wire_version: int) -> None:
    assert f"may speak Wire v{wire_version}" in failure(cluster, "wire version", f"-Xwire_version={3 - wire_version}")


def test_missing_or_wrong_token(cluster: EmbeddedCluster) -> None:
    cluster.set_user("alice", "another")
    assert "authentication required" in failure(cluster, "authentication")
    assert "check the token" in failure(cluster, "authentication", *LOGIN)


def test_wrong_advertised_address(cluster: EmbeddedCluster, closed_port: str) -> None:
    cluster.move_coordinator("billing", 1)
    cluster.advertise(1, closed_port)
    assert "TCP failed at this advertised address" in failure(cluster, "coordinator", "-gbilling")
    assert "TCP failed at this advertised address" in failure(cluster, "leader", "orders")


def test_unknown_names(cluster: EmbeddedCluster) -> None:
    assert "no such topic" in failure(cluster, "topic", "ordres")
    assert "no such group" in failure(cluster, "group", "orders", "-gbiling")


def test_missing_read_permission(cluster: EmbeddedCluster) -> None:
    cluster.restrict_topic("orders", "bob", "bob")
    assert "not authorized" in failure(cluster, "leader", "orders")


def test_the_suggested_address_map_works(
    cluster: EmbeddedCluster, closed_port: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.advertise(0, closed_port)
    entry = f"{closed_port}={cluster.brokers[0]}"
    assert f"add {entry} to address_map" in failure(cluster, "leader", "orders")
    assert cli(cluster, "orders", "--check", f"-Xaddress_map={entry}").status == 0
    settings = tmp_path / "settings.toml"
    settings.write_text(f'[cursus_consumer]\naddress_map = ["{entry}"]')
    assert cli(cluster, "orders", "--check", "--settings", str(settings)).status == 0
    monkeypatch.setenv("CURSUS_CONSUMER_ADDRESS_MAP", entry)
    assert cli(cluster, "orders", "--check").status == 0
