import { nextForm } from '../../../../../node/library/forms/index.ts'
import Former, { type Row } from '../rows1/rows.ts'

/** The same code, with prices in cents. */
export default class Rows extends Former {
  static form = nextForm(Former, {
    'row/': {
      from: (row: Row): Row => ({ ...row, price: row.price * 100 }),
      to: (row: Row): Row => ({ ...row, price: row.price / 100 }),
      examples: { older: [{ price: 1, seat: 'seat 1' }] }
    }
  })
}
