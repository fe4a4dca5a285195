description: >
  Compares schedules on a fleet of 300 peers in groups of 3. This scenario produces the figure in the README.
peers: 300
groups: { size: 3, unavailable: 1 }
start: formed
upgrades:
  - at: 1m
    bundle: 5MiB
    transform: { least: 1s, p50: 4s, p95: 20s, most: 1m }
    schedule: rolling
schedules:
  rolling: immediately
  gradual: { gradual: { over: 30m } }
  waves: { waves: [[0.02, 0.2, 0.5, 1], { every: 5m }] }
  canary: { sequence: [{ canary: { fraction: 0.05, soak: 10m } }, { gradual: { over: 20m } }] }
