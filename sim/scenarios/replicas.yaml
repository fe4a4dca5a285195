description: >
  100 groups of 3, whose migrations take ten minutes. Over four hours, 20% of the machines fail for half an hour each. How
  many members of a group may upgrade at once if the availability target is 99.9%?
peers: 300
groups: { size: 3, unavailable: 1 }
start: formed
upgrades:
  - at: 1m
    transform: 10m
    schedule: immediately
faults:
  - { at: 1m, over: 239m, what: crash, share: 20%, down: 30m }
calls: { perSecond: 5 }
writes: 0
