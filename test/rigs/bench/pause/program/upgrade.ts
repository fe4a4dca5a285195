import { defineUpgrade, immediately } from '../../../../../src/index.ts'
import Heap from '../v1/heap.ts'

export default defineUpgrade({
  version: 1,
  description: 'a program with many files',
  classes: {
    Heap: {
      object: { command: ['node', './server.ts'], methods: Heap.methods },
      schedule: { when: immediately(), constraints: [] }
    }
  }
})
