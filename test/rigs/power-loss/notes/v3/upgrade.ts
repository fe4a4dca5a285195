import { defineUpgrade, immediately } from '../../../../../src/index.ts'

const schedule = { when: immediately(), constraints: [] }

export default defineUpgrade({
  version: 3,
  description: 'a transform function, which runs when the object has stopped',
  classes: { Notes: { object: './notes.ts', transform: './transform.ts', past: 'subtype', schedule } }
})
