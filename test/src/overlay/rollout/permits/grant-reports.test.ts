/** Tests what a member knows after a start about its own permits and about the grants that it gave (SPEC P12). */
import assert from 'node:assert/strict'
import type { AnnexFields } from '../../../../../src/overlay/protocol/annex.ts'
import type { Effect } from '../../../../../src/overlay/protocol/events.ts'
import type { Grant, PermitRecord } from '../../../../../src/overlay/protocol/record.ts'
import type { ObjectRecord } from '../../../../../src/overlay/protocol/version-vector.ts'
import { noPermits, permitRecord } from '../../../../../src/overlay/rollout/permits/permits.ts'
import type { Schedule } from '../../../../../src/schedule/schedule.ts'
import { LonePeer, OBJECT } from '../../lone-peer.ts'

const OTHERS = ['peer-b', 'peer-c']
const ROLLING: Schedule = {
  when: { kind: 'immediately' },
  constraints: [{ kind: 'rolling', by: 'group', unavailable: 1 }]
}
const ACTIVE = { ...permitRecord(noPermits, 'g'), adopted: 1, active: 1 }
const SERVES: ObjectRecord = {
  ...{ version: 1, entry: '', lowest: 1, highest: 1, phase: 'idle', target: 0, serving: true, reason: '', failed: [] }
}

/** A member of group g with two others, which are its neighbours whenever it runs. */
class Member extends LonePeer {
  #counter = 1

  constructor() {
    super({ group: 'g' })
    this.installed()
    this.state({ what: 'roster', group: 'g', number: 1, members: ['peer-a', ...OTHERS] })
  }

  /** Another member becomes a neighbour, and reports nothing yet. */
  meets(peer: string): Effect[] {
    this.step({ type: 'connected', peer })
    return this.step({ type: 'message', from: peer, message: { kind: 'neighbour', what: 'ask', urgent: false } })
  }

  /** Another member sends its own record. */
  reports(peer: string, permit: Partial<PermitRecord> = {}): Effect[] {
    const said = { ...this.recordOf(peer), objects: { [OBJECT]: SERVES }, permit: { ...ACTIVE, ...permit } }
    const bytes = this.world.authorityOf(() => undefined).sealRecord(said)
    const delta = { kind: 'delta' as const, entries: [], statements: [], records: [bytes], more: false }
    return this.step({ type: 'message', from: peer, message: delta })
  }

