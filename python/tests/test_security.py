"""TLS, credentials, access lists and compression, and the errors for a wrong configuration."""

from pathlib import Path
from typing import Any

import pytest
from conftest import MakeConsumer
from cursus_consumer import (
    AuthenticationError,
    AuthorizationError,
    CursusError,
    InvalidArgumentError,
    InvalidSettingError,
    InvalidStateError,
    TlsError,
    UnsupportedError,
)
from cursus_consumer.testing import EmbeddedCluster


def secured(cluster: EmbeddedCluster, folder: Path, **how: str) -> dict[str, Any]:
    """Enable every security feature of the cluster, and return the matching consumer settings."""
    cluster.use_tls(folder, **how)
    cluster.set_user("alice", "hunter2")
    cluster.restrict_topic("orders", "alice", "nobody")
    cluster.use_compression("lz4")
    return {
        "tls": True,
        "tls_ca_file": folder / "ca.pem",
        "principal": "alice",
        "auth_token": "hunter2",
        "compression": "lz4",
    }


def test_consume_and_commit_with_all_security_features(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str, tmp_path: Path
) -> None:
    settings = secured(cluster, tmp_path, clients="known")
    cluster.fill("orders", 40, 10)
    consumer = make_consumer(
        **settings,
        tls_cert_file=tmp_path / "client.pem",
        tls_key_file=str(tmp_path / "client.key"),
        enable_auto_commit=False,
    )
    records = []
    while len(records) < 40:
        records += consumer.poll(timeout=10.0)
    consumer.commit(records, timeout=10.0)
    assert sum(cluster.committed(group, "orders").values()) == 40


@pytest.mark.parametrize(
    ("how", "change", "error", "message"),
    [
        ({"certificate": "expired"}, {}, TlsError, "the broker's certificate expired"),
        ({"certificate": "other_host"}, {}, TlsError, 'isn\'t for "127.0.0.1": it is for elsewhere.example'),
        ({"certificate": "unknown_authority"}, {}, TlsError, "isn't signed by an authority in tls_ca_file="),
        ({"clients": "known"}, {}, TlsError, "the broker requires a client certificate: set tls_cert_file"),
        ({}, {"auth_token": "hunter3"}, AuthenticationError, 'authentication failed for principal="alice"'),
        ({}, {"auth_token": None, "principal": None}, AuthenticationError, "set principal and auth_token"),
        ({}, {"topic": "others"}, AuthorizationError, "NOT_AUTHORIZED_FOR_TOPIC"),
        ({}, {"required_features": ["time_travel_v1"]}, UnsupportedError, "the broker does not support time_travel_v1"),
    ],
)
def test_poll_reports_why_the_connection_was_rejected(
    cluster: EmbeddedCluster,
    make_consumer: MakeConsumer,
    tmp_path: Path,
    how: dict[str, str],
    change: dict[str, Any],
    error: type[CursusError],
    message: str,
) -> None:
    cluster.create_topic("others", 1)
    settings = {**secured(cluster, tmp_path, **how), **change}
    cluster.restrict_topic("others", "bob", "bob")
    consumer = make_consumer(**{name: value for name, value in settings.items() if value is not None})
    with pytest.raises(error) as raised:
        consumer.poll(timeout=20.0)
    assert message in str(raised.value) and "hunter" not in str(raised.value)
    assert raised.value.fatal and isinstance(consumer.fatal_error, error)


def test_token_can_be_rotated_while_running(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, tmp_path: Path
) -> None:
    consumer = make_consumer(**secured(cluster, tmp_path))
    consumer.start(timeout=10.0)
    consumer.set_auth_token("hunter3")
    cluster.set_user("alice", "hunter3")
    cluster.cut_connections()
    cluster.fill("orders", 1, 10)
    assert len(consumer.poll(timeout=20.0)) == 1
    with pytest.raises(InvalidArgumentError, match="auth_token is not accepted: ") as raised:
        consumer.set_auth_token("hunter 4")
    assert "hunter" not in str(raised.value)
    with pytest.raises(InvalidStateError, match="without principal"):
        make_consumer().set_auth_token("x")


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"tls_ca_file": "ca.pem"}, "tls_ca_file is given without tls=true"),
        ({"tls": True, "tls_ca_file": "/nowhere/ca.pem"}, 'tls_ca_file="/nowhere/ca.pem" can\'t be used: No such file'),
        ({"tls": True, "tls_ca_file": __file__}, "it has no certificate in PEM"),
        ({"tls": True, "tls_cert_file": "c.pem"}, "set both tls_cert_file and tls_key_file"),
        ({"tls": True, "tls_cert_file": __file__, "tls_key_file": "LS0t/hunter2+Q=="}, "not its contents"),
        ({"principal": "alice"}, "set principal and exactly one of auth_token and auth_token_file"),
        ({"auth_token": "hunter2"}, "conflicting credentials"),
        ({"principal": "alice", "auth_token": "hunter2\nLIST"}, "auth_token is not accepted"),
        ({"principal": "alice", "auth_token": "hunter2", "brokers": "a.example:1"}, "without encryption"),
        ({"compression": "zstd"}, "it must be one of none, gzip, snappy, lz4"),
    ],
)
def test_invalid_security_settings_fail_at_construction(
    make_consumer: MakeConsumer, settings: dict[str, Any], message: str
) -> None:
    with pytest.raises(InvalidSettingError) as raised:
        make_consumer(**settings)
    assert message in str(raised.value) and "hunter" not in str(raised.value)
