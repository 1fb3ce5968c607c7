"""Lists the families of libraries whose errors are known."""

from cursus_consumer._network_errors import (
    elasticsearch,
    grpc,
    http_clients,
    mongodb,
    mysql,
    postgresql,
    redis,
    smtp,
    sqlalchemy,
    standard_library,
)

FAMILIES = (
    http_clients.FAMILY,
    elasticsearch.FAMILY,
    redis.FAMILY,
    mongodb.FAMILY,
    smtp.FAMILY,
    standard_library.FAMILY,
    mysql.FAMILY,
    postgresql.FAMILY,
    grpc.FAMILY,
    sqlalchemy.FAMILY,
)
"""The first verdict counts. smtplib's errors are `OSError`s, and MySQL's may have an SQL state, hence this order."""
