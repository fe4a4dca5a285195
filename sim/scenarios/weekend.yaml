description: >
  5,000 peers download a 400 MB bundle and may upgrade at the weekend. The upgrade is injected on Friday at noon, and
  bundles are sent only between 22:00 and 06:00.
peers: 5000
groups: { size: 0 }
startsAt: 2027-01-15 12:00Z
topology:
  kind: regions
  shares: { north: 40%, middle: 35%, south: 25% }
  latency: { north: { north: 5ms, middle: 10ms, south: 15ms }, middle: { middle: 5ms, south: 10ms }, south: { south: 5ms } }
bandwidth: { up: 20Mbit/s, down: 100Mbit/s }
uploadHours: 22:00-06:00
start: formed
# The schedule does not depend on other peers, so these limits shorten the run without changing the upgrade times.
limits: { view: 20, strangers: 8, passive: 8, census: 12h, epoch: 2d }
upgrades:
  - at: 1m
    bundle: 400MB
    from: { region: north }
    transform: { least: 1m, p50: 5m, p95: 20m, most: 1h }
    schedule: { sequence: [{ window: { cron: "0 0 * * 6", duration: 2d } }, { gradual: { over: 24h } }] }
calls: { perSecond: 1 }
writes: 0
