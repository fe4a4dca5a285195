description: >
  A million peers on five continents, with widely varying bandwidth. Peers come and go while an upgrade rolls out over an
  hour.
peers: 1000000
groups: { size: 0 }
labels:
  kind: { server: 20%, desk: 80% }
topology:
  kind: regions
  shares: { eu: 30%, na: 25%, as: 30%, sa: 10%, oc: 5% }
  latency:
    eu: { eu: 10ms, na: 45ms, as: 90ms, sa: 95ms, oc: 135ms }
    na: { na: 20ms, as: 80ms, sa: 60ms, oc: 75ms }
    as: { as: 30ms, sa: 150ms, oc: 60ms }
    sa: { sa: 20ms, oc: 140ms }
    oc: { oc: 15ms }
  local: 60%
network: { jitter: 10ms, detection: [1s, 20s] }
bandwidth:
  - { where: { kind: server }, up: 1Gbit/s, down: 1Gbit/s }
  - { up: 40Mbit/s, down: 100Mbit/s }
start: formed
# Small limits and lean peers save memory, which is the bottleneck at this size. Peers do not need to know more of the fleet.
limits: { view: 20, strangers: 8, passive: 8 }
lean: true
churn: { stay: 4h, away: 5m, forever: 10%, from: 2m, until: 70m }
upgrades:
  - at: 3m
    bundle: 2MiB
    transform: { least: 200ms, p50: 2s, p95: 20s, most: 3m }
    schedule: { gradual: { over: 1h } }
calls: { perSecond: 50, deadline: 10s }
