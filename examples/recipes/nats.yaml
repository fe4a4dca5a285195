name: NATS
unit: nats(-server)?\.service
port: 8222
note: 'the hooks need curl, and "http: 127.0.0.1:8222" in the configuration of NATS'
hooks:
  # The health check succeeds once the member has caught up with every stream that it holds.
  ready: curl -fsS http://127.0.0.1:8222/healthz
  # The leader of JetStream's metadata goes last. Exit code 2 means that the role is unknown.
  leader: >-
    curl -fsS http://127.0.0.1:8222/varz | awk -F'"' '$2 == "server_name" { own = $4 } $2 == "leader" { leader = $4 }
    END { exit own == "" ? 2 : own != leader }'
