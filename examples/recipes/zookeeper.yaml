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
