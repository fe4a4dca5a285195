description: >
  1,000 groups of 3, whose migrations take between ten minutes and two hours. One member of each group upgrades at a time.
peers: 3000
groups: { size: 3, unavailable: 1 }
start: formed
upgrades:
  - at: 1m
    transform: { least: 10m, p50: 20m, p95: 45m, most: 2h }
    schedule: immediately
calls: { perSecond: 5 }
writes: 0
