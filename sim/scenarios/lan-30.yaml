description: >
  A LAN with 30 peers in groups of 3. One upgrade rolls out to one member of each group at a time.
peers: 30
groups: { size: 3, unavailable: 1 }
network: { delay: 0.5ms, jitter: 0.5ms }
bandwidth: { up: 1Gbit/s, down: 1Gbit/s }
upgrades:
  - at: 30s
    bundle: 20MiB
    transform: { least: 200ms, p50: 1s, p95: 4s, most: 10s }
    schedule: rolling
schedules:
  at-once: { when: immediately, constraints: [] }
  rolling: immediately
  careful: { sequence: [{ canary: { count: 2, soak: 5m } }, { gradual: { over: 10m } }] }
