import { defineUpgrade } from 'upstart-peer'

export default defineUpgrade({
  version: 2,
  description: 'case-insensitive IDs',
  classes: {
    Tracker: {
      object: './tracker.ts',
      transform: './transform.ts',
      future: './future.ts',
      past: 'subtype',
      changes: ['assign', 'comment', 'get']
    }
  }
})
