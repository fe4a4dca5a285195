description: >
  300 peers in groups of 3, whose load doubles at noon. Each peer serves 10 calls per second, or 20 at noon, and has a
  capacity of 25. While a member upgrades, the other two take over its load. The upgrade is injected at 11:00.
peers: 300
groups: { size: 3, unavailable: 1 }
startsAt: 2027-01-13 11:00Z
start: formed
upgrades:
  - at: 1m
    transform: { least: 2m, p50: 10m, p95: 20m, most: 30m }
    schedule: at-once
schedules:
  at-once: immediately
  spread: { gradual: { over: 6h } }
  evening: { window: { cron: "0 18 * * *", duration: 6h } }
calls: { perSecond: 3000, capacity: 25, overDay: { "11:30": 1, "12:00": 2, "14:00": 2, "14:30": 1 } }
writes: 0
