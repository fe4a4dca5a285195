name: Redis
unit: redis(-server)?(@.+)?\.service
port: 6379
note: it covers plain replication, so extend "ready" if you use Redis Cluster or Sentinel. It performs no failover, so writes fail while the primary restarts. If Redis has a password, set REDISCLI_AUTH in an "environment" file
hooks:
  # A replica that has caught up stays ready for 99 seconds without its primary, which may be restarting.
  ready: redis-cli info | grep -cE "^(loading:0|role:master|master_link_(status:up|down_since_seconds:[0-9]{1,2}[^0-9]))" | grep -qx 2
  # The primary goes last. Exit code 2 means that the role is unknown.
  leader: case $(redis-cli role) in master*) exit 0 ;; slave*) exit 1 ;; *) exit 2 ;; esac
  # Refuses a stop after which Redis would lack its data, change its role, or not start.
  # If Redis is a cache that may lose its data, uncomment the next line.
  # variables: { IS_CACHE: 'yes' },
  beforeStop: |
    refuse() { echo "$*"; exit 1; }
    info=$(redis-cli info | tr -d '\r')
    field() { echo "$info" | sed -n "s/^$1://p"; }
    running() { redis-cli config get "$1" | sed -n "1{/^$1\$/!q}; 2p"; }
    [ -n "$(field role)" ] || refuse "Redis does not report its state: $info"
    [ "$(field aof_rewrite_in_progress)$(field aof_rewrite_scheduled)" = 00 ] || { echo 'Redis is rewriting its append-only file'; exit 75; }
    file=$(field config_file)
    expand() {
      [ -z "$(find -L "$1" -newermt "$(field uptime_in_seconds) seconds ago")" ] || echo changed-since-start "$1"
      grep -v '^ *#' "$1" | tr -d "\"'\r" | while read -r key value; do
        if [ "$key" = include ]; then for one in $value; do expand "$one"; done; else echo "$key" "$value"; fi
      done
    }
    if [ -n "$file" ]; then
      # Redis cannot test a file. It quotes the first invalid setting and exits, so an invalid option at the end shows how far it got.
      said=$("$(field executable)" "$file" --appendonly end-of-file 2>&1)
      case $said in *end-of-file*) ;; *) refuse "Redis would not start with $file:" $(echo "$said" | tail -n 2) ;; esac
    fi
    options=$(systemctl show --property ExecStart '<unit>' 2>/dev/null | sed 's/.*argv\[\]=//; s/ ; .*//; s/ --/\n/g')
    settings=$([ -z "$file" ] || expand "$file"; echo "$options")
    # configured SETTING DEFAULT
    configured() { printf '%s\n' "$1 $2" "$settings" | sed 's/^slaveof /replicaof /I' | sed -n "s/^$1 //Ip" | tail -n 1 | tr -s '\t ' ' '; }

    # CONFIG is often disabled. The files then show the running settings, unless they have changed since the start.
    [ -n "$(running dir)" ] && ask=running changed= || ask=configured changed=$(configured changed-since-start '')
    save=$($ask save default)
    case $($ask shutdown-on-sigterm default) in *nosave*) save= ;; esac
    if [ "$(field aof_last_write_status)" != ok ] || { [ -n "$save" ] && [ "$(field rdb_last_bgsave_status)" != ok ]; }; then
      refuse 'Redis cannot write its data to disk; see its log'
    fi
    # A replica gets its data back from the primary.
    [ "$(field role)" = master ] && [ "$IS_CACHE" != yes ] && must_keep=yes || must_keep=
    [ "$(field aof_enabled)" = 1 ] && appendonly=yes || appendonly=no
    if [ -n "$must_keep" ] && [ $appendonly = no ]; then
      [ -n "$save" ] ||
        refuse "this primary saves nothing, so a restart would lose all keys; run CONFIG SET appendonly yes, or add variables: { IS_CACHE: 'yes' } to the recipe"
      [ -z "$changed" ] ||
        refuse "cannot tell whether Redis saves its data, because it denies CONFIG GET and $changed has changed since its start; if it does, restart it with \"upstart maintain --force\""
    fi

    [ -n "$file" ] || exit 0
    # compare SETTING RUNNING DEFAULT
    compare() {
      next=$(configured "$1" "$3")
      [ "$1" != dir ] || case $next in /*) next=$(realpath -m "$next") ;; *) next=$2 ;; esac
      [ -z "$2" ] || [ "$(echo "$next" | tr A-Z a-z)" = "$(echo "$2" | tr A-Z a-z)" ] ||
        refuse "Redis runs with \"$1 $2\", but would restart with \"$next\"; run CONFIG REWRITE, or correct $file"
    }
    [ "$(field role)" = master ] && primary='no one' || primary="$(field master_host) $(field master_port)"
    [ "$(field cluster_enabled)" = 1 ] || compare replicaof "$primary" 'no one'
    [ -n "$must_keep" ] || exit 0
    compare appendonly $appendonly no
    if [ -n "$changed" ]; then
      cd "$(configured dir .)" && { [ -d "$(configured appenddirname appendonlydir)" ] || [ -f "$(configured appendfilename appendonly.aof)" ]; } ||
        refuse "Redis would restart without its append-only file, which is not in $(configured dir .); correct $file"
    fi
    compare dir "$(running dir)" .
    compare dbfilename "$(running dbfilename)" dump.rdb
    compare appenddirname "$(running appenddirname)" appendonlydir
  # "beforeStop" leaves nothing to reverse, so a refusal releases the permit at once.
  afterAbort: 'true'
