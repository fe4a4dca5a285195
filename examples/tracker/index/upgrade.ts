import { defineUpgrade } from 'upstart-peer'

export default defineUpgrade({
  version: 2,
  description: 'an index by owner',
  classes: { Tracker: { object: './tracker.ts', transform: './transform.ts', future: './future.ts', past: 'subtype' } }
})
