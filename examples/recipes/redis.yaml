name: Redis
unit: redis(-server)?(@.+)?\.service
port: 6379
note: it performs no failover, so writes fail while the primary restarts. If Redis has a password, set REDISCLI_AUTH in an "environment" file
hooks:
  # A replica that has caught up once stays ready while its primary restarts.
  ready: redis-cli info | grep -cE "^(loading:0|role:master|master_link_(status:up|down_since_seconds:[0-9]))" | grep -qx 2
  # The primary goes last. Exit code 2 means that the role is unknown.
  leader: case $(redis-cli role) in master*) exit 0 ;; slave*) exit 1 ;; *) exit 2 ;; esac
