name: ZooKeeper
unit: zookeeper\.service
port: 2181
note: it needs an ensemble, so a standalone server is never ready. Requests fail during the election that follows the leader's stop. The hooks need the command "srvr", which ZooKeeper allows by default
hooks:
  # A member reports its mode only once it has caught up with a leader. Unlike zkServer.sh, this hook starts no JVM.
  ready:
    - bash
    - -c
    - 'exec 3<>/dev/tcp/127.0.0.1/2181 && printf srvr >&3 && grep -xE "Mode: (leader|follower|observer)" <&3'
  # The leader goes last. Exit code 2 means that the role is unknown.
  leader:
    - bash
    - -c
    - >-
      case $(exec 3<>/dev/tcp/127.0.0.1/2181 && printf srvr >&3 && grep ^Mode: <&3)
      in *leader) exit 0 ;; *follower | *observer) exit 1 ;; *) exit 2 ;; esac
  # Refuses a stop after which the member would not start, or would not rejoin its ensemble.
  beforeStop: |
    refuse() { echo "ZooKeeper would not rejoin its ensemble: $*"; exit 1; }
    file=/etc/zookeeper/conf/zoo.cfg
    setting() { sed -n "s/[[:space:]]*\$//; s/^ *$1 *[=:] *//p" "${2:-$file}" | tail -n 1; }
    data=$(setting dataDir)
    logs=$(setting dataLogDir)
    for directory in "$data" "${logs:=$data}"; do
      [ -w "$directory/version-2" ] || refuse "$file names the directory \"$directory\", which has no data that it can write to"
    done
    id=$(tr -d '[:space:]' <"$data/myid")
    case $id in '' | *[!0-9]*) refuse "$data/myid does not hold a number" ;; esac
    members=$(setting dynamicConfigFile)
    [ -n "$(setting "server\.$id" "$members")" ] || refuse "${members:-$file} has no line server.$id"
    # Release 3.4 may not have written a snapshot yet, and later releases need one.
    has() { [ -e "$1" ]; }
    has "$data"/version-2/snapshot.* || ! has "$logs"/version-2/log.* || [ "$(setting 'snapshot\.trust\.empty')" = true ] ||
      refuse "it has a log but no snapshot; set snapshot.trust.empty=true in $file"
  # "beforeStop" leaves nothing to reverse, so a refusal releases the permit at once.
  afterAbort: 'true'
