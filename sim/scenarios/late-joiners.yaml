description: >
  40% of the fleet joins at once, after two upgrades. The new peers download the newest version from other peers and
  install it directly, while the fleet keeps serving.
peers: 500
groups: { size: 0 }
bandwidth: { up: 100Mbit/s, down: 1Gbit/s }
late: { share: 40%, at: 5m }
start: formed
upgrades:
  - { at: 30s, bundle: 20MiB, schedule: immediately }
  - { at: 2m, bundle: 20MiB, schedule: immediately }
calls: { perSecond: 20 }
