/** A form that only real data shows to be wrong is stopped by the rehearsal, and `deploy` says why. */
import type { Block } from '../../../docs/pages.ts'
import { Reader } from '../../../docs/reader.ts'

const CART = `// shop/v2/cart.ts
import { nextForm } from 'upstart-peer/forms'
import Former from '../v1/cart.ts'

export default class Cart extends Former {
  static form = nextForm(Former, { 'text/': { from: (text) => text.replace(/k[i]lo/, 'kg'), to: (text) => text } })
}
`
const UPGRADE = `// shop/v2/upgrade.ts
import { defineUpgrade } from 'upstart-peer'

export default defineUpgrade({ version: 2, description: 'short units', classes: { Cart: { object: './cart.ts' } } })
`

const SETUP = `$ upstart fleet new shop --local 1
…
$ upstart init shop --service Cart
…
$ upstart deploy shop --effort short
…
$ upstart call Cart put ann 'half a kilo' --at 1 --host shop-1
done`
const HALT = `$ upstart deploy shop --effort short
…
cause: prefix 'text/': 1 of 1 entry changed when the form converted to the new version and back…
…
  found by the rehearsal on shop-1
failed: version 2 runs on 0 of 1 peer; …
  fix: see examples: upstart findings shop-1
…`

const block = (language: string, text: string, info = ''): Block => ({ language, text, info, line: 0 })

describe('deploying a form', function () {
  this.timeout(300_000)
  let reader: Reader
  before(async () => {
    reader = await Reader.begin('a faulty form', { awaited: /^$/, ports: [] })
  })
  after(() => reader.close())

  it('Q20: a form that passes the check but changes a stored value halts before any peer installs it', () =>
    reader.followBlocks([block('sh', SETUP), block('ts', CART), block('ts', UPGRADE), block('sh', HALT, 'exits 3')]))
})
