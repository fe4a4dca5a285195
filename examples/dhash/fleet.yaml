description: 10,000 peers in rings of six upgrade under the hash table's scheduling function
peers: 10000
groups: { size: 6 }
calls: { from: fleet }
upgrades:
  - transform: 2s
    schedule: { when: { custom: ./apart.ts }, constraints: [] }
