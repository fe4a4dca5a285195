import { defineUpgrade, immediately } from '../../../../../src/index.ts'

export default defineUpgrade({
  version: 2,
  description: 'echo, with a simulation object for callers of version 1',
  classes: { Echo: { object: './object.ts', past: './past.ts', schedule: { when: immediately(), constraints: [] } } }
})
