import assert from 'node:assert/strict'
import { errorMessage } from '../../src/error-codes.ts'
import { encodeError, partsOf } from '../../src/errors.ts'
import { namingEntry } from '../../src/versions/failed-entry.ts'
import { runProvided } from '../../src/versions/provided.ts'
import { mutator } from '../../src/versions/provided-kinds.ts'

function createCycle(): object {
  const cycle: { error?: object } = {}
  cycle.error = cycle
  return cycle
}

const refused = (port: number): Error => new Error(`port ${port} refuses`)

const THROWN: [what: string, create: () => unknown, message: string][] = [
  ['an error', () => new RangeError('too far'), 'too far'],
  ['an error without a message', () => new RangeError(), 'RangeError'],
  ['an error that has only a code', () => Object.assign(new Error(), { code: 'EPIPE' }), 'EPIPE'],
  ['an AggregateError', () => new AggregateError([1, 2, 1].map(refused)), 'port 1 refuses, port 2 refuses'],
  ['an AggregateError with a message', () => new AggregateError([refused(1)], 'no dial'), 'no dial: port 1 refuses'],
  ['a long AggregateError', () => new AggregateError(['a', 'b', 'c', 'd', 'e']), 'a, b, c and 2 more'],
  ['an object with a message', () => ({ message: 'it is full', token: 'secret' }), 'it is full'],
  ['another object', () => ({ status: 404, reason: 'gone', token: 'secret' }), '{ status: 404, reason: gone, token }'],
  ['an object without a prototype', () => Object.assign(Object.create(null), { code: 7 }), '{ code: 7 }'],
  ['an object that contains itself', createCycle, '{ error: { error: { error: … } } }'],
  ['an object that describes itself', () => ({ toString: () => 'out of stock' }), 'out of stock'],
  ['null', () => null, 'null']
]

describe('the message of a thrown value', () => {
  for (const [what, create, message] of THROWN)
    it(`${what} gives the same reason wherever it is thrown`, async () => {
      assert.equal(errorMessage(create()), message)
      assert.equal(encodeError(create()).message, message)
      assert.equal(partsOf(create()).problem, message)
      assert.equal(namingEntry(create(), 'ann', 'the entry').message, `the entry "ann": ${message}`)
      const store = mutator(() => Promise.reject(create()))
      await assert.rejects(runProvided(store, { method: 'store', version: 1, observersOnly: false }, []), {
        name: 'ApplicationError',
        message: `context.provided.store: ${message}`
      })
    })
})
