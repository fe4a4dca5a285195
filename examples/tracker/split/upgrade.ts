import { defineUpgrade } from 'upstart-peer'

export default defineUpgrade({
  version: 2,
  description: 'one entry per comment',
  classes: {
    Tracker: { object: './tracker.ts', transform: './transform.ts', future: './future.ts', past: './past.ts' }
  }
})
