import assert from 'node:assert/strict'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import type { Call } from '../../../../node/base/encoding/call.ts'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'
import type { Calls } from '../../../../node/peer/calls/connections.ts'
import { Router, type RouterInit } from '../../../../node/peer/calls/router.ts'
import { CallError, type CallErrorName } from '../../../../src/errors.ts'
import { memberOf } from '../../../../src/overlay/routing/candidate-order.ts'
import { absence, type Candidate } from '../../../../src/overlay/routing/directory.ts'
import type { CallRequest, Value } from '../../../../src/versions/author-api.ts'
import { hasDeclined } from '../../../../src/wait-kinds.ts'

const REQUEST: CallRequest = { class: 'Kv', version: 2, method: 'get', args: ['x'], timeoutMs: 2_000 }

const CALL: Call = {
  ...{ class: 'Kv', version: 2, method: 'get', args: Encoded.of(['x']), callId: 'one', timeoutMs: 2_000 },
  ...{ held: false, observersOnly: false }
}

const REPEATABLE: Partial<RouterInit> = { declaration: () => ({ kind: 'observer' }) }

type Answer = (message: Call, attempt: number) => Promise<Value> | Value

/** Creates a router whose peers give scripted responses, and records the order in which the peers are called. */
function scripted(answers: Record<string, Answer>, options: Partial<RouterInit> = {}) {
  const asked: string[] = []
  const ids: string[] = []
  const busy = new Map<string, number>()
  const calls: Pick<Calls, 'call' | 'inFlight'> = {
    call: async (peer, _addresses, message) => {
      asked.push(peer)
      ids.push(message.callId)
      return Encoded.of(await answers[peer]!(message, asked.filter((one) => one === peer).length))
    },
    inFlight: (peer) => busy.get(peer) ?? 0
  }
  const candidates = Object.keys(answers).map(
    (peer): Candidate => ({ peer, addresses: [], serving: true, serves: [1, 2] })
  )
  const router = new Router({
    ...{ self: null, calls, reachable: () => true, candidates: () => candidates, roster: () => undefined },
    ...options
  })
  return { router, asked, ids, busy, candidates }
}

const fail =
  (name: CallErrorName, retryAfterMs?: number): Answer =>
  () => {
    throw new CallError(name, name, retryAfterMs === undefined ? {} : { retryAfterMs })
  }

