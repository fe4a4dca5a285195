name: NATS
unit: nats(-server)?\.service
port: 8222
note: 'the hooks need curl, and "http: 127.0.0.1:8222" in the configuration of NATS'
hooks:
  # The health check succeeds once the member has caught up with every stream that it holds.
  # Without JetStream it always succeeds, so a member of a cluster must also have a route.
  ready: >-
    curl -fsS http://127.0.0.1:8222/healthz && curl -fsS http://127.0.0.1:8222/varz |
    awk '/"cluster_port":/ { needed = 1 } /^  "routes":/ { routes = $2 + 0 } END { exit NR == 0 || routes < needed }'
  # The leader of JetStream's metadata goes last. Exit code 2 means that the role is unknown.
  leader: >-
    curl -fsS http://127.0.0.1:8222/varz | awk -F'"' '$2 == "server_name" { own = $4 } $2 == "leader" { leader = $4 }
    END { exit own == "" ? 2 : own != leader }'
