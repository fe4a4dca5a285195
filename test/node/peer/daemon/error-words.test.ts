/** Tests what other hosts learn of an application's error (SPEC S63). */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { ErrorWords } from '../../../../node/peer/daemon/calls/error-words.ts'

const SHOWN: [printed: string, shown?: string][] = [
  ["TypeError: Cannot read properties of undefined (reading 'price')"],
  ['sqlite3.OperationalError: no such column: books.sale_price'],
  ['Error: connect ECONNREFUSED 127.0.0.1:5432'],
  ['Error: upstream 503 for [secret API_URL]'],
  ['Error: no cart for Alice Müller (books@price.cart)', 'Error: no cart for * * (*)'],
  ["KeyError: 'Kq81vT22xW7' in /cart/4711 from 203.0.113.7", "KeyError: '*' in /cart/* from *"],
  ['Error: invalid token cart_x7kTq29f', 'Error: invalid token *']
]

describe('the error that a halt quotes', () => {
  let directory: string
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'error-words-'))
    writeFileSync(join(directory, 'server.py'), 'import sqlite3; cart = books.sale_price + 4711')
  })
  after(() => rmSync(directory, { recursive: true }))

  for (const [printed, shown = printed] of SHOWN)
    it(`S63: it shows only the words of the code and of usual errors in "${printed}"`, async () => {
      const words = new ErrorWords(directory, assert.ifError)
      const line = `${printed} books`
      assert.match(words.show(line), / \*$/, 'a word is hidden until it has been looked up')
      while (words.show(line).endsWith('*')) await delay(5)
      assert.equal(words.show(printed), shown)
    })

  it('S63: it hides the other words if the code cannot be read', async () => {
    const { promise, resolve } = Promise.withResolvers()
    const words = new ErrorWords(join(directory, 'server.py', 'missing'), resolve)
    words.show('no cart')
    await promise
    assert.equal(words.show('no cart'), 'no *')
  })
})
