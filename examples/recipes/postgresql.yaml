name: PostgreSQL
unit: postgresql@(?<release>\d+)-(?<cluster>[\w.-]+)\.service
port: 5432
note: it performs no failover, so writes fail while the primary restarts. A standby is ready only while it streams, so adapt "ready" if you use log shipping. The hooks need the account postgres
hooks:
  # The server must be able to read its configuration before it is stopped.
  check: /usr/lib/postgresql/<release>/bin/postgres -D /etc/postgresql/<release>/<cluster> -C port
  # A standby is ready while it streams from its primary, and has less than 16 MB of WAL left to replay.
  ready: >-
    /usr/lib/postgresql/<release>/bin/psql -p 5432 -XAtc "select not pg_is_in_recovery()
    or (select latest_end_lsn - pg_last_wal_replay_lsn() < 2^24 from pg_stat_wal_receiver)" | grep -qx t
  # The primary goes last. Exit code 2 means that the role is unknown.
  leader: >-
    case $(/usr/lib/postgresql/<release>/bin/psql -p 5432 -XAtc "select pg_is_in_recovery()")
    in f) exit 0 ;; t) exit 1 ;; *) exit 2 ;; esac
