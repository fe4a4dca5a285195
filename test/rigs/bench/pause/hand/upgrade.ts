import { defineUpgrade, immediately } from '../../../../../src/index.ts'

const schedule = { when: immediately(), constraints: [] }

export default defineUpgrade({
  version: 2,
  description: 'the same by a transform function',
  classes: { Heap: { object: './heap.ts', transform: './transform.ts', past: 'subtype', schedule } }
})
