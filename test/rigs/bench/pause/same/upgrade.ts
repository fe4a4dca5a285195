import { defineUpgrade, immediately } from '../../../../../src/index.ts'

export default defineUpgrade({
  version: 2,
  description: 'the state stays as it is',
  classes: { Heap: { object: './heap.ts', past: 'subtype', schedule: { when: immediately(), constraints: [] } } }
})
