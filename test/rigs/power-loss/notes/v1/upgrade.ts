import { defineUpgrade, immediately } from '../../../../../src/index.ts'

const schedule = { when: immediately(), constraints: [] }

export default defineUpgrade({
  version: 1,
  description: 'numbers and files',
  classes: { Notes: { object: './notes.ts', schedule } }
})
