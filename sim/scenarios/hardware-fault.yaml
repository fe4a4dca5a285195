description: >
  A version fails to start on one type of hardware, which 10% of the 1,000 peers have. 2% of the peers upgrade first, and
  the others wait until those canaries have run the version for an hour.
peers: 1000
groups: { size: 0 }
labels: { hardware: { new: 60%, usual: 30%, old: 10% } }
start: formed
upgrades:
  - at: 1m
    fails: [{ share: 100%, where: { hardware: old } }]
    schedule: { canary: { fraction: 0.02, soak: 1h } }
schedules:
  sample: { canary: { fraction: 0.02, soak: 1h } }
  each-type: { canary: { where: { hardware: old }, soak: 1h } }
calls: { perSecond: 1 }
writes: 0
