import assert from 'node:assert/strict'
import { annexSchema } from '../../../../../src/overlay/protocol/annex.ts'
import type { Effect } from '../../../../../src/overlay/protocol/events.ts'
import { type ObjectRecord, recordSchema } from '../../../../../src/overlay/protocol/record.ts'
import { statusIn } from '../../../../../src/overlay/protocol/version-status.ts'
import type { Condition, Schedule } from '../../../../../src/schedule/schedule.ts'
import { withSharedCode } from '../../../../../src/upgrade/application/shared-code.ts'
import type { Entry } from '../../../../../src/upgrade/manifest.ts'
import {
  acceptanceTarget,
  type FindingLevel,
  type HaltingFinding,
  haltedBy,
  type RehearsalResult,
  type RehearsalWish
} from '../../../../../src/upgrade/peer-rehearsal.ts'
import { LonePeer, OBJECT } from '../../lone-peer.ts'

type Asked = Extract<Effect, { type: 'rehearsal' }>

const LIMIT_MS = 300_000
const WISH: RehearsalWish = { peers: 'canaries', limitMs: LIMIT_MS, hasForm: false }
const scheduled = (when: Condition): Schedule => ({ when, constraints: [] })
const FREELY = scheduled({ kind: 'immediately' })
/** Peers with another label go first, but this peer goes ahead at once, as if a deadline had passed. */
const LATE = scheduled({
  kind: 'any',
  of: [{ kind: 'domains', by: 'ring', order: [['first']], everyMs: 0, success: 1_000_000 }, { kind: 'immediately' }]
})

/** A peer that serves version 1. The test plays its daemon. */
class RehearsingPeer extends LonePeer {
  readonly asked: Asked[]
  #counter = 0

  constructor() {
    const asked: Asked[] = []
    const onStep = (_: unknown, effects: readonly Effect[]) =>
      void asked.push(...effects.filter((one) => one.type === 'rehearsal'))
    super({ rehearses: true, isLean: false, annex: { takesAcceptances: true } }, undefined, { onStep })
    this.asked = asked
    this.installed()
  }

  get shown(): ObjectRecord {
    return this.peer.queries.versionVector[OBJECT]!
  }
  get pending(): string[] {
    const requests = this.asked.map(({ request }) => (request.step === 'run' ? request.scope : request.step))
    return [...requests, ...this.commands.map(({ command }) => command)]
  }

  /** Injects the next version, and responds with the wish of its bundle. */
  release(schedule = FREELY, wish: RehearsalWish | null = WISH, replaces?: Entry[]): Entry {
    const entry = this.inject(schedule, replaces)
    this.read(wish)
    return entry
  }

  read(wish: RehearsalWish | null = WISH): void {
    const { request, number } = this.asked.shift()!
    assert.equal(request.step, 'read')
    this.step({ type: 'rehearsal', object: OBJECT, number, wish: wish ?? undefined })
  }

  finish(level?: FindingLevel): void {
    const { number } = this.asked.shift()!
    const found = level === undefined ? { findings: [] } : { level, findings: ['2 of 9 responses differ'] }
    const result = { version: this.shown.target, scope: 'all' as const, notes: [], skipped: [], ...found }
    this.step({ type: 'rehearsal', object: OBJECT, number, result })
  }

  find(...findings: HaltingFinding[]): void {
    this.report(findings)
  }

  report(findings: HaltingFinding[], more: Partial<RehearsalResult> = {}): void {
    const { number } = this.asked.shift()!
    const counts = { data: 0, failures: 0, values: 0, presentation: 0 }
    for (const { rank } of findings) if (rank !== 'unknown') counts[rank] += 1
    const result = { version: 2, scope: 'all' as const, notes: [], skipped: [], counts, ...haltedBy(findings), ...more }
    this.step({ type: 'rehearsal', object: OBJECT, number, result, lists: { findings, notCompared: result.skipped } })
  }

  accept({ hash }: Entry, level: FindingLevel): void {
    this.state({ what: 'approve', target: acceptanceTarget(hash, level) })
  }

  acceptOnly(entry: string, ...ids: string[]): void {
    assert.match(this.submit('acceptance', this.world.makeAcceptance(entry, ids)), /is accepted/)
  }

