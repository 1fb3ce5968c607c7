"""The error codes of databases and mail servers. Generated from the core's tables by `make generate`. Do not edit."""

POSTGRESQL_OUTAGES = [
    "08000",
    "08001",
    "08003",
    "08004",
    "08006",
    "08007",
    "53300",
    "57P01",
    "57P02",
    "57P03",
    "57P04",
    "57P05",
]
"""The connection failed, or the server is stopping, starting or full."""

POSTGRESQL_FATAL_OUTAGES = [
    "08P01",
]
"""A wrong number of parameters causes these too. PgBouncer uses them for outages, which are FATAL."""

POSTGRESQL_FULL_DISK = [
    "53100",
]
"""A default outage, but no network error."""

MYSQL_TOO_LARGE = [
    1153,
]
"""A record is too large. The server then closes the connection, so the rollback fails too."""

MONGODB_OUTAGES = [
    6,
    7,
    89,
    91,
    189,
    9001,
    10058,
    10107,
    11600,
    11602,
    13435,
    13436,
]
"""The server is stopping, is no longer the primary, or cannot reach another server."""

SMTP_OUTAGES = [
    421,
]
"""The server closes the connection, because it is stopping or has too many."""

MYSQL_OUTAGES = [
    1040,
    1053,
    1203,
    1226,
    1927,
    2002,
    2003,
    2005,
    2006,
    2013,
    2055,
    4031,
]
"""The connection failed, or the server is stopping or full."""

SMTP_REFUSED_LOGINS = [
    530,
    534,
    535,
    538,
]
"""These say nothing about a mail, or about a fallback server's outage."""