  /** Another member sends its annex. */
  publishes(peer: string, fields: AnnexFields): void {
    const annex = { peer, incarnation: 1, counter: ++this.#counter, ...fields }
    const annexes = [this.world.authorityOf(() => undefined).sealAnnex(annex)]
    const delta = { kind: 'delta' as const, entries: [], statements: [], records: [], annexes, more: false }
    this.step({ type: 'message', from: peer, message: delta })
  }

  recordOf(peer: string) {
    const head = { version: 0, hash: this.world.fleet }
    const named = { format: 1 as const, peer, incarnation: 1, counter: ++this.#counter, head, group: 'g', labels: {} }
    return { ...named, addresses: [`address of ${peer}`] }
  }

  /** Returns the grant that the other two members give for this peer's current attempt. */
  get granted(): { grants: Grant[] } {
    const { asking: attempt } = this.peer.queries.permit
    return { grants: [{ holder: 'peer-a', attempt, roster: 1, unavailable: 1, own: true }] }
  }

  get reason(): string {
    return this.peer.queries.objects.get(OBJECT)!.reason
  }

  /** The member obtains a permit and stops its object, and then its process exits. */
  stopsWhileDown(): void {
    for (const peer of OTHERS) {
      this.meets(peer)
      this.reports(peer)
    }
    this.inject(ROLLING)
    this.answer('copy')
    this.reports('peer-b', this.granted)
    assert.ok(this.peer.queries.permit.holding)
    this.answerAll('warm', 'drain')
    this.restart()
    this.answer('abandon')
    assert.deepEqual(this.commands, [], 'the transform function waits for the proof')
  }
}

const asked = (effects: readonly Effect[]): string[] =>
  effects.flatMap((one) => (one.type === 'send' && one.message.kind === 'request' ? [one.to] : []))

describe('a member that has just started (SPEC P12)', () => {
  it('waits for a report from each member, names them in one sentence, and asks those that do not report', () => {
    const member = new Member()
    for (const peer of OTHERS) {
      member.hear(peer, { ...member.recordOf(peer), objects: { [OBJECT]: SERVES }, permit: ACTIVE })
      member.meets(peer)
    }
    member.inject(ROLLING)
    member.answer('copy')
    assert.equal(
      member.reason,
      'waits for reports from …peer-b, …peer-c: after a restart, this peer has to confirm which permits it has granted'
    )
    member.reports('peer-b')
    assert.match(member.reason, /reports [^…]*…peer-c: /)
    member.now += 1_000
    assert.deepEqual(asked(member.step({ type: 'wake' })), ['peer-c'])
    member.reports('peer-c')
    assert.ok(member.peer.queries.permit.asking > 0, 'it asks as soon as all have reported')
    member.now += 60_000
    assert.deepEqual(asked(member.step({ type: 'wake' })), [], 'later nothing is asked for')
  })

  it('counts a request that a member has reported, until that member releases it', () => {
    const member = new Member()
    for (const peer of OTHERS) member.meets(peer)
    const asking = { asking: 5, askedUnder: 1, unavailable: 1, released: 4 }
    const holders = () => member.peer.queries.permit.grants.map(({ holder, own }) => `${holder} ${own}`)
    member.reports('peer-b', asking)
    member.reports('peer-c', asking)
    assert.deepEqual(holders(), ['peer-b false', 'peer-c false'], 'one of them may have its grant')
    member.reports('peer-b', { released: 5 })
    assert.deepEqual(holders(), ['peer-c true'])
  })

  it("P3: counts a member's request until the member releases it, even if the member has moved to another group", () => {
    const member = new Member()
    for (const peer of OTHERS) {
      member.meets(peer)
      member.reports(peer)
    }
    const attempts = () => member.peer.queries.permit.grants.map(({ attempt }) => attempt)
    member.reports('peer-b', { asking: 5, askedUnder: 1, released: 4 })
    assert.deepEqual(attempts(), [5])
    const moved = (released: number) => {
      const permit = { ...permitRecord(noPermits, 'h'), released }
      member.hear('peer-b', { ...member.recordOf('peer-b'), group: 'h', permit }, 'peer-b')
    }
    moved(4)
    assert.deepEqual(attempts(), [5])
    moved(5)
    assert.deepEqual(attempts(), [])
  })

  it('resumes its upgrade when the members confirm its permit', () => {
    const member = new Member()
    member.stopsWhileDown()
    for (const peer of OTHERS) {
      member.meets(peer)
      member.reports(peer, member.granted)
    }
    member.answerAll('transform', 'prove', 'serve', 'clean')
    assert.equal(member.record?.objects[OBJECT]?.version, 2)
  })

  for (const [what, act] of [
    [
      'no member knows of it any more',
      (member: Member) => {
        for (const peer of OTHERS) member.reports(peer)
      }
    ],
    [
      'its own later record says that it gave it back',
      (member: Member) => {
        const permit = { ...ACTIVE, released: member.peer.queries.permit.asking }
        member.hear('peer-a', { incarnation: 9_000, group: 'g', permit })
      }
    ],
    ['no member can be reached for ten seconds', (member: Member) => member.passes(10_000)]
  ] as const) {
    it(`rolls back to the old version when ${what}`, () => {
      const member = new Member()
      member.stopsWhileDown()
      for (const peer of OTHERS) member.meets(peer)
      act(member)
      member.answerAll('abandon', 'start')
      assert.equal(member.record?.objects[OBJECT]?.serving, true)
      assert.equal(member.record?.objects[OBJECT]?.version, 1)
      assert.ok(!member.peer.queries.permit.holding)
    })
  }

  it('takes no part in permits while another process has its identity, and then waits for new reports', () => {
    const member = new Member()
    for (const peer of OTHERS) {
      member.meets(peer)
      member.reports(peer)
    }
    member.step({ type: 'annex', fields: { duplicates: ['/ip4/10.0.0.9/tcp/4001'] } })
    member.reports('peer-b', { asking: 5, askedUnder: 1, unavailable: 1, released: 4 })
    assert.deepEqual(member.peer.queries.permit.grants, [])
    member.step({ type: 'annex', fields: { duplicates: undefined } })
    const holders = () => member.peer.queries.permit.grants.map(({ holder, own }) => `${holder} ${own}`)
    assert.deepEqual(holders(), [], 'the other process may have granted something')
    member.now += 1_000
    member.step({ type: 'wake' })
    member.now += 1_000
    assert.deepEqual(asked(member.step({ type: 'wake' })), OTHERS)
    const asking = { asking: 5, askedUnder: 1, unavailable: 1, released: 4 }
    member.reports('peer-c', asking)
    assert.deepEqual(holders(), ['peer-c false'], 'it may rest on a grant of the other process')
    member.reports('peer-b')
    assert.deepEqual(holders(), ['peer-c true'])
  })
})

describe('attempts that a restored disk has no record of (SPEC P15)', () => {
  let member: Member
  beforeEach(() => {
    member = new Member()
    for (const peer of OTHERS) {
      member.meets(peer)
      member.reports(peer)
    }
  })
  const asks = (): number => {
    member.inject(ROLLING)
    member.answer('copy')
    return member.peer.queries.permit.asking
  }
  const grantTo = (attempt: number): Grant => ({ holder: 'peer-a', attempt, roster: 1, unavailable: 1, own: true })

  it('a peer that needs no permit releases a grant to a forgotten attempt', () => {
    const forgotten = member.peer.queries.permit.attempt + 5_000
    member.reports('peer-b', { grants: [grantTo(forgotten)] })
    assert.equal(member.record!.permit!.released, forgotten)
  })

  it('a peer asks again with a higher number if a member has granted a later attempt', () => {
    const forgotten = asks() + 5_000
    member.reports('peer-b', { grants: [grantTo(forgotten)] })
    assert.equal(member.peer.queries.permit.asking, forgotten + 1)
  })

  for (const later of [0, 5_000])
    it(`a peer asks again with a higher number if a member has seen the release of ${later === 0 ? 'the same' : 'a later'} attempt`, () => {
      const released = asks() + later
      member.publishes('peer-b', { releasedAttempts: { 'peer-a': released } })
      assert.equal(member.peer.queries.permit.asking, released + 1)
      member.reports('peer-b', member.granted)
      assert.ok(member.peer.queries.permit.holding)
    })

  it('a member sends a forgotten release at once, and withdraws it when the holder has caught up', () => {
    const request = { askedUnder: 1, unavailable: 1 }
    member.reports('peer-b', { ...request, asking: 500, released: 499 })
    member.reports('peer-b', { released: 500 })
    assert.equal(member.peer.queries.annexOf('peer-a').releasedAttempts, undefined)
    const effects = member.reports('peer-b', { ...request, asking: 8, released: 7 })
    assert.equal(member.peer.queries.permit.grants.length, 0)
    assert.deepEqual(member.peer.queries.annexOf('peer-a').releasedAttempts, { 'peer-b': 500 })
    assert.ok(effects.some((one) => one.type === 'send' && one.to === 'peer-b' && 'annexes' in one.message))
    member.reports('peer-b', { ...request, asking: 501, released: 500 })
    assert.equal(member.peer.queries.annexOf('peer-a').releasedAttempts, undefined)
    assert.equal(member.peer.queries.permit.grants[0]?.attempt, 501)
  })

  it('a report from another member does not end a permit that is in use', () => {
    const attempt = asks()
    member.reports('peer-b', member.granted)
    member.answerAll('warm', 'drain')
    member.publishes('peer-c', { releasedAttempts: { 'peer-a': attempt + 5_000 } })
    assert.deepEqual([member.peer.queries.permit.asking, member.peer.queries.permit.holding], [attempt, true])
  })

  it('an excluded member cannot cancel a request', () => {
    member.state({ what: 'exclude', group: 'g', peer: 'peer-c', roster: 1 })
    const attempt = asks()
    assert.notEqual(attempt, 0)
    member.publishes('peer-c', { releasedAttempts: { 'peer-a': attempt + 5_000 } })
    assert.equal(member.peer.queries.permit.asking, attempt)
  })

  it('a number near the limit of the safe integers is ignored', () => {
    const attempt = asks()
    member.publishes('peer-b', { releasedAttempts: { 'peer-a': Number.MAX_SAFE_INTEGER } })
    assert.equal(member.peer.queries.permit.asking, attempt)
  })
})
