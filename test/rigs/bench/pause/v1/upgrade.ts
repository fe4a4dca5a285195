import { defineUpgrade, immediately } from '../../../../../src/index.ts'

export default defineUpgrade({
  version: 1,
  description: 'an object with much state',
  classes: { Heap: { object: './heap.ts', schedule: { when: immediately(), constraints: [] } } }
})
