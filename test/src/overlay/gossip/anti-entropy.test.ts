import assert from 'node:assert/strict'
import { Gossip } from '../../../../src/overlay/gossip/gossip-components.ts'
import { PendingUpdates } from '../../../../src/overlay/gossip/pending-updates.ts'
import { NO_FIELDS } from '../../../../src/overlay/protocol/annex.ts'
import type { Effect } from '../../../../src/overlay/protocol/events.ts'
import { type Message, messageSchema } from '../../../../src/overlay/protocol/messages.ts'
import type { ObjectView } from '../../../../src/overlay/protocol/peer-context.ts'
import { DEFAULT_LIMITS } from '../../../../src/overlay/protocol/peer-defaults.ts'
import { type PeerRecord, signedRecord } from '../../../../src/overlay/protocol/record.ts'
import { hash53 } from '../../../../src/overlay/protocol/record-signing.ts'
import type { ObjectRecord } from '../../../../src/overlay/protocol/version-vector.ts'
import type { Statement } from '../../../../src/statements/statement.ts'
import { contextOf } from '../context.ts'
import { hash64 } from '../signers.ts'

const FLEET = hash64('fleet')
const VIEW = 8
const { roundMaxMs, roundMaxLargeMs } = DEFAULT_LIMITS

function statement(sequence: number): Statement {
  const body = { format: 1, fleet: FLEET, sequence, note: '', what: 'leave', peer: `peer-${sequence}` } as const
  const hash = hash64(`statement ${sequence}`)
  return { hash, keys: [], body, expires: 0, bytes: new TextEncoder().encode(hash) }
}

const FAILED: ObjectRecord = {
  version: 1,
  entry: 'ab'.repeat(8),
  lowest: 1,
  highest: 1,
  phase: 'idle',
  target: 0,
  serving: true,
  reason: '',
  since: 0,
  failed: [{ version: 2, reason: 'its TF threw' }]
}

/** The number of records made so far, which makes each record unique. */
let records = 0

class End {
  readonly objects = new Map<string, ObjectView>()
  readonly context = contextOf('peeraaaa', { limits: { view: VIEW, strangers: VIEW } }, { objects: this.objects })
  readonly #gossip = new Gossip(this.context, new Map())
  readonly core = this.#gossip.antiEntropy
  readonly view = this.#gossip.view
  readonly statements = this.context.statements
  readonly log = this.context.log

  set awaitsOthers(awaitsOthers: boolean) {
    this.objects.set('Set', { waitProperties: awaitsOthers ? { awaitsRecords: true } : {} } as ObjectView)
  }

  /** Fills the view, so that the fleet counts as large. */
  static full({ failed = false } = {}): End {
    const end = new End()
    end.addRecords(VIEW, failed)
    return end
  }

  addRecords(count: number, failed = false): void {
    const head = { version: 0, hash: FLEET }
    const objects: PeerRecord['objects'] = failed ? { Set: FAILED } : {}
    const known = { format: 1 as const, incarnation: 1, head, group: null, labels: {}, addresses: [], objects }
    for (let index = 0; index < count; index++) {
      const record = { ...known, peer: `peer000${index}`, counter: ++records, permit: null }
      this.view.put(signedRecord(record, new TextEncoder().encode(`record ${records}`), hash53), 0)
    }
  }

  /** Changes the peer's own record, which is signed when it is next sent. */
  say(object: ObjectRecord): void {
    const { ownRecord } = this.#gossip
    if (ownRecord.incarnation === 0) ownRecord.startIncarnation(0)
    const { head } = this.log
    const content = { head, addresses: [], annex: NO_FIELDS, objects: { Set: object }, permit: null }
    ownRecord.update({ ...content, labels: this.context.labels, left: false, obeyed: 0 }, this.context.time)
  }

  /**
   * Returns the rounds that the peer starts within this time. Each has its time in milliseconds, its neighbour, and the peers
   * listed in `fresh`.
   */
  rounds(forMs: number): { at: number; to: string; fresh: string[] }[] {
    const begun: { at: number; to: string; fresh: string[] }[] = []
    this.context.neighbours = ['peer-b', 'peer-c']
    for (let now = 1; now <= forMs;) {
      const nextAt = this.core.tick(now)
      for (const { to, message } of this.sent())
        if (message.kind === 'summary') begun.push({ at: now, to, fresh: (message.fresh ?? []).map(([peer]) => peer) })
      now = nextAt
    }
    return begun
  }

