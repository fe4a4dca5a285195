export const nats = {
  unit: 'nats-server.service',
  // The member has a route to its cluster, and has caught up with every stream that it holds.
  ready: `curl -fsS http://127.0.0.1:8222/healthz && curl -fsS http://127.0.0.1:8222/varz | awk '/"cluster_port":/ { needed = 1 } /^  "routes":/ { routes = $2 + 0 } END { exit NR == 0 || routes < needed }'`,
  // The leader of JetStream's metadata goes last. Each stream elects a new leader by itself.
  leader: `curl -fsS http://127.0.0.1:8222/varz | awk -F'"' '$2 == "server_name" { own = $4 } $2 == "leader" { leader = $4 } END { exit own == "" ? 2 : own != leader }'`
}
