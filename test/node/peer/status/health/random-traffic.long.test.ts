/** Gives the guard of a canary seeded traffic, and judges its verdict by what was injected (SPEC S63, S65). */
import assert from 'node:assert/strict'
import { Generator } from '../../../../../src/prng.ts'
import { MINUTE, type Requests, Shop } from './two-host-shop.ts'

const SEEDS = 40
const LABELS = [
  {},
  { code: 'INTERNAL_SERVER_ERROR' },
  { classification: 'DataFetchingException' },
  { code: 'FORBIDDEN' }
]
const DOCUMENTS = [
  { query: 'mutation { order }' },
  { query: 'query Order { order }', operationName: 'Order' },
  { id: 'order', variables: {} },
  { doc_id: 'order' },
  { documentId: 'order' },
  { extensions: { persistedQuery: { sha256Hash: 'order' } } }
]
const DATA = { data: { order: true } }
const FORGOTTEN = { errors: [{ message: 'PersistedQueryNotFound' }] }

function forEachSeed(play: (random: Generator) => string): Set<string> {
  const kinds = new Set<string>()
  for (let seed = 1; seed <= SEEDS; seed++) {
    try {
      kinds.add(play(new Generator(seed)))
    } catch (cause) {
      throw new Error(`seed ${seed}: ${(cause as Error).message}`, { cause })
    }
  }
  return kinds
}

describe('the guard under random traffic', function () {
  this.timeout(600_000)

  it('S65: halts a GraphQL operation if and only if it has stopped returning data', () => {
    const kinds = forEachSeed((random) => {
      const request = random.pick(DOCUMENTS)
      const error = {
        data: { order: null },
        errors: [{ message: 'no', path: ['order'], extensions: random.pick(LABELS) }]
      }
      const others = random.pick([50, 200, 600])
      const traffic = (...responses: [count: number, response: object][]): Requests => ({
        'POST /graphql': [others, 200, [{ query: '{ products }' }, { data: { products: [] } }]],
        ...Object.fromEntries(
          responses.map(([count, body], at) => [`POST /graphql?${at}`, [count, 200, [request, body]]])
        )
      })
      const served = 4 + random.below(6)
      const usual = traffic([served, DATA], [random.below(2), error])
      const refusing = traffic([1, DATA], [served, error])
      const kind = random.pick(['unchanged', 'always refusing', 'forgotten', 'broken', 'broken'] as const)
      const before = kind === 'always refusing' ? refusing : usual
      const shop = new Shop(true, before)
      if (kind === 'forgotten') shop.serve(1 + random.below(4), traffic([served, FORGOTTEN]), before)
      shop.serve(MINUTE, kind === 'broken' ? traffic([served, error]) : before, before)
      assert.equal(shop.status('peer-b').halts!.length > 0, kind === 'broken', `${kind} ${JSON.stringify(request)}`)
      return kind
    })
    assert.equal(kinds.size, 4)
  })

  it('S63: blames a canary whose visitors have left after its failures, unless it had recovered or the old version had failed too', () => {
    const kinds = forEachSeed((random) => {
      const health: Requests = { 'GET /health': [random.below(6), 200] }
      const visits = 10 + random.below(40)
      const usual: Requests = { ...health, 'GET /orders/7': [visits, 200] }
      const failing: Requests = { ...health, 'GET /orders/7': [200, random.pick([500, 502, 503])] }
      const kind = random.pick(['deserted', 'deserted', 'recovered', 'shared'] as const)
      const shop = new Shop(true, usual).serve(3 + random.below(4), usual)
      shop.serve(2 + random.below(3), failing, kind === 'shared' ? failing : usual)
      if (kind === 'recovered') shop.serve(1 + random.below(3), usual)
      const left: Requests = { ...health, 'GET /favicon.ico': [random.below(3), 200] }
      shop.serve(1, left, kind === 'shared' ? left : usual)
      const silentWindows = 6 * MINUTE
      const restartAt = random.below(2 * silentWindows)
      for (let window = 0; window < silentWindows; window++) {
        if (window === restartAt) shop.network.restart('peer-a')
        if (window === restartAt) shop.network.join('peer-a', 'peer-b')
        shop.serve(1, health)
      }
      const isBlamed = shop.status('peer-b').halts!.some(({ blamesVersion }) => blamesVersion)
      assert.equal(isBlamed, kind === 'deserted', `${kind}, with a restart in window ${restartAt}`)
      return kind
    })
    assert.equal(kinds.size, 3)
  })
})
