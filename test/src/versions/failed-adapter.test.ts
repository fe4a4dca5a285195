import assert from 'node:assert/strict'
import { CallError, decodeError, encodeError } from '../../../src/errors.ts'
import type { SimulationContext } from '../../../src/versions/author-api.ts'
import { link, world } from './chain-fixture.ts'

/** Passes a call on until it reaches the version `at`, which then does `what`. */
class Relay {
  static methods = { relay: { kind: 'observer', concurrent: true } } as const
  static calls = { Other: 1 }
  readonly context: SimulationContext

  constructor(context: SimulationContext) {
    this.context = context
  }

  async relay(at: number, what: string): Promise<unknown> {
    const { version, delegate } = this.context
    if (version !== at) return await delegate.relay(at, what)
    if (what === 'misname') return await delegate.absent()
    if (what === 'translate' || what === 'misread') await delegate.relay(3, 'return')
    if (what === 'misread') throw new TypeError('a bug')
    if (what === 'translate' || what === 'give up') throw new Error('the zone is full')
    if (what === 'return') return false
    if (what === 'call') return await this.context.call('Other', 'look', [])
    throw what === 'throw' ? new TypeError('a bug') : new CallError(what as CallError['name'] & 'Disallowed', 'no')
  }
}

const start = () =>
  world(
    [1, 2, 3, 4, 5].map((version) => link(Relay, version, version === 3 ? 'current' : version < 3 ? 'past' : 'future'))
  )

/** Returns the adapter of the error as the daemon receives it. */
async function blame(called: number, at: number, what: string): Promise<CallError['adapter']> {
  const { call } = await start()
  const error = await call(called, 'relay', at, what).then(() => assert.fail('the call has succeeded'), encodeError)
  return (decodeError(error) as CallError).adapter
}

describe('S68: the adapter from which an error has come', () => {
  it('is the one of a stack that has thrown it', async () => {
    assert.deepEqual(await blame(5, 4, 'throw'), { role: 'future', shippedBy: 4, isAtFault: true })
    assert.deepEqual(await blame(5, 5, 'throw'), { role: 'future', shippedBy: 5, isAtFault: true })
  })

  it('belongs to the next version if it is a past adapter', async () => {
    assert.deepEqual(await blame(1, 1, 'throw'), { role: 'past', shippedBy: 2, isAtFault: true })
    assert.deepEqual(await blame(1, 2, 'throw'), { role: 'past', shippedBy: 3, isAtFault: true })
  })

  it('is at fault if it names a method that its delegate lacks', async () => {
    assert.deepEqual(await blame(5, 4, 'misname'), { role: 'future', shippedBy: 4, isAtFault: true })
  })

  it('is absent for an error of the object, and for a declared refusal', async () => {
    for (const what of ['throw', 'ApplicationError']) assert.equal(await blame(5, 3, what), undefined)
    assert.equal(await blame(5, 4, 'Disallowed'), undefined)
  })

  it('is not at fault if it turns a response of its delegate into an error, unless that error shows a bug', async () => {
    const isAtFault = async (what: string) => (await blame(5, 4, what))!.isAtFault
    assert.deepEqual(await Promise.all(['translate', 'misread', 'give up'].map(isAtFault)), [false, true, true])
  })

  it('is not at fault for the error of another object', async () => {
    for (const what of ['Unavailable', 'DeadlineExceeded', 'ApplicationError'])
      assert.deepEqual(await blame(5, 4, what), { role: 'future', shippedBy: 4, isAtFault: false })
  })

  it('an outgoing call names the version that has shipped its code', async () => {
    const { call, outward } = await start()
    for (const version of [1, 3, 5]) await call(version, 'relay', version, 'call')
    assert.deepEqual(
      outward.map(({ shippedBy }) => shippedBy),
      [2, 3, 5]
    )
  })
})
