/** `OPENAPI_FILES` can name the descriptions of real products, in JSON and separated by colons. They are judged in addition. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { breakEach, listOperations, type Operation } from './broken-operations.ts'

const OWNERS = ['/api/v2/me', '/api/v2/stores/{store}', '/api/v2/regions/{region}/{city}']
const THINGS = ['orders/{id}', 'products/{slug}', 'Carts/{id}']
const ACTIONS = ['', '/notes', '/notes/{id}', '/AddItem', '/tags/{tag}']
const GENERATED = OWNERS.flatMap((owner) =>
  THINGS.flatMap((thing) =>
    ACTIONS.flatMap((action) => ['GET', 'POST'].map((method): Operation => [method, `${owner}/${thing}${action}`]))
  )
)

describe('an API in which one operation breaks', function () {
  this.timeout(1_200_000)

  for (const file of [undefined, ...(process.env['OPENAPI_FILES']?.split(':') ?? [])])
    it(`S65: the guard halts for 90% of the operations of ${file ?? 'a generated API'} that get enough requests`, () => {
      const operations = file === undefined ? GENERATED : listOperations(JSON.parse(readFileSync(file, 'utf8')))
      const { judged, missed } = breakEach(operations)
      assert.ok(judged > operations.length / 3 && missed.length <= 0.1 * judged, `of ${judged}: ${missed.join(', ')}`)
    })
})
