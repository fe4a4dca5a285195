name: Redis
unit: redis(-server)?(@.+)?\.service
port: 6379
note: it covers plain replication, so extend "ready" if you use Redis Cluster or Sentinel. It performs no failover, so writes fail while the primary restarts. If Redis has a password, set REDISCLI_AUTH in an "environment" file
hooks:
  # A replica that has caught up stays ready for 99 seconds without its primary, which may be restarting.
  ready: redis-cli info | grep -cE "^(loading:0|role:master|master_link_(status:up|down_since_seconds:[0-9]{1,2}[^0-9]))" | grep -qx 2
  # The primary goes last. Exit code 2 means that the role is unknown.
  leader: case $(redis-cli role) in master*) exit 0 ;; slave*) exit 1 ;; *) exit 2 ;; esac
