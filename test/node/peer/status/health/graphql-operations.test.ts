/** The guard judges each GraphQL operation by whether it still returns data, whatever the label of its errors (SPEC S65). */
import assert from 'node:assert/strict'
import { graphqlOperationOf } from '../../../../../node/base/http/operations.ts'
import { type Requests, Shop } from './two-host-shop.ts'

const DATA = { data: { order: true } }
const labelled = (extensions: object) => ({
  data: { order: null },
  errors: [{ message: 'no', path: ['order'], extensions }]
})
const CRASH = labelled({ classification: 'DataFetchingException' })
const FORBIDDEN = labelled({ code: 'FORBIDDEN' })
const ORDER = { query: 'mutation { order }' }

/** One operation among the many requests for another. The queries only make the keys differ. */
const traffic = (request: object, ...responses: object[]): Requests => ({
  'POST /api': [200, 200, [{ query: '{ products }' }, { data: { products: [] } }]],
  ...Object.fromEntries(responses.map((response, at) => [`POST /api?${at}`, [2, 200, [request, response]] as const]))
})

const listHalts = (before: Requests, after: Requests) =>
  new Shop(true, before).serve(8, after, before).status('peer-b').halts!

describe('S65: a GraphQL operation', () => {
  for (const request of [ORDER, { doc_id: 'order', variables: {} }])
    it(`halts the roll-out if ${JSON.stringify(request)} now returns only the errors of a resolver`, () => {
      const [halt] = listHalts(traffic(request, DATA), traffic(request, CRASH))
      assert.match(halt!.text, /requests for POST \/api\/#order have failed .* the operation returns only errors/)
    })

  it('halts nothing for occasional or usual refusals, or for a persisted query that a restart has forgotten', () => {
    const forgotten = { errors: [{ message: 'PersistedQueryNotFound' }] }
    assert.deepEqual(listHalts(traffic(ORDER, DATA), traffic(ORDER, DATA, FORBIDDEN, DATA)), [])
    assert.deepEqual(listHalts(traffic(ORDER, DATA, FORBIDDEN, FORBIDDEN), traffic(ORDER, FORBIDDEN)), [])
    assert.deepEqual(listHalts(traffic(ORDER, DATA), traffic(ORDER, forgotten)), [])
  })

  for (const [kind, process] of Object.entries({ 'an application': { application: {} }, 'a program': {} }))
    it(`raises the error rate of ${kind} if most requests now return only errors, which shows on the last host too`, () => {
      const shop = new Shop()
      shop.process = process
      shop.serve(1, { 'POST /api': [3, 200, [ORDER, DATA]] }).ship('Shop')
      shop.serve(2, { 'POST /api': [20, 200, [ORDER, CRASH]] })
      assert.match(JSON.stringify(shop.alarms()), /only GraphQL errors/)
    })

  it('is recognized by the id of its document, unlike a request of another API', () => {
    const nameOf = (target: string, body?: object) =>
      graphqlOperationOf({ method: 'POST', target, headers: [], ...(body && { body: JSON.stringify(body) }) })
    assert.equal(nameOf('/api', { id: 'a1', variables: {} }), 'a1')
    assert.equal(nameOf('/graphql', { doc_id: 17 }), '17')
    assert.equal(nameOf('/graphql?documentId=sha256:a/b'), 'sha256_a_b')
    assert.equal(nameOf('/api', { extensions: { persistedQuery: { sha256Hash: 'c2' } } }), 'c2')
    assert.equal(nameOf('/orders', { id: 'a1' }), undefined)
    assert.equal(nameOf('/templates', { id: 'a1', variables: {}, title: 'Invoice' }), undefined)
    assert.equal(nameOf('/graphql', { id: { toString: 1 } }), undefined)
  })
})
