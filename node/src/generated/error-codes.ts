/**
 * The error codes of databases and mail servers. Generated from the core's tables by `make generate`. Do not edit.
 *
 * @module
 */

/** The connection failed, or the server is stopping, starting or full. */
// prettier-ignore
export const POSTGRESQL_OUTAGES: readonly unknown[] = ['08000', '08001', '08003', '08004', '08006', '08007', '53300', '57P01', '57P02', '57P03', '57P04', '57P05']

/** A wrong number of parameters causes these too. PgBouncer uses them for outages, which are FATAL. */
// prettier-ignore
export const POSTGRESQL_FATAL_OUTAGES: readonly unknown[] = ['08P01']

/** A default outage, but no network error. */
// prettier-ignore
export const POSTGRESQL_FULL_DISK: readonly unknown[] = ['53100']

/** A record is too large. The server then closes the connection, so the rollback fails too. */
// prettier-ignore
export const MYSQL_TOO_LARGE: readonly unknown[] = [1153]

/** The server is stopping, is no longer the primary, or cannot reach another server. */
// prettier-ignore
export const MONGODB_OUTAGES: readonly unknown[] = [6, 7, 89, 91, 189, 9001, 10058, 10107, 11600, 11602, 13435, 13436]

/** The server closes the connection, because it is stopping or has too many. */
// prettier-ignore
export const SMTP_OUTAGES: readonly unknown[] = [421]

/** The server is stopping or full, or has closed the connection. */
// prettier-ignore
export const MYSQL_OUTAGES: readonly unknown[] = ['ER_CON_COUNT_ERROR', 'ER_SERVER_SHUTDOWN', 'ER_TOO_MANY_USER_CONNECTIONS', 'ER_USER_LIMIT_REACHED', 'ER_CLIENT_INTERACTION_TIMEOUT']

/** The same, by number. */
// prettier-ignore
export const MYSQL_OUTAGE_NUMBERS: readonly unknown[] = [1040, 1053, 1203, 1226, 4031]

/** MariaDB's own errors, for which mysql2 has no names. */
// prettier-ignore
export const MARIADB_OUTAGES: readonly unknown[] = [1927]
