import { defineUpgrade, immediately } from '../../../../../src/index.ts'

export default defineUpgrade({
  version: 1,
  description: 'an object that bears a few hundred calls a second',
  classes: { Busy: { object: './object.ts', schedule: { when: immediately(), constraints: [] } } }
})
