import { defineUpgrade } from '../../../../../src/index.ts'

export default defineUpgrade({
  version: 1,
  description: 'the same class twice',
  classes: { Formed: { object: './rows.ts' }, Plain: { object: './rows.ts' } }
})
