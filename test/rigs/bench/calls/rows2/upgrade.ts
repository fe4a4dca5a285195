import { defineUpgrade, immediately } from '../../../../../src/index.ts'

export default defineUpgrade({
  version: 2,
  description: 'one of the classes has a form',
  classes: { Formed: { object: './rows.ts', schedule: { when: immediately(), constraints: [] } } }
})