  /** Messages sent since the last call. */
  messages(): Message[] {
    return this.sent().map(({ message }) => message)
  }

  sent(): { to: string; message: Message }[] {
    const sent = this.context.outbox
      .drain()
      .filter((one): one is Extract<Effect, { type: 'send' }> => one.type === 'send')
    return sent.map(({ to, message }) => ({ to, message: messageSchema.parse(message) }))
  }
}

describe('anti-entropy (SPEC O4)', () => {
  it('O4: a set of statements larger than a digest is transferred completely, in a bounded number of messages', () => {
    const known = new Map<string, Statement>()
    const old = new End()
    const late = new End()
    for (let sequence = 1; sequence <= 10_000; sequence++) {
      const one = statement(sequence)
      known.set(one.hash, one)
      old.statements.add(one)
    }
    let messages = 0
    late.core.pull('peer-old')
    for (let asks = 0; asks < 100 && late.statements.digest !== old.statements.digest; asks++) {
      for (const message of late.messages()) {
        messages += 1
        if (message.kind === 'digest') old.core.onDigest('peer-late', message, 0)
      }
      for (const message of old.messages()) {
        if (message.kind !== 'delta') continue
        for (const bytes of message.statements) late.statements.add(known.get(new TextDecoder().decode(bytes))!)
      }
      late.core.pull('peer-old')
    }
    assert.equal(late.statements.digest, old.statements.digest)
    assert.ok(messages < 100, `${messages} digests`)
  })

  it('O4: two peers with equal statements neither list nor send any statement', () => {
    const one = new End()
    const other = new End()
    for (const end of [one, other])
      for (let sequence = 1; sequence <= 20; sequence++) end.statements.add(statement(sequence))
    other.addRecords(1)
    one.core.sendSummary('peer-other')
    for (const summary of one.messages()) if (summary.kind === 'summary') other.core.onSummary('peer-one', summary, 0)
    const digests = other.messages().filter((message) => message.kind === 'digest')
    assert.deepEqual(
      digests.map(({ statements, slice }) => ({ statements, slice })),
      [{ statements: [], slice: [1, 1] }]
    )
    one.core.onDigest('peer-other', digests[0]!, 0)
    const answers = one.messages()
    assert.deepEqual(
      answers.map((answer) => answer.kind === 'digest' && answer.statements),
      [[]]
    )
  })

  it('O4: full views exchange records rarely, but a peer whose schedule waits for others is answered at once', () => {
    const holder = End.full()
    const calm = End.full()
    const waiting = End.full()
    waiting.awaitsOthers = true
    const answers = (from: End): string[] => {
      from.core.sendSummary('peer-holder')
      for (const one of from.messages()) if (one.kind === 'summary') holder.core.onSummary('peer-b', one, 1000)
      return holder.messages().map(({ kind }) => kind)
    }
    calm.core.pull('peer-holder')
    for (const one of calm.messages()) if (one.kind === 'digest') holder.core.onDigest('peer-b', one, 0)
    holder.messages()
    assert.deepEqual([answers(calm), answers(waiting)], [[], ['digest']])
  })

  it('O4: equal summaries also end a round in a fleet as large as the view, even if updates are pending', () => {
    const end = End.full({ failed: true })
    end.core.greet('peer-b')
    end.core.wake(1, ['peer0001'])
    const summary = { kind: 'summary', head: end.log.head, statements: end.statements.digest, census: '' } as const
    end.core.onSummary('peer-b', { ...summary, records: end.view.digest }, 1)
    assert.deepEqual(end.messages(), [])
    end.core.onSummary('peer-b', { ...summary, records: 'other' }, 1)
    assert.deepEqual(
      end.messages().map((message) => message.kind === 'summary' && message.fresh?.map(([peer]) => peer)),
      [['peer0001']]
    )
  })

  it('O4: in a small fleet, a new neighbour resets the back-off only if its view differs', () => {
    const now = 3_600_000
    for (const isSame of [true, false]) {
      const end = new End()
      end.addRecords(2)
      end.rounds(now)
      const before = end.core.tick(now)
      end.core.greet('peer-d')
      const summary = { kind: 'summary', head: end.log.head, statements: end.statements.digest, census: '' } as const
      end.core.onSummary('peer-d', { ...summary, records: isSame ? end.view.digest : 'other' }, now)
      assert.equal(end.core.tick(now) === before, isSame)
    }
  })

  it("O4: a full exchange is not skipped if only the peer's own record has changed", () => {
    const holder = End.full()
    const other = End.full()
    holder.say(FAILED)
    const answers = (): string[] => {
      other.core.sendSummary('peer-holder')
      for (const one of other.messages()) if (one.kind === 'summary') holder.core.onSummary('peer-b', one, 1000)
      return holder.messages().map(({ kind }) => kind)
    }
    const rounds = Array.from({ length: 8 }, answers)
    assert.deepEqual([rounds[0], rounds.at(-1)], [['digest'], []], 'the difference of full views remains')
    holder.say({ ...FAILED, version: 2, highest: 2, failed: [] })
    assert.deepEqual(answers(), ['digest'])
    answers()
    other.say(FAILED)
    assert.deepEqual(answers(), ['digest'], 'of either side')
  })

  it('O4: between full exchanges no records of unknown peers are sent, except to a peer that knows few', () => {
    const holder = End.full()
    const waiting = End.full()
    const newcomer = new End()
    waiting.awaitsOthers = true
    const digestFor = (from: End) => {
      from.core.sendSummary('peer-holder')
      for (const one of from.messages()) if (one.kind === 'summary') holder.core.onSummary('peer-b', one, 1000)
      return holder.messages().find((one) => one.kind === 'digest')!
    }
    assert.ok(digestFor(waiting).room > 0, 'the first one is of all')
    waiting.core.pull('peer-holder')
    for (const one of waiting.messages()) if (one.kind === 'digest') holder.core.onDigest('peer-b', one, 0)
    holder.messages()
    waiting.context.time = roundMaxLargeMs
    const narrow = digestFor(waiting)
    assert.deepEqual([narrow.records.length, narrow.room], [VIEW, 0])
    waiting.core.onDigest('peer-holder', narrow, 1000)
    for (const one of waiting.messages()) assert.ok(one.kind !== 'digest' || one.room === 0)
    newcomer.core.onDigest('peer-holder', narrow, 1000)
    const [asked] = newcomer.messages()
    assert.ok(asked?.kind === 'digest' && asked.room > 0)
  })

  it('O4: in a fleet larger than the view rounds come at least every five minutes while a schedule waits for other peers', () => {
    const longest = (end: End): number => {
      const times = end.rounds(4 * 3_600_000).map(({ at }) => at)
      return Math.max(...times.slice(1).map((at, index) => at - times[index]!))
    }
    const calm = End.full()
    const waiting = End.full()
    waiting.awaitsOthers = true
    // The jitter is up to 25% in either direction.
    assert.ok(longest(waiting) <= (roundMaxLargeMs / 6) * 1.25)
    assert.ok(longest(calm) > (roundMaxLargeMs / 6) * 1.25)
  })

  const minutesOfPulls = (end: End, from: number, to: number): number[] =>
    Array.from({ length: to - from }, (_, at) => from + at).filter((minute) => {
      end.context.time = minute * 60_000
      end.core.sendSummary('peer-b')
      return end.messages().some((one) => one.kind === 'summary' && one.news === true)
    })

  it('O4: a peer that counts ready peers pulls every five minutes', () => {
    const end = End.full({ failed: true })
    end.objects.set('Set', { waitProperties: { awaitsRecords: true, countsReadyPeers: true } } as ObjectView)
    assert.deepEqual(minutesOfPulls(end, 0, 21), [0, 5, 10, 15, 20])
  })

  it('O4: pulls back off while nothing is new, and become frequent again after an update', () => {
    const end = End.full({ failed: true })
    end.awaitsOthers = true
    assert.deepEqual(minutesOfPulls(end, 0, 60), [0, 5, 15, 35, 55])
    end.core.wake(60 * 60_000, ['peer0001'])
    assert.deepEqual(minutesOfPulls(end, 60, 90), [65, 70, 80])
  })

  it('O9: a change of a judged peer causes at least three rounds before they back off, and each neighbour receives it once', () => {
    const end = End.full({ failed: true })
    assert.ok(!end.rounds(3_600_000).some(({ fresh }) => fresh.length > 0))
    end.core.wake(0, ['peer0003'])
    const rounds = end.rounds(2 * roundMaxMs)
    assert.ok(rounds.length >= 3, `${rounds.length} rounds`)
    const told = rounds.filter(({ fresh }) => fresh.length > 0)
    assert.deepEqual(
      told.map(({ to, fresh }) => [to, fresh]).sort(),
      ['peer-b', 'peer-c'].map((to) => [to, ['peer0003']])
    )
  })

  it('O5: after a broadcast, the first round of a large fleet waits until gossipsub has retried lost messages', () => {
    const firstAfterBroadcast = (end: End): number => {
      // Rounds have become rare by then.
      end.rounds(3_600_000)
      end.context.time = 3_600_000
      end.core.wakeAfterBroadcast(3_600_000)
      return end.core.tick(3_600_001) - 3_600_000
    }
    const small = firstAfterBroadcast(new End())
    const large = firstAfterBroadcast(End.full())
    // The jitter is up to 25% in either direction.
    assert.ok(small <= 1_250, `${small} ms`)
    assert.ok(large >= 12_000 && large <= 20_000, `${large} ms`)
  })

  it('O4: a peer requests the listed records that it lacks or has in older versions, and receives only those records', () => {
    const behind = End.full()
    const current = End.full()
    const sender = End.full({ failed: true })
    const [newest] = sender.view.urgentStamps(['peer0003'])
    current.view.put(sender.view.signed('peer0003')!, 0)
    for (const end of [behind, current]) {
      // A full exchange has just taken place.
      end.core.onDigest('peer-b', { kind: 'digest', tips: [], statements: [], records: [], room: 1, answer: false }, 0)
      end.messages()
    }
    sender.core.wake(0, ['peer0003', 'peer-unheard-of'])
    sender.core.sendSummary('peer-b')
    const [summary] = sender.messages()
    assert.ok(summary?.kind === 'summary')
    assert.deepEqual(summary.fresh, [newest])
    for (const end of [behind, current]) end.core.onSummary('peer-a', summary, 1)
    assert.deepEqual(current.messages(), [])
    const [request] = behind.messages()
    assert.ok(request?.kind === 'request')
    assert.deepEqual(request.records, [behind.view.signed('peer0003')!.stamp])
    // The record is sent once, although it is listed 1000 times.
    sender.core.onRequest('peer-b', { ...request, records: Array(1000).fill(request.records[0]) }, 1)
    const [delta] = sender.messages()
    assert.ok(delta?.kind === 'delta')
    assert.deepEqual(delta.records, [sender.view.signed('peer0003')!.bytes])
  })
})