  other(said: Partial<ObjectRecord>): void {
    const { version = 1 } = said
    const entry = this.world.entries[version - 1]?.hash.slice(0, 16) ?? ''
    const idle = { entry, lowest: 1, highest: 1, phase: 'idle' as const, target: 0, reason: '', failed: [] }
    const objects = { [OBJECT]: { ...idle, version, serving: true, ...said } }
    this.hear('peer-b', { counter: ++this.#counter, objects })
  }

  otherHasRehearsed(version: number, differences: Partial<RehearsalResult> = {}): void {
    const result = { version, scope: 'all' as const, compared: '9 entries', findings: [], notes: [], skipped: [] }
    const rehearsals = { [OBJECT]: JSON.parse(JSON.stringify({ ...result, ...differences })) }
    const annex = this.world
      .authorityOf(() => undefined)
      .sealAnnex({ peer: 'peer-b', incarnation: 1, counter: ++this.#counter, rehearsals })
    const message = { kind: 'delta' as const, entries: [], statements: [], records: [], annexes: [annex], more: false }
    this.step({ type: 'message', from: 'peer-n', message })
  }
}

const REHEARSES: Partial<ObjectRecord> = { phase: 'waiting', target: 2, why: { kind: 'rehearsal', peers: [] } }

describe('a peer that rehearses before it upgrades', () => {
  it('serves the old version until the rehearsal has passed', () => {
    const peer = new RehearsingPeer()
    peer.release()
    assert.deepEqual([peer.pending, peer.shown.why?.kind, peer.shown.serving], [['all'], 'rehearsal', true])
    peer.finish()
    assert.deepEqual(peer.pending, ['warm'])
  })

  it('U36: waits for the code of the rollback only if a rehearsal without it has not found the data unchanged', () => {
    for (const changesData of [false, true]) {
      const peer = new RehearsingPeer()
      const request = { lineages: ['A'], schedule: FREELY, pieces: 1, future: false, past: false, isRelease: true }
      const skipped = peer.world.makeEntry(request)
      const fix = peer.world.makeEntry(request)
      fix.manifest.classes[0] = withSharedCode(fix.manifest.classes[0]!, { rollback: [skipped.hash] })
      const { sha256 } = skipped.manifest.bundle
      peer.step({ type: 'published', from: 'peer-b', topic: 'entry', bytes: skipped.bytes })
      peer.submit('entry', fix.bytes)
      peer.read()
      assert.deepEqual(peer.asked[0]!.request, { step: 'run', scope: 'all', lacksRollback: true })
      if (!changesData) {
        peer.finish()
        assert.deepEqual(peer.pending, ['warm'])
        continue
      }
      peer.step({ type: 'rehearsal', object: OBJECT, number: peer.asked.shift()!.number, needsRollback: true })
      assert.deepEqual([peer.pending, peer.shown.serving], [[], true])
      assert.match(peer.shown.reason, /^fetches the bundle of version 2 to rehearse the rollback/)
      const { host } = peer.peer.queries.objects.get(OBJECT)!
      assert.equal(host.rehearsals!.findAwaitedCode(OBJECT, peer.peer.queries.log.schema.at(OBJECT, 3)!)?.version, 2)
      peer.step({ type: 'piece-stored', bundle: sha256, index: 0, from: 'peer-b', outcome: 'stored' })
      assert.deepEqual(peer.asked[0]!.request, { step: 'run', scope: 'all' })
    }
  })

  it('does not rehearse a version whose bundle does not ask for it, or a server', () => {
    const peer = new RehearsingPeer()
    peer.release(FREELY, null)
    assert.deepEqual(peer.pending, ['warm'])
    const server = new RehearsingPeer()
    server.inject({ ...FREELY, constraints: [{ kind: 'server' }] })
    assert.deepEqual(server.asked, [])
  })

  it('publishes a finding as a failed attempt, in a record that every release reads, also after a restart', () => {
    const peer = new RehearsingPeer()
    const entry = peer.release()
    peer.finish('responses')
    peer.restart()
    peer.answerAll('clean', 'start')
    const record = { head: peer.peer.queries.log.head, objects: { [OBJECT]: peer.shown } }
    assert.equal(statusIn(record, OBJECT, entry).state, 'failed')
    recordSchema.shape.objects.parse(record.objects)
    assert.deepEqual([peer.pending, peer.shown.version], [[], 1])
    assert.equal(peer.peer.queries.annexOf('peer-a').rehearsals?.[OBJECT]?.level, 'responses')
  })

  it('upgrades without another rehearsal once the finding is accepted', () => {
    const peer = new RehearsingPeer()
    const entry = peer.release()
    peer.finish('responses')
    peer.accept(entry, 'responses')
    peer.read()
    assert.deepEqual([peer.pending, peer.shown.failed], [['warm'], []])
    assert.equal(peer.peer.queries.annexOf('peer-a').rehearsals?.[OBJECT]?.level, undefined)
  })

  it('is not released from lost data by the acceptance of changed responses', () => {
    const peer = new RehearsingPeer()
    const entry = peer.inject(scheduled({ kind: 'manual' }))
    peer.accept(entry, 'responses')
    peer.state({ what: 'approve', target: entry.hash })
    peer.read()
    assert.deepEqual(peer.pending, ['data'])
    peer.finish('data')
    assert.deepEqual([peer.pending, peer.shown.failed.length], [[], 1])
    peer.accept(entry, 'data')
    assert.deepEqual(peer.pending, ['warm'])
  })

  it('is not released from a failed upgrade by an acceptance', () => {
    const peer = new RehearsingPeer()
    const entry = peer.release()
    peer.finish('data')
    peer.accept(entry, 'data')
    peer.answer('warm', { ok: false, reason: 'it threw' })
    peer.answer('abandon')
    assert.deepEqual([peer.pending, peer.shown.failed.length], [[], 1])
  })

  it('rehearses again after a retry, and after a restart in the middle of a rehearsal', () => {
    const peer = new RehearsingPeer()
    const entry = peer.release()
    peer.finish('data')
    peer.state({ what: 'retry', target: entry.hash, peer: null })
    peer.read()
    assert.deepEqual(peer.pending, ['all'])
    peer.asked.length = 0
    peer.restart()
    peer.answerAll('clean', 'start')
    peer.read()
    assert.deepEqual(peer.pending, ['all'])
  })

  for (const [what, after] of [
    ['hasten', ['warm']],
    ['abort', []]
  ] as const)
    it(`cancels the rehearsal on ${what}, and ignores its late finding`, () => {
      const peer = new RehearsingPeer()
      peer.state({ what, target: peer.release().hash })
      assert.deepEqual(peer.pending, ['all', 'cancel', ...after])
      peer.finish('data')
      assert.deepEqual(peer.shown.failed, [])
    })

  it('tests the replacement of the version that it runs only for lost data', () => {
    const peer = new RehearsingPeer()
    peer.release(FREELY, WISH, [peer.world.entries[0]!])
    assert.deepEqual(peer.pending, ['data'])
  })

  it('does not go ahead while the first canary rehearses, and then tests only the conversions of a form', () => {
    for (const [hasForm, next] of [
      [true, 'conversions'],
      [false, 'warm']
    ] as const) {
      const peer = new RehearsingPeer()
      peer.other(REHEARSES)
      peer.release(LATE, { ...WISH, hasForm })
      peer.passes(LIMIT_MS)
      assert.deepEqual([peer.pending, peer.shown.why], [[], { kind: 'otherRehearsal', peers: ['peer-b'] }])
      peer.otherHasRehearsed(2)
      peer.other({ version: 2 })
      assert.deepEqual(peer.pending, [next])
    }
  })

  it('S54: rehearses in the place of a canary that goes offline during its rehearsal, if the hosts are independent', () => {
    for (const isRelease of [true, false]) {
      const peer = new RehearsingPeer()
      peer.isRelease = isRelease
      peer.other(REHEARSES)
      peer.release(LATE)
      for (let dials = 0; dials < 3; dials++) {
        assert.deepEqual(peer.pending, [])
        peer.passes(10_000)
        peer.step({ type: 'connect-failed', peer: 'peer-b', reason: 'refused' })
      }
      assert.deepEqual(peer.pending, isRelease ? ['all'] : [])
    }
  })

  it('rehearses in the place of a canary that had no data to migrate', () => {
    const peer = new RehearsingPeer()
    peer.inject(LATE)
    peer.other({ version: 2 })
    peer.read()
    assert.deepEqual(peer.pending, ['all'])
  })

  for (const [what, result] of [
    ['has no sandbox', { scope: 'conversions' }],
    ['has compared nothing', { compared: undefined }],
    ['has compared none of its reads', { uncomparedReads: 85 }]
  ] as const)
    it(`rehearses in the place of a canary that ${what}`, () => {
      const peer = new RehearsingPeer()
      peer.inject(LATE)
      peer.other({ version: 2 })
      peer.otherHasRehearsed(2, result)
      peer.read()
      assert.deepEqual(peer.pending, ['all'])
    })

  it('S69: rehearses the responses itself unless a host on good code has done so', () => {
    for (const [named, scope, next] of [
      ['peer-c', 'all', 'warm'],
      ['peer-b', 'all', 'all'],
      ['peer-c', 'data', 'all']
    ] as const) {
      const peer = new RehearsingPeer()
      peer.inject({ ...LATE, constraints: [{ kind: 'firstHosts', peers: [named], among: 3 }] })
      peer.other({ version: 2 })
      peer.otherHasRehearsed(2, { scope })
      peer.read()
      assert.deepEqual(peer.pending, [next])
    }
  })

  it('rehearses its data if the other peers are known to have rehearsed only a later version', () => {
    const peer = new RehearsingPeer()
    peer.inject(LATE)
    peer.other({ version: 2 })
    peer.otherHasRehearsed(3)
    peer.read()
    assert.deepEqual(peer.pending, ['data'])
  })

  it('rehearses in the place of a canary that has died during its rehearsal', () => {
    const peer = new RehearsingPeer()
    peer.other(REHEARSES)
    peer.release(LATE)
    peer.passes(2 * LIMIT_MS)
    assert.deepEqual(peer.pending, ['all'])
  })

  it('waits for the other rehearsals before it is the first to commit', () => {
    const peer = new RehearsingPeer()
    peer.other(REHEARSES)
    peer.release()
    peer.finish()
    assert.deepEqual(peer.pending, [])
    peer.other({})
    assert.deepEqual(peer.pending, ['warm'])
  })

  it('rehearses in full after the canaries if the author asks for all peers', () => {
    const peer = new RehearsingPeer()
    peer.inject(LATE)
    peer.other({ version: 2 })
    peer.otherHasRehearsed(2)
    peer.read({ ...WISH, peers: 'all' })
    assert.deepEqual(peer.pending, ['all'])
  })
})

describe('L24: the acceptance of single findings', () => {
  const LOST: HaltingFinding = { id: 'Shop:lost:table:orders', rank: 'data', level: 'data', text: 'rows are lost' }
  const FOOTER: HaltingFinding = { id: 'Shop:response:GET:/', rank: 'values', level: 'responses', text: 'it differs' }

  it('halts until the last finding is accepted, also across a restart', () => {
    const peer = new RehearsingPeer()
    const { hash } = peer.release()
    peer.find(LOST, FOOTER)
    peer.acceptOnly(hash, LOST.id)
    const { level, findings, counts } = peer.peer.queries.annexOf('peer-a').rehearsals![OBJECT]!
    assert.deepEqual([level, findings, counts!.data, counts!.values], ['responses', [FOOTER.text], 0, 1])
    peer.restart()
    peer.answerAll('clean', 'start')
    assert.deepEqual([peer.pending, peer.shown.failed.length], [[], 1])
    peer.acceptOnly(hash, FOOTER.id)
    peer.read()
    assert.deepEqual([peer.pending, peer.shown.failed], [['warm'], []])
  })

  it('Q20: makes a peer finish a rehearsal that has ended early, and halt for what else it finds', () => {
    for (const found of [[], [FOOTER], [LOST, FOOTER]]) {
      const peer = new RehearsingPeer()
      const { hash } = peer.release()
      peer.report([FOOTER], { isPartial: true })
      assert.deepEqual(peer.pending, [])
      peer.acceptOnly(hash, FOOTER.id)
      peer.read()
      assert.deepEqual(peer.asked[0]?.request, { step: 'run', scope: 'all', mustFinish: true })
      peer.find(...found)
      assert.deepEqual(peer.pending, found.includes(LOST) ? [] : ['warm'])
    }
  })

  it('leaves a later peer to rehearse in full, and to halt only for another finding', () => {
    for (const found of [[LOST], [LOST, FOOTER]]) {
      const peer = new RehearsingPeer()
      peer.acceptOnly(peer.inject(FREELY).hash, LOST.id)
      peer.read()
      assert.deepEqual(peer.pending, ['all'])
      peer.find(...found)
      assert.deepEqual(peer.pending, found.length === 1 ? ['warm'] : [])
    }
  })

  it('applies to one version, and adds to the acceptance of all responses', () => {
    const peer = new RehearsingPeer()
    const entry = peer.release()
    peer.find(LOST, FOOTER)
    peer.accept(entry, 'responses')
    peer.acceptOnly(peer.world.entries[0]!.hash, LOST.id)
    assert.deepEqual(peer.pending, [])
    peer.acceptOnly(entry.hash, LOST.id)
    assert.deepEqual(peer.pending, ['read'])
  })

  it('halts for the findings that do not fit into the annex, and publishes them as others are accepted', () => {
    const peer = new RehearsingPeer()
    const { hash } = peer.release()
    peer.find(LOST, ...Array.from({ length: 99 }, (_, at) => ({ ...FOOTER, id: `${FOOTER.id}page${at}` })))
    const listOpen = () =>
      annexSchema.shape.findings
        .parse(peer.peer.queries.annexOf('peer-a').findings)!
        .filter(({ accepted }) => !accepted)
    assert.deepEqual([listOpen()[0]!.text, listOpen().length < 100], [LOST.text, true])
    for (let left = 100; left > 0; left -= 2) {
      assert.deepEqual(
        [peer.pending, peer.peer.queries.annexOf('peer-a').rehearsals![OBJECT]!.totals!.open],
        [[], left]
      )
      peer.acceptOnly(hash, listOpen()[0]!.id, listOpen()[1]!.id)
    }
    assert.deepEqual(peer.pending, ['read'])
  })
})

describe('L55: a peer that could not rehearse a release', () => {
  const ROWS: HaltingFinding = { id: 'A:lost:table:notes', rank: 'data', level: 'data', text: 'rows went missing' }
  const AT_LIMIT: HaltingFinding = { id: 'A:not-compared:time', rank: 'unknown', level: 'data', text: 'too slow' }

  const CHANGED = { ok: true, reason: '', isDataChanged: true } as const

  function migrate(peer: RehearsingPeer): void {
    peer.answerAll('warm', 'drain')
    peer.answer('transform', CHANGED)
  }

  function beginComparison(): { peer: RehearsingPeer; entry: Entry } {
    const peer = new RehearsingPeer()
    const entry = peer.release()
    peer.report([], { comparison: 'due' })
    migrate(peer)
    assert.deepEqual(peer.pending, ['compare'])
    return { peer, entry }
  }

  it('starts it after a clean comparison, or at once if the migration has changed nothing', () => {
    const { peer } = beginComparison()
    peer.find()
    assert.deepEqual(peer.pending, ['prove'])
    const other = new RehearsingPeer()
    other.release()
    other.report([], { comparison: 'due' })
    other.answerAll('warm', 'drain', 'transform')
    assert.deepEqual(other.pending, ['prove'])
  })

  it('does not compare a release that it has rehearsed, or that is not to be rehearsed', () => {
    for (const wish of [WISH, null]) {
      const peer = new RehearsingPeer()
      peer.release(FREELY, wish)
      if (wish !== null) peer.finish()
      migrate(peer)
      assert.deepEqual(peer.pending, ['prove'])
    }
  })

  for (const finding of [ROWS, AT_LIMIT])
    it(`serves the old version after ${finding.id}, and does not compare again once that is accepted`, () => {
      const { peer, entry } = beginComparison()
      peer.find(finding)
      assert.equal(peer.shown.phase, 'returning')
      peer.restart()
      peer.answerAll('clean', 'start', 'clean')
      assert.deepEqual([peer.pending, peer.shown.version, peer.shown.serving], [[], 1, true])
      assert.equal(peer.peer.queries.annexOf('peer-a').findings?.[0]?.id, finding.id)
      peer.acceptOnly(entry.hash, finding.id)
      peer.read()
      migrate(peer)
      assert.deepEqual(peer.pending, ['prove'])
    })

  it('still says after the comparison that a shared database was not rehearsed', () => {
    const peer = new RehearsingPeer()
    peer.release()
    peer.report([], { comparison: 'due', hasDatabase: true, skipped: ['the database'] })
    migrate(peer)
    peer.report([], { skipped: ['responses'] })
    assert.deepEqual(peer.peer.queries.annexOf('peer-a').rehearsals![OBJECT]!.skipped, ['the database', 'responses'])
  })

  it('compares again after a retry', () => {
    const { peer, entry } = beginComparison()
    peer.find(ROWS)
    peer.answerAll('abandon', 'start', 'clean')
    peer.state({ what: 'retry', target: entry.hash, peer: null })
    peer.read()
    peer.report([], { comparison: 'due' })
    migrate(peer)
    assert.deepEqual(peer.pending, ['compare'])
  })

  it('compares again after a crash, also one that follows a clean comparison', () => {
    for (const hasEnded of [false, true]) {
      const { peer } = beginComparison()
      if (hasEnded) peer.find()
      peer.asked.length = 0
      peer.restart()
      peer.answer('abandon')
      peer.answer('transform', CHANGED)
      assert.deepEqual(peer.pending, ['compare'])
    }
  })

  it('ends the comparison for "hasten" and for "abort", and ignores its late result', () => {
    for (const [what, next] of [
      ['hasten', ['prove']],
      ['abort', ['abandon']]
    ] as const) {
      const { peer, entry } = beginComparison()
      peer.state({ what, target: entry.hash })
      peer.find(ROWS)
      assert.deepEqual([peer.pending.slice(0, 2), peer.shown.failed], [['cancel', ...next], []])
    }
  })
})
