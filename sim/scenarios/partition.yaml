description: >
  The network splits in half for ten minutes during a gradual roll-out, and each group has members on both sides. At most
  one member of a group is ever down for the upgrade, and calls fail only until their clients have found a reachable member.
peers: 300
groups: { size: 3, unavailable: 1 }
topology:
  kind: regions
  shares: { east: 50%, west: 50% }
  latency: { east: { east: 2ms, west: 30ms }, west: { west: 2ms } }
start: formed
upgrades:
  - at: 1m
    bundle: 8MiB
    transform: [1s, 5s]
    schedule: { gradual: { over: 10m } }
faults:
  - { at: 5m, what: partition, where: { region: east }, for: 10m }
calls: { perSecond: 20 }
