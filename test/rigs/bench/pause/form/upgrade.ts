import { defineUpgrade, immediately } from '../../../../../src/index.ts'

export default defineUpgrade({
  version: 2,
  description: 'each entry gets a field, by a form',
  classes: { Heap: { object: './heap.ts', schedule: { when: immediately(), constraints: [] } } }
})
