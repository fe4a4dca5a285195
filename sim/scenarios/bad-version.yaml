description: >
  Version 2 fails its health check everywhere. The canaries detect this and roll back, and no other peer upgrades. The
  operator aborts version 2 and replaces it with version 3.
peers: 300
groups: { size: 0 }
limits: { view: 64 }
upgrades:
  - at: 30s
    broken: true
    schedule: { canary: { fraction: 0.05, soak: 1m } }
  - at: 5m
    replaces: 2
    schedule: { canary: { fraction: 0.05, soak: 1m } }
operator:
  - { at: 4m, do: abort, version: 2 }
calls: { perSecond: 20 }
