import type { ServerRecipe } from 'upstart-peer'

export const server: ServerRecipe = {
  directory: './service',
  // The peer listens on etcd's usual client port, so etcd uses a different port.
  command: 'ETCD_LISTEN_CLIENT_URLS=http://127.0.0.1:12379 exec ./etcd --data-dir data',
  ports: { 2379: 12379 },
  environment: { file: '/etc/etcd.env', names: ['ETCD_NAME', 'ETCD_LISTEN_PEER_URLS', 'ETCD_ADVERTISE_CLIENT_URLS'] },
  check: `./etcd --version && case $ETCD_FORCE_NEW_CLUSTER in
    1 | [tT]*) echo 'a restart would split the cluster; remove ETCD_FORCE_NEW_CLUSTER'; exit 1 ;; esac`,
  // This request goes through Raft, so it succeeds only on a member that has a quorum and has caught up.
  ready: `curl -sS http://127.0.0.1:12379/health | grep '"health":"true"'`,
  leader: `curl -sS http://127.0.0.1:12379/metrics | grep -x 'etcd_server_is_leader 1'`
}
