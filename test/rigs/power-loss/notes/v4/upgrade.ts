import { defineUpgrade, immediately } from '../../../../../src/index.ts'

const schedule = { when: immediately(), constraints: [] }

export default defineUpgrade({
  version: 4,
  description: 'a form, by which the state is converted while the object serves',
  classes: { Notes: { object: './notes.ts', schedule } }
})
