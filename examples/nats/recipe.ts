export const nats = {
  unit: 'nats-server.service',
  // The member has a route to its cluster, and has caught up with every stream that it holds.
  ready: `curl -fsS http://127.0.0.1:8222/healthz && curl -fsS http://127.0.0.1:8222/varz | awk '/"cluster_port":/ { needed = 1 } /^  "routes":/ { routes = $2 + 0 } END { exit NR == 0 || routes < needed }'`,
  // The leader of JetStream's metadata goes last. Each stream elects a new leader by itself.
  leader: `curl -fsS http://127.0.0.1:8222/varz | awk -F'"' '$2 == "server_name" { own = $4 } $2 == "leader" { leader = $4 } END { exit own == "" ? 2 : own != leader }'`,
  // Refuses a stop after which NATS would lack a stream, or not start.
  beforeStop: [
    'bash',
    '-c',
    `\
refuse() { echo "$*"; exit 1; }
process=/proc/$(systemctl show --value --property MainPID 'nats-server.service') || exit 1
# The server tests its configuration with its own arguments, and with the variables that the file may use.
mapfile -d '' command <$process/cmdline || exit 1
[[ ! " \${command[*]}" =~ \\ --?(c|config)[\\ =] ]] ||
  said=$([ ! -O $process ] || { mapfile -d '' variables <$process/environ && export "\${variables[@]}" && cd $process/cwd; }; "\${command[@]}" -t 2>&1) ||
  refuse "NATS would not start again: $said"
[ "$IS_CACHE" != yes ] || exit 0
streams=$(curl -fsS 'http://127.0.0.1:8222/jsz?accounts=true&streams=true&config=true&limit=1000000') || exit 1
lost=$(awk -F'"' '$2 == "store_dir" && $4 ~ "^(/var)?/tmp/" { temporary = $4 } $2 == "name" { name = $4 } $2 == "storage" { storage = $4 }
  $2 == "num_replicas" && storage == "memory" && $3 ~ /: 1,/ { print "the stream " name " exists only in the memory of this member"; exit }
  $2 == "num_replicas" && storage == "file" && temporary { print "the streams are in " temporary ", which a restart empties"; exit }' <<<"$streams")
[ -z "$lost" ] || refuse "$lost; move the data, or add variables: { IS_CACHE: 'yes' } to the recipe"
`
  ],
  // "beforeStop" leaves nothing to reverse, so a refusal releases the permit at once.
  afterAbort: 'true'
}
