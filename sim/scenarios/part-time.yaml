description: >
  50,000 peers, each of which is online for 40% of the day, at a random time.
peers: 50000
groups: { size: 0 }
online: 576 minutes a day
start: formed
# The schedule does not depend on other peers, so these limits shorten the run without changing the upgrade times.
limits: { view: 20, strangers: 8, passive: 8, census: 12h, epoch: 2d }
upgrades:
  - { at: 1m, bundle: 1MiB, schedule: immediately }
calls: { perSecond: 0 }
writes: 0
