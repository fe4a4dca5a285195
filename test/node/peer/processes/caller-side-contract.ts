/** The part of the host contract that covers the simulation objects that run on the caller's node (SPEC G). */
import assert from 'node:assert/strict'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'
import type { CallerSidePlan, LinkPlan, PassedDelegateCall } from '../../../../node/peer/process-protocol/host.ts'
import { CallError } from '../../../../src/errors.ts'
import type { Value } from '../../../../src/versions/author-api.ts'
import type { Surroundings } from './contract.ts'
import { links, moduleOf } from './fixture.ts'

export function callerSideContract(now: () => Surroundings): void {
  const plan = (...placed: LinkPlan[]): CallerSidePlan => ({
    object: 'IntSet',
    peer: 'peer00001',
    links: placed as CallerSidePlan['links'],
    delegate: { version: 1, className: 'IntSet', interface: links.intSet.interface }
  })
  const visit = (run: number, method: string, ...args: Value[]) => ({
    run,
    method,
    args: Encoded.of(args),
    callId: 'c',
    held: false,
    timeoutMs: 10_000
  })

  it('G4 an adapter calls its delegate through the daemon, and a second delegate call is not sent', async () => {
    const { host, world } = now()
    const asked: PassedDelegateCall[] = []
    const delegate = async (call: PassedDelegateCall): Promise<Encoded> => {
      asked.push(call)
      if (call.method === 'delete') throw new CallError('Disallowed', 'not that one')
      return Encoded.of(call.method === 'all' ? [1, 2] : (call.args.value as Value[])[0] === 1)
    }
    const adapter = await host.warmCallerSide(plan(links.directColorSet), { delegate, log: world.log })
    assert.equal((await adapter.call(visit(1, 'getColor', 1))).value, 'blue')
    assert.deepEqual((await adapter.call(visit(2, 'all'))).value, [
      [1, 'blue'],
      [2, 'blue']
    ])
    await assert.rejects(adapter.call(visit(3, 'delete', 1)), { name: 'Disallowed' })
    await assert.rejects(adapter.call(visit(4, 'either', 3, 4)), { name: 'NotStateless' })
    await assert.rejects(adapter.call(visit(5, 'keep', 1)), { name: 'NotStateless' })
    assert.deepEqual(
      asked.map(({ run, method }) => [run, method]),
      [
        [1, 'contains'],
        [2, 'all'],
        [3, 'delete'],
        [4, 'contains']
      ]
    )
    await adapter.kill()
    assert.match(await adapter.ended, /terminated/)
    await assert.rejects(adapter.call(visit(6, 'all')), { name: 'Unavailable' })
  })

  it('G5 G7 a deadline or cancellation ends an adapter call immediately, and a kill makes its outcome unknown', async () => {
    const { host, world } = now()
    const reached = Promise.withResolvers<void>()
    const delegate = ({ run }: PassedDelegateCall): Promise<Encoded> => {
      if (run === 3) reached.resolve()
      return new Promise(() => undefined)
    }
    const adapter = await host.warmCallerSide(plan(links.directColorSet), { delegate, log: world.log })
    await assert.rejects(adapter.call({ ...visit(1, 'contains', 1), timeoutMs: 20 }), { name: 'DeadlineExceeded' })
    const controller = new AbortController()
    const given = adapter.call({ ...visit(2, 'contains', 1), signal: controller.signal })
    controller.abort()
    await assert.rejects(given, { name: 'Cancelled' })
    const lost = adapter.call(visit(3, 'contains', 1))
    await reached.promise
    const [, outcome] = await Promise.allSettled([adapter.kill(), lost])
    assert.equal(outcome.status === 'rejected' && outcome.reason.name, 'OutcomeUnknown')
  })

  it('G5 an object tells a caller-side adapter that is no longer needed which versions it serves', async () => {
    const { serve } = now()
    const object = await serve(1, links.intSet)
    const call = {
      version: 1,
      method: 'contains',
      args: Encoded.of([1]),
      callId: 'c',
      held: false,
      timeoutMs: 10_000,
      simulates: 2
    }
    assert.equal((await object.call(call)).value, false)
    await object.simulate(links.futureColorSet)
    await assert.rejects(object.call(call), { name: 'Misplaced', serves: [1, 2] })
  })

  it('a caller-side adapter whose module fails to import does not start', async () => {
    const { host, world } = now()
    const broken = { ...links.directColorSet, module: moduleOf('host/throws') }
    await assert.rejects(
      host.warmCallerSide(plan(broken), { delegate: async () => Encoded.of(null), log: world.log }),
      /this module throws/
    )
  })
}
