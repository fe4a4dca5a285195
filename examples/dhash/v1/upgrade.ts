import { defineUpgrade } from 'upstart-peer'

export default defineUpgrade({
  version: 1,
  description: 'a hash table with three replicas',
  classes: { DHash: { object: './dhash.ts' } }
})
