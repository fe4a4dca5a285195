export const redis = (program: string) => ({
  // CONFIG REWRITE stores an absolute "dir", which is wrong once the data has moved. A primary that crashed during
  // a failover still has its old role in its file, so each member first looks for a primary among the others.
  command: `sed -i '/^dir /d' data/redis.conf
    for member in $MEMBERS; do
      timeout 1 redis-cli -h $member role | grep -qx master && primary=$member && redis-cli -h $member config rewrite
    done
    exec ${program} data/redis.conf --dir data \${primary:+--replicaof $primary 6379}`,
  environment: { file: '/etc/redis.env', names: ['MEMBERS'] },
  // Redis starts empty without an append-only file, and its replicas then drop their data too.
  check: `grep -qx 'appendonly yes' data/redis.conf && test -d data/appendonlydir && exec ${program} --version
    echo 'Redis would restart without its data; run CONFIG SET appendonly yes, and then CONFIG REWRITE'; exit 1`,
  ready: `redis-cli info | grep -cE '^(loading:0|role:master|master_link_status:up)' | grep -qx 2`,
  leader: 'redis-cli role | grep -qx master'
})
