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
  # Refuses a stop after which PostgreSQL would not start. Unlike "check", it also runs before maintenance and patches.
  beforeStop: |
    refuse() { echo "PostgreSQL would not start again: $*"; exit 1; }
    home=/usr/lib/postgresql/<release>
    next() { $home/bin/postgres -D /etc/postgresql/<release>/<cluster> -C "$1"; }
    data=$(next data_directory 2>/dev/null) || refuse "$(next data_directory 2>&1 | sed 's/^[^/]*:  //; q')"
    cd "$data" && [ -f PG_VERSION ] || refuse "$data is not a data directory"
    rule=$($home/bin/psql -p 5432 -XAtc "select 'line ' || line_number || ': ' || error from pg_hba_file_rules where type is null limit 1") || exit 1
    [ -z "$rule" ] || refuse "pg_hba.conf, $rule"
    for library in $(next shared_preload_libraries | tr ',"' '  '); do
      case $library in */*) places=$library ;; *) places=$(next dynamic_library_path | sed "s|:|/$library |g; s|\$|/$library|") ;; esac
      for place in $(echo "$places" | sed "s|\$libdir|$home/lib|g"); do [ -f "$place" ] || [ -f "$place.so" ] && continue 2; done
      refuse "shared_preload_libraries names $library, which is not installed"
    done
    if [ "$(next ssl)" != off ]; then
      for setting in ssl_cert_file ssl_key_file ssl_ca_file ssl_crl_file; do
        path=$(next $setting) || exit 1
        [ -z "$path" ] || [ -r "$path" ] || refuse "its $setting $path cannot be read"
      done
      key=$(next ssl_key_file)
      [ -z "$(find -L "$key" -perm /037 -o ! -user root -perm /077)" ] || refuse "other accounts have access to $key; run chmod 600 on it"
    fi
    # A standby needs at least the limits of its primary.
    [ ! -f standby.signal ] || [ "$(next hot_standby)" = off ] ||
      for setting in max_connections max_worker_processes max_wal_senders max_prepared_transactions max_locks_per_transaction; do
        least=$(LC_ALL=C $home/bin/pg_controldata . | sed -n "s/xact/transaction/; s/^$setting setting: *//p")
        [ "$(next $setting)" -ge "$least" ] || refuse "$setting is $(next $setting), but its primary has $least"
      done
  # "beforeStop" leaves nothing to reverse, so a refusal releases the permit at once.
  afterAbort: 'true'
