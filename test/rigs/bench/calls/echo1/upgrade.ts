import { defineUpgrade, immediately } from '../../../../../src/index.ts'

export default defineUpgrade({
  version: 1,
  description: 'echo',
  classes: { Echo: { object: './object.ts', schedule: { when: immediately(), constraints: [] } } }
})