describe('pending updates of records (SPEC O4)', () => {
  it('each neighbour receives each change once', () => {
    const updates = new PendingUpdates()
    updates.add('peer-1')
    updates.add('peer-2')
    assert.deepEqual(updates.drainFor('a'), ['peer-1', 'peer-2'])
    updates.add('peer-1')
    assert.deepEqual([updates.drainFor('a'), updates.drainFor('a')], [['peer-1'], []])
    assert.deepEqual(updates.drainFor('b'), ['peer-2', 'peer-1'])
    updates.forget('a')
    assert.deepEqual(updates.drainFor('a'), ['peer-2', 'peer-1'])
  })

  it('the oldest updates are evicted', () => {
    const updates = new PendingUpdates()
    for (let index = 0; index < 300; index++) updates.add(`peer-${index}`)
    const sent = updates.drainFor('a')
    assert.deepEqual([sent.length, sent.at(0), sent.at(-1)], [256, 'peer-44', 'peer-299'])
  })

  it('a peer that changes often does not displace other peers', () => {
    const updates = new PendingUpdates()
    updates.add('peer-1')
    updates.add('peer-2')
    assert.deepEqual(updates.drainFor('a'), ['peer-1', 'peer-2'])
    updates.add('peer-2')
    for (let change = 0; change < 3000; change++) updates.add('peer-3')
    assert.deepEqual(
      [updates.drainFor('a'), updates.drainFor('b')],
      [
        ['peer-2', 'peer-3'],
        ['peer-1', 'peer-2', 'peer-3']
      ]
    )
  })
})
