description: >
  Version 2 rolls out over two hours. Halfway through, version 3 replaces it, and peers that have not started yet skip
  version 2.
peers: 1000
groups: { size: 0 }
start: formed
upgrades:
  - { at: 1m, schedule: { gradual: { over: 2h } } }
  - { at: 61m, replaces: 2, schedule: { gradual: { over: 2h } } }
calls: { perSecond: 1 }
writes: 0