describe('calls: router', () => {
  it('closing fails the waiting calls and all later ones, and keeps an unknown outcome unknown', async () => {
    const request = { ...REQUEST, timeoutMs: 3_600_000 }
    for (const [first, name] of [
      ['Unavailable', 'Unavailable'],
      ['OutcomeUnknown', 'OutcomeUnknown']
    ] as const) {
      const answer: Answer = (message, attempt) => fail(attempt === 1 ? first : 'Unavailable', 600_000)(message, 1)
      const { router, asked } = scripted({ a: answer }, REPEATABLE)
      const waiting = router.call(request)
      await new Promise(setImmediate)
      router.close()
      await assert.rejects(waiting, { name })
      const attempts = asked.length
      await assert.rejects(router.call(request), { name: 'Unavailable', message: /has stopped; not executed/ })
      assert.equal(asked.length, attempts)
    }
  })

  it("a target may be libp2p's PeerId, and any other object is refused at once", async () => {
    const id = peerIdFromPrivateKey(await generateKeyPair('Ed25519'))
    const targets: unknown[] = []
    const { router, candidates } = scripted(
      { [`${id}`]: () => 'value' },
      { candidates: (_class, _version, to): Candidate[] => (targets.push(to) ? candidates : []) }
    )
    assert.equal(await router.call({ ...REQUEST, to: { peer: id } }), 'value')
    for (const to of [id, { peer: undefined }, { peer: 7 }])
      await assert.rejects(router.call({ ...REQUEST, to: to as never }), { name: 'ApplicationError', executed: 'no' })
    assert.deepEqual(targets, [{ peer: `${id}` }])
  })

  it('N13: a call that is Unavailable at one replica is sent to another, with the same id', async () => {
    const { router, asked, ids } = scripted({ a: fail('Unavailable'), b: fail('Unavailable'), c: () => 'value' })
    assert.equal(await router.call(REQUEST), 'value')
    assert.equal(asked.at(-1), 'c')
    assert.equal(new Set(ids).size, 1)
    await router.call(REQUEST)
    assert.equal(new Set(ids).size, 2, 'another call has another id')
    assert.deepEqual(router.counts(), [{ class: 'Kv', version: 2, method: 'get', outcome: 'ok', count: 2 }])
    assert.equal(router.refusals(), asked.filter((one) => one !== 'c').length)
  })

  it('N13: a call to a peer that has declined the class fails at once, and one to an installing peer is retried', async () => {
    const attempts = async (objects: Parameters<typeof hasDeclined>[0]['objects'], head = 2): Promise<number> => {
      const answer: Answer = (message, attempt) => (attempt < 2 ? fail('Unavailable', 1)(message, 1) : 'value')
      const isNonHost = (): boolean => hasDeclined({ head: { version: head }, objects }, 'Kv', 2)
      const { router, asked, candidates } = scripted({ a: answer }, { isNonHost })
      candidates[0]!.serving = false
      await router.call({ ...REQUEST, to: { peer: 'a' } }).catch((error) => assert.equal(error.executed, 'no'))
      return asked.length
    }
    const waiting = (kind: string) => ({ Kv: { version: 0, why: { kind } } })
    assert.deepEqual([await attempts(waiting('where')), await attempts({})], [0, 0])
    assert.deepEqual([await attempts(waiting('bundle')), await attempts(waiting('where'), 1)], [2, 2])
  })

  it('N13: if all replicas are Unavailable, the call is retried until its deadline', async () => {
    const slow = scripted({ a: (_message, attempt) => (attempt < 4 ? fail('Unavailable', 10)(_message, 1) : 'value') })
    assert.equal(await slow.router.call(REQUEST), 'value')
    assert.equal(slow.asked.length, 4)
    const never = scripted({ a: fail('Unavailable', 10), b: fail('Unavailable', 10) })
    await assert.rejects(never.router.call({ ...REQUEST, timeoutMs: 1_000 }), { name: 'Unavailable', retryAfterMs: 10 })
    assert.ok(never.asked.length >= 4)
    const nobody = scripted({})
    await assert.rejects(nobody.router.call({ ...REQUEST, timeoutMs: 100 }), { name: 'Unavailable' })
    assert.deepEqual(nobody.router.counts()[0]!.outcome, 'Unavailable')
  })

  it('a peer is selected by its name, unless several peers have that name', async () => {
    const names: Record<string, string[]> = { 'web-1': ['b'], twin: ['a', 'b'] }
    const { router, asked, candidates }: ReturnType<typeof scripted> = scripted(
      { a: () => 'of a', b: () => 'of b' },
      {
        peersNamed: (name) => names[name] ?? [],
        candidates: (_class, _version, to) => candidates.filter(({ peer }) => peer === (to as { peer: string }).peer)
      }
    )
    const call = (peer: string): Promise<Value> => router.call({ ...REQUEST, to: { peer }, timeoutMs: 100 })
    assert.equal(await router.call({ ...REQUEST, to: { peer: 'web-1' } }), 'of b')
    await assert.rejects(call('twin'), { name: 'Unavailable', message: /several peers are named twin; .*: a, b/ })
    await assert.rejects(call('web-9'), { name: 'Unavailable', message: /web-9 .*a name that "upstart status" shows/ })
    assert.deepEqual(asked, ['b'])
  })

  it('N13: a call to an unknown class fails immediately, and the error lists the known classes', async () => {
    const known = [
      { name: 'Kv', version: 1, object: 'Kv' },
      { name: 'Cart', version: 1, object: 'Cart' },
      { name: 'Store', version: 3, object: 'Kv' }
    ]
    const refusalOf = (className: string, version: number) => absence(className, version, known)
    const { router, asked } = scripted({}, { absence: refusalOf })
    await assert.rejects(router.call({ ...REQUEST, class: 'Card', version: 1, timeoutMs: 3_600_000 }), {
      name: 'Unavailable',
      message: /^Card\.get@1: there is no service Card; services known here: Kv, Cart, Store; did you mean Cart\?/
    })
    assert.deepEqual(asked, [])
    assert.match(refusalOf('Kv', 2)!, /Kv .*version 2.*Kv 1, Store 3$/)
    assert.equal(refusalOf('Cart', 1), undefined)
    for (const name of ['Cart', 'Card']) assert.equal(refusalOf(name, 4), undefined, 'upgrade 4 may bring it')
    assert.equal(absence('Kv', 1, []), undefined, 'so may the first one')
  })

  it("N13: the final error includes the earlier attempt's error, and says whether the call was executed", async () => {
    const outcomeOf = (first: CallError, last: CallError): Promise<unknown> => {
      const { router } = scripted(
        { a: (_message, attempt) => Promise.reject(attempt === 1 ? first : last) },
        REPEATABLE
      )
      return router
        .call({ ...REQUEST, id: 'one', timeoutMs: 1_000 })
        .catch(({ name, message, executed }) => [name, message, executed])
    }
    const refusal = new CallError('Unavailable', 'it starts; not executed')
    const late = new CallError('DeadlineExceeded', 'no answer within 5s')
    const waited = new CallError('DeadlineExceeded', 'its time was over before it was executed', { executed: 'no' })
    assert.deepEqual(await outcomeOf(refusal, late), [
      'DeadlineExceeded',
      'no answer within 5s (an earlier attempt: it starts; not executed); the last attempt may have been executed',
      'maybe'
    ])
    assert.deepEqual(await outcomeOf(refusal, waited), [
      'DeadlineExceeded',
      'its time was over before it was executed (an earlier attempt: it starts; not executed); neither attempt was executed',
      'no'
    ])
    const lost = new CallError('OutcomeUnknown', 'the connection ended')
    assert.deepEqual(await outcomeOf(lost, new CallError('Retired', 'version 1 is retired; not executed')), [
      'OutcomeUnknown',
      'the connection ended (a later attempt: Retired: version 1 is retired; not executed); the call may have been executed',
      'maybe'
    ])
  })

  it('N13: if a pause overruns, the error gives the reason for the last refusal', async () => {
    const { router, asked } = scripted({
      a: (message, attempt) => {
        // Block the event loop until shortly before the deadline, so that no time is left for another attempt.
        const end = performance.now() + message.timeoutMs - 20
        setImmediate(() => {
          while (performance.now() < end);
        })
        return fail('Unavailable')(message, attempt)
      }
    })
    await assert.rejects(router.call({ ...REQUEST, timeoutMs: 300 }), { name: 'Unavailable', message: /^Unavailable/ })
    assert.deepEqual(asked, ['a'])
  })

  it('an unsolicited Misplaced never reaches a caller', async () => {
    const { router, asked } = scripted({ a: fail('Misplaced'), b: fail('Misplaced') })
    await assert.rejects(router.call({ ...REQUEST, timeoutMs: 100 }), { name: 'Unavailable' })
    assert.ok(asked.includes('a') && asked.includes('b'))
  })

  it('N13: any response from the object is final', async () => {
    for (const name of [
      'Disallowed',
      'Retired',
      'NoSuchMethod',
      'WouldBlock',
      'NotCommitted',
      'ApplicationError',
      'DeadlineExceeded'
    ] as const) {
      const { router, asked } = scripted({ a: fail(name), b: fail(name) })
      await assert.rejects(router.call(REQUEST), { name })
      assert.equal(asked.length, 1)
    }
  })

  it('N14: a call with an unknown outcome is repeated only if that is harmless, first at the same peer', async () => {
    const broken = { a: fail('OutcomeUnknown'), b: () => 'value' }
    const first = { serving: true, serves: [2, 2] } as const
    const only = (init: Partial<RouterInit>) => {
      const made = scripted(broken, init)
      made.candidates[0] = { ...made.candidates[0]!, ...first }
      made.candidates[1] = { ...made.candidates[1]!, serving: false }
      return made
    }
    for (const declared of [undefined, { kind: 'mutator' }] as const) {
      const { router, asked } = only({ declaration: () => declared })
      await assert.rejects(router.call({ ...REQUEST, id: 'mine' }), { name: 'OutcomeUnknown' })
      assert.deepEqual(asked, ['a'], 'a call id permits no retry')
    }
    for (const declared of [{ kind: 'observer' }, { kind: 'mutator', idempotent: true }] as const) {
      const { router, asked, ids } = only({ declaration: async () => declared })
      assert.equal(await router.call({ ...REQUEST, id: 'mine' }), 'value')
      assert.deepEqual(asked, ['a', 'a', 'b'])
      assert.deepEqual(ids, ['mine', 'mine', 'mine'])
    }
  })

  it('N14: a call that crashes its object is retried at most once', async () => {
    for (const [crash, times] of [
      ['out-of-memory', 1],
      ['other', 2]
    ] as const) {
      const ending: Answer = () => Promise.reject(new CallError('OutcomeUnknown', 'it ended', { crash }))
      const { router, asked } = scripted({ a: ending, b: ending }, REPEATABLE)
      await assert.rejects(router.call(REQUEST), { name: 'OutcomeUnknown', crash })
      assert.equal(asked.length, times, crash)
    }
  })

  it('N14: an unknown outcome stays unknown if later attempts are Unavailable', async () => {
    const lost: Answer = (_message, attempt) =>
      fail(attempt === 1 ? 'OutcomeUnknown' : 'Unavailable')(_message, attempt)
    const { router } = scripted({ a: lost }, REPEATABLE)
    await assert.rejects(router.call({ ...REQUEST, id: 'mine', timeoutMs: 200 }), { name: 'OutcomeUnknown' })
  })

  it('N14: an unknown outcome stays unknown if a later attempt fails with a final error', async () => {
    for (const later of ['Retired', 'NoSuchMethod', 'WouldBlock', 'ApplicationError'] as const) {
      const answer: Answer = (message, attempt) => fail(attempt === 1 ? 'OutcomeUnknown' : later)(message, attempt)
      const { router } = scripted({ a: answer }, REPEATABLE)
      const call = router.call({ ...REQUEST, id: 'mine' })
      await assert.rejects(call, { name: 'OutcomeUnknown', message: new RegExp(later) })
    }
  })

  it('N8: a call that the other end would refuse as malformed is not sent', async () => {
    const { router, asked } = scripted({ a: () => 'value' })
    const odd: Partial<CallRequest>[] = [
      { args: Array.from({ length: 300 }, () => 1) },
      { args: [new Map() as unknown as Value] },
      { method: 'no method' },
      { version: 0 },
      { id: 'i'.repeat(300) },
      { timeoutMs: Number.POSITIVE_INFINITY }
    ]
    for (const one of odd) await assert.rejects(router.call({ ...REQUEST, ...one }), { name: 'ApplicationError' })
    assert.deepEqual(asked, [])
  })

  it('N8: a long nested call id is shortened in the same way on every retry', async () => {
    const { router, ids } = scripted({ a: () => 'value' })
    const callId = `${'i'.repeat(200)}.1`
    for (const id of [callId, callId, `${callId}.1`]) await router.route({ ...CALL, callId: id }, 'any')
    assert.equal(ids[0], ids[1])
    assert.notEqual(ids[0], ids[2])
    assert.ok(ids.every((id) => id.length <= 200))
  })

  it('a serving, near and idle peer is called first, and one without the version last', async () => {
    const all = { far: () => 1, busy: () => 2, idle: () => 3, old: () => 4, down: () => 5 }
    const { router, asked, busy, candidates } = scripted(all, { reachable: (peer) => peer !== 'far' })
    busy.set('busy', 3)
    candidates[3]!.serves = [3, 4]
    candidates[4]!.serving = false
    for (let count = 0; count < 5; count++) await router.call(REQUEST)
    assert.deepEqual(asked, ['idle', 'idle', 'idle', 'idle', 'idle'])
    const refusing = scripted(Object.fromEntries(Object.keys(all).map((peer) => [peer, fail('Unavailable')])), {
      reachable: (peer) => peer !== 'far'
    })
    refusing.busy.set('busy', 3)
    refusing.candidates[3]!.serves = [3, 4]
    refusing.candidates[4]!.serving = false
    await assert.rejects(refusing.router.call({ ...REQUEST, timeoutMs: 30 }), { name: 'Unavailable' })
    assert.deepEqual(refusing.asked.slice(0, 5), ['idle', 'busy', 'far', 'old', 'down'])
  })

  it('a local call identifies the calling object', async () => {
    const me: Candidate = { peer: 'me', addresses: [], serving: true, serves: [1, 2] }
    const here: RouterInit['local'] = async ({ from, by }) => Encoded.of([from, by])
    const { router } = scripted({}, { self: 'me', local: here, candidates: () => [me] })
    assert.deepEqual((await router.route({ ...CALL, by: 'Kv' }, 'any')).value, ['me', 'Kv'])
    assert.deepEqual(await router.call(REQUEST), ['me', undefined])
  })

  it('equal peers share the calls', async () => {
    const { router, asked } = scripted({ a: () => 1, b: () => 1, c: () => 1 })
    for (let count = 0; count < 30; count++) await router.call(REQUEST)
    for (const peer of ['a', 'b', 'c']) assert.equal(asked.filter((one) => one === peer).length, 10)
  })

  it('every caller chooses the same member for a key, and few keys move when a member leaves', async () => {
    const names = ['a', 'b', 'c', 'd', 'e']
    const chosen = async (members: string[], key: string, reverse = false) => {
      const { router, asked } = scripted(
        Object.fromEntries((reverse ? members.toReversed() : members).map((one) => [one, () => 1]))
      )
      await router.call({ ...REQUEST, to: { group: 'g', key } })
      return asked[0]!
    }
    const keys = Array.from({ length: 200 }, (_, index) => `key ${index}`)
    const spread = new Map<string, number>()
    for (const key of keys) {
      const member = await chosen(names, key)
      spread.set(member, (spread.get(member) ?? 0) + 1)
      assert.equal(await chosen(names, key, true), member)
      const rest = names.filter((name) => name !== 'c')
      if (member !== 'c') assert.equal(await chosen(rest, key), member)
    }
    for (const name of names) assert.ok(spread.get(name)! > 15, `${name} has ${spread.get(name)} of 200 keys`)
  })

  it('N27: the member of a key in a roster is the same in every release, whatever the order of the roster', () => {
    const members = ['12D3KooWAbEf', '12D3KooWQ9xy', '12D3KooWz3Kd', '12D3KooWMnop']
    const chosen = { '12A': 2, '12B': 1, 'user/1': 2, '': 1, ü: 1, 'a\nb': 3, '7': 3 }
    for (const [key, index] of Object.entries(chosen))
      for (const order of [members, members.toReversed()]) assert.equal(memberOf(key, order), members[index], key)
  })

  it('N27: a call with a roster goes to the member of its key and to no other', async () => {
    const names = ['a', 'b', 'c']
    const to = { group: 'g', key: 'k', roster: 3 }
    const owner = memberOf('k', ['a', 'b', 'gone'])
    const rosters = new Map([
      [3, { members: ['a', 'b', 'gone'], disputed: false }],
      [4, { members: names, disputed: true }]
    ])
    const options = (serving: string[]): Partial<RouterInit> => ({
      roster: (group, number) => (group === 'g' ? rosters.get(number) : undefined),
      candidates: (_class, _version, to) =>
        serving
          .filter((peer) => typeof to === 'object' && 'peer' in to && to.peer === peer)
          .map((peer) => ({ peer, addresses: [], serving: true, serves: [1, 2] }))
    })
    const answers = { a: () => 1, b: () => 1, c: () => 1, gone: () => 1 }
    const all = scripted(answers, options([...names, 'gone']))
    for (let count = 0; count < 3; count++) await all.router.call({ ...REQUEST, to })
    assert.deepEqual(all.asked, [owner, owner, owner])

    const refusing = scripted({ ...answers, [owner]: fail('Unavailable') }, options([...names, 'gone']))
    const call = refusing.router.call({ ...REQUEST, to, timeoutMs: 200 })
    await assert.rejects(call, {
      name: 'Unavailable',
      message: /roster 3 of group g /
    })
    assert.deepEqual([...new Set(refusing.asked)], [owner])

    const away = scripted(answers, options(names.filter((name) => name !== owner)))
    for (const [roster, message] of [
      [3, new RegExp(`peer ${owner} `)],
      [4, /roster 4 .*disputed.*100ms\)$/],
      [5, /upstart roster --group g --number 5.*100ms\)$/]
    ] as const)
      await assert.rejects(away.router.call({ ...REQUEST, to: { ...to, roster }, timeoutMs: 100 }), {
        name: 'Unavailable',
        message
      })
    for (const odd of [
      { group: 'g', roster: 3 },
      { ...to, roster: 0 },
      { ...to, roster: 1.5 }
    ])
      await assert.rejects(away.router.call({ ...REQUEST, to: odd }), { name: 'ApplicationError', message: /roster/ })
    assert.deepEqual(away.asked, [])
  })

  it('N27: a roster that arrives while the call waits is used', async () => {
    let isKnown = false
    const { router, asked } = scripted(
      { a: () => 'value' },
      { roster: () => (isKnown ? { members: ['a'], disputed: false } : undefined) }
    )
    const call = router.call({ ...REQUEST, to: { group: 'g', key: 'k', roster: 1 } })
    isKnown = true
    assert.equal(await call, 'value')
    assert.deepEqual(asked, ['a'])
  })

  it('a local object is called without the network, with the same deadline, cancellation and errors', async () => {
    const local: RouterInit['local'] = ({ method, signal, held, observersOnly, entry }) =>
      new Promise((resolve, reject) => {
        if (method === 'get') resolve(Encoded.of([held, observersOnly, entry]))
        if (method === 'throw') reject(new TypeError('of the object'))
        signal.addEventListener('abort', () => reject(signal.reason))
      })
    const here = { self: 'me', local, entry: () => '0123456789abcdef' }
    const { router, asked, candidates } = scripted({ other: () => 'remote' }, here)
    candidates.push({ peer: 'me', addresses: [], serving: true, serves: [1, 2] })
    assert.deepEqual((await router.route({ ...CALL, held: true }, 'any')).value, [true, false, '0123456789abcdef'])
    await assert.rejects(router.call({ ...REQUEST, method: 'throw' }), { name: 'ApplicationError' })
    await assert.rejects(router.call({ ...REQUEST, method: 'hang', timeoutMs: 30 }), { name: 'DeadlineExceeded' })
    const controller = new AbortController()
    const hanging = router.call({ ...REQUEST, method: 'hang', signal: controller.signal })
    controller.abort()
    await assert.rejects(hanging, { name: 'Cancelled' })
    assert.deepEqual(asked, [])
  })

  it('N13: a cancellation ends the waiting between rounds', async () => {
    const controller = new AbortController()
    const { router } = scripted({
      a: () => {
        setImmediate(() => controller.abort())
        throw new CallError('Unavailable', 'draining', { retryAfterMs: 1_500 })
      }
    })
    await assert.rejects(router.call({ ...REQUEST, signal: controller.signal }), { name: 'Cancelled' })
  })

  it('the number of counted names is bounded', async () => {
    const { router } = scripted({ a: () => 1 })
    for (let count = 0; count < 1_500; count++) await router.call({ ...REQUEST, method: `m${count}` })
    assert.ok(router.counts().length <= 1_001)
    assert.equal(
      router.counts().reduce((sum, { count }) => sum + count, 0),
      1_500
    )
  })
})
