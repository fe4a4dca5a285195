import { defineUpgrade, immediately } from '../../../../../src/index.ts'
import Heap from '../v1/heap.ts'

export default defineUpgrade({
  version: 2,
  description: 'the files stay as they are',
  classes: {
    Heap: {
      object: { command: ['node', './server.ts'], methods: Heap.methods },
      past: 'subtype',
      schedule: { when: immediately(), constraints: [] }
    }
  }
})
