description: >
  A data centre with 10,000 peers in groups of 3, in 20 rows that are connected by slow links. Canaries are followed by a
  gradual roll-out, and a second upgrade starts before the first is complete.
peers: 10000
groups: { size: 3, unavailable: 1 }
labels:
  tier: { web: 70%, store: 30% }
topology: { kind: clusters, count: 20, link: 40Gbit/s, delay: 0.4ms, within: 0.1ms, groups: spread }
bandwidth: { up: 10Gbit/s, down: 10Gbit/s }
network: { jitter: 0.2ms }
start: formed
upgrades:
  - at: 1m
    bundle: 40MiB
    transform: { least: 500ms, p50: 2s, p95: 10s, most: 1m }
    schedule: { sequence: [{ canary: { fraction: 0.02, soak: 2m } }, { gradual: { over: 10m } }] }
  - at: 20m
    bundle: 5MiB
    schedule: { gradual: { over: 5m } }
calls: { perSecond: 100 }
faults:
  - { at: 5m, over: 10m, what: crash, share: 1%, down: [10s, 2m] }
  - { at: 4m, what: slow, share: 1%, delay: 2ms, factor: 10 }
  - { at: 26m, what: stop }
