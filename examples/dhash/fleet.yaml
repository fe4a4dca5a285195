description: 10,000 peers in rings of six upgrade under the hash table's scheduling function
peers: 10000
groups: { size: 6 }
# A future adapter starts when it is first called, so it serves a call only if its peer is called again.
calls: { from: fleet, perSecond: 1000 }
upgrades:
  - transform: 2s
    schedule: { when: { custom: ./apart.ts }, constraints: [] }
