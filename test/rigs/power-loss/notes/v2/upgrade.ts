import { defineUpgrade, immediately } from '../../../../../src/index.ts'

const schedule = { when: immediately(), constraints: [] }

export default defineUpgrade({
  version: 2,
  description: 'goes on with a copy of the state',
  classes: { Notes: { object: './notes.ts', past: 'subtype', schedule } }
})
