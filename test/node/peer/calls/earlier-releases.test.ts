/** SPEC N21: the call protocol between the code of this release and that of the previous one, in every combination. */
import assert from 'node:assert/strict'
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Call, ReceivedCall } from '../../../../node/base/encoding/call.ts'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'
import { createCalls } from '../../../../node/peer/calls/connections.ts'
import { CallError, type CallErrorName } from '../../../../src/errors.ts'
import { positionAt } from '../../../../src/versions/call-order.ts'
import { unpackPrevious } from '../../../harness/frozen-release.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { FLEET, record, until } from '../network/contract.ts'
import { createMemoryNetwork, MemoryHub } from '../network/memory-network.ts'

const PRESENT = { createCalls, CallError, Encoded }
type Release = typeof PRESENT

const CRASHED = "the object's process ended during the call"
const PREFIXED = 'upstart-rehearsal:1'

describe('calls: between releases', () => {
  const releases: Record<string, Release> = { present: PRESENT }
  const closers: (() => Promise<void>)[] = []
  let directory: string

  before(async () => {
    directory = mkdtempSync(join(tmpdir(), 'release-'))
    unpackPrevious(directory)
    await import(join(directory, 'package/dist/node/base/startup/bundled-dependencies.js'))
    const paths = ['node/peer/calls/connections.js', 'node/base/encoding/encoded-value.js', 'src/errors.js']
    const modules = await Promise.all(paths.map((path) => import(join(directory, 'package/dist', path))))
    releases['previous'] = Object.assign({}, ...modules)
  })
  after(() => removeDirectory(directory))
  afterEach(async () => {
    for (const close of closers.splice(0)) await close()
  })

  /** Returns a function that makes a call, and resolves with the call as the callee has received it. */
  async function connect(
    from: string,
    to: string,
    { isPeer = true, thrown = (): Error | undefined => undefined } = {}
  ) {
    const caller = releases[from]!
    const callee = releases[to]!
    const hub = new MemoryHub()
    const near = await createMemoryNetwork({ hub, fleet: FLEET, peer: 'caller1x' })
    const far = await createMemoryNetwork({ hub, fleet: FLEET, peer: 'callee1x' })
    const sending = caller.createCalls({ wires: near, ...(isPeer && { head: () => undefined }) })
    const serving = callee.createCalls({ wires: far })
    let received: ReceivedCall
    await serving.serve(async (call) => {
      received = call
      const error = thrown()
      if (error !== undefined) throw error
      return call.args
    })
    for (const network of [near, far]) record(network)
    closers.push(...[sending, serving, near, far].map((one) => () => one.close()))
    return async (more: Partial<Call> = {}): Promise<ReceivedCall> => {
      const named = { class: 'Kv', version: 1, method: 'get', args: caller.Encoded.of(['x']), callId: 'one' }
      const call = { ...named, held: false, observersOnly: false, timeoutMs: 30_000, ...more }
      assert.deepEqual((await sending.call(far.peer, far.addresses(), call)).value, ['x'])
      return received
    }
  }

  for (const [from, to] of [
    ['present', 'present'],
    ['present', 'previous'],
    ['previous', 'present']
  ] as const)
    for (const isPeer of [true, false])
      it(`N9: a ${isPeer ? 'peer' : 'client'} of ${from} learns the outcome and the crash from ${to}`, async () => {
        let error: CallError
        const call = await connect(from, to, { isPeer, thrown: () => error })
        const errors: [CallErrorName, string, Partial<Pick<CallError, 'executed' | 'crash'>>][] = [
          ['DeadlineExceeded', 'too late', { executed: 'no' }],
          ['DeadlineExceeded', 'the second part was not sent', { executed: 'maybe' }],
          ['Cancelled', 'long '.repeat(300), { executed: 'no' }],
          ['ApplicationError', 'a nested call was not executed', { executed: 'maybe' }],
          ['OutcomeUnknown', `${CRASHED}: it exited with code 1`, { crash: 'other' }],
          ['OutcomeUnknown', `${CRASHED}: it used 600 MiB of memory`, { crash: 'out-of-memory' }],
          ['OutcomeUnknown', 'the connection closed', { crash: undefined }]
        ]
        for (const [name, message, fields] of errors) {
          error = new releases[to]!.CallError(name, message, fields)
          await assert.rejects(call(), { name, ...fields }, message)
        }
      })

  it('V19: the position of a nested call crosses in both directions', async () => {
    const position = positionAt(1)
    assert.equal((await (await connect('present', 'previous'))({ position })).position, position)
    assert.equal((await (await connect('previous', 'present'))({ position })).position, position)
  })

  it('N29, Q48, V23: the flags of a call cross in both directions', async () => {
    const flags = { needsSharedData: true, isFromRehearsal: true, via: 'gateway' } as const
    assert.partialDeepStrictEqual(await (await connect('present', 'previous'))(flags), flags)
    assert.partialDeepStrictEqual(await (await connect('previous', 'present'))(flags), flags)
  })

  it('Q48: a call id does not set the mark of a rehearsal', async () => {
    const call = await connect('previous', 'present')
    assert.ok(!(await call({ callId: PREFIXED, by: 'Shop' })).isFromRehearsal)
  })

  it('N42: the idle wire of an embedded peer is accepted, but carries no call', async () => {
    const hub = new MemoryHub()
    const near = await createMemoryNetwork({ hub, fleet: FLEET, peer: 'caller1x' })
    const far = await createMemoryNetwork({ hub, fleet: FLEET, peer: 'callee1x' })
    const serving = createCalls({ wires: far })
    await serving.serve(() => assert.fail('a call was served'))
    for (const network of [near, far]) record(network)
    closers.push(...[serving, near, far].map((one) => () => one.close()))
    const wire = await near.wire(far.peer, far.addresses(), 'call/1.1.0')
    wire.listen({ data: () => assert.fail('the wire has responded'), closed: () => undefined })
    assert.ok(wire.open)
    wire.send(Uint8Array.of(0))
    await until('the wire is closed', () => !wire.open)
  })
})
