import assert from 'node:assert/strict'
import type { Client } from '../../node/client.ts'
import { Generator } from '../../src/prng.ts'
import type { CallRequest } from '../../src/versions/author-api.ts'
import { attributeSet } from '../rigs/chaos/upgrade-loop.ts'
import { store } from '../rigs/demo/clients.ts'
import { Ledger, Load } from './load.ts'

const done = async () => true
const unknown = async () => false

describe('the ledger of a load (test harness)', () => {
  it('detects a lost write, a wrong default and a deleted element that reappears', async () => {
    const ledger = new Ledger(attributeSet)
    const isRight = (version: number, value: string | null) => {
      ledger.wrong.clear()
      ledger.check('a', version, value)
      return ledger.wrong.size === 0
    }
    assert.deepEqual([isRight(2, null), isRight(2, 'x')], [true, false])
    await ledger.write('a', 2, 'x', done)
    assert.deepEqual([isRight(2, 'x'), isRight(2, null), isRight(3, 'd3'), isRight(3, 'x')], [true, false, true, false])
    await ledger.write('a', 3, 'y', done)
    assert.deepEqual([isRight(2, 'x'), isRight(3, 'y'), isRight(3, 'd3')], [true, true, false])
    await ledger.write('a', 3, null, done)
    assert.deepEqual([isRight(2, null), isRight(2, 'x')], [true, false])
    await ledger.write('a', 2, 'z', unknown)
    assert.deepEqual([isRight(2, null), isRight(2, 'z'), isRight(3, 'd3'), isRight(3, 'y')], [true, true, true, false])
    assert.deepEqual([ledger.acknowledged, ledger.inDoubt], [3, 1])
  })

  it('a key is used by one operation at a time, and by none after a write with an unknown outcome', async () => {
    const ledger = new Ledger(attributeSet)
    const first = Promise.withResolvers<void>()
    const used: string[] = []
    const use = (name: string, until: Promise<void> = Promise.resolve()) =>
      ledger.alone('k', async () => {
        used.push(name)
        await until
      })
    const running = use('first', first.promise)
    await use('second')
    first.resolve()
    await running
    await use('third')
    await ledger.alone('k', () => ledger.write('k', 1, 'x', unknown))
    await use('fourth')
    assert.deepEqual(used, ['first', 'third'])
  })
})

describe('a load (test harness)', () => {
  it('reports a key that changes between the read and the write of one operation, and continues', async () => {
    const call = async ({ method, args }: CallRequest) => (method === 'get' ? null : { ok: args[1] !== 'lost' })
    const load = new Load({
      client: { call } as unknown as Client,
      subject: store,
      keys: ['lost', 'intact'].map((name) => ({ name, to: 'any' })),
      random: new Generator(1),
      workers: 1,
      pauseMs: 0,
      timeoutMs: 1_000,
      patienceMs: 0
    })
    await load.fill(2)
    assert.deepEqual(
      [...load.ledger.wrong],
      [['lost', 'lost changed between a read and a write, although only one client uses it']]
    )
    assert.equal(load.ledger.acknowledged, 1)
  })
})
