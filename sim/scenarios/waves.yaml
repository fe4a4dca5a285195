description: >
  10,000 peers upgrade in waves of 1%, 10%, 50% and 100%. The version fails to start on 3% of the machines. If a wave needs
  90% success, the roll-out completes. If it needs 100%, the roll-out stops after the first wave.
peers: 10000
groups: { size: 0 }
start: formed
upgrades:
  - at: 1m
    fails: 3%
    schedule: tolerant
schedules:
  tolerant: { waves: [[0.01, 0.1, 0.5, 1], { every: 1h, success: 0.9 }] }
  strict: { waves: [[0.01, 0.1, 0.5, 1], { every: 1h }] }
calls: { perSecond: 1 }
writes: 0
