# /etc/upstart-peer/peer.yaml: the configuration of one peer. `upstart-peer --config FILE --print-config` shows all settings.
data: /var/lib/upstart-peer/data
root: /etc/upstart-peer/root.json
# Use an address that other hosts can reach, and a fixed port so that they can reconnect after a restart.
listen: [/ip4/0.0.0.0/tcp/4001]
# List one or two peers of the fleet that are usually online. Leave the list empty on the first peer.
bootstrap: []
group: null
# The dashboard, metrics and health checks. This address is reachable only from this host.
http: 127.0.0.1:7070
