description: >
  10,000 devices that are online for 20 minutes a day, at a different time each day, and 1,000 servers that are always
  online.
inventory: seldom-online.csv
start: formed
upgrades:
  - { at: 1h, bundle: 10MiB, schedule: immediately }
calls: { perSecond: 0 }
writes: 0
