/** A run of `migrateOnce` waits for the rehearsal of a declared database (SPEC L54). The test plays the daemons. */
import assert from 'node:assert/strict'
import type { Effect } from '../../../../../src/overlay/protocol/events.ts'
import { DIRECTIVE_KINDS } from '../../../../../src/statements/statement.ts'
import { runIdOf } from '../../../../../src/upgrade/application/migrate-once.ts'
import type { Entry } from '../../../../../src/upgrade/manifest.ts'
import { type HaltingFinding, haltedBy, unrehearsedDatabaseId } from '../../../../../src/upgrade/peer-rehearsal.ts'
import { OBJECT } from '../../lone-peer.ts'
import { PeerNetwork } from '../../peer-network.ts'

type Asked = Extract<Effect, { type: 'rehearsal' }> & { peer: string }

const START_ID = 'start'
const SETTLE_MS = 20_000
const LOST: HaltingFinding = { id: 'A:lost:table:orders', rank: 'data', level: 'data', text: 'orders are lost' }
const UNREHEARSED: HaltingFinding = { ...LOST, id: unrehearsedDatabaseId(OBJECT), rank: 'unknown' }

/** The hosts `a` and `b`. Their releases have no files to rehearse. */
class Fleet extends PeerNetwork {
  readonly begun: string[] = []
  /** The rehearsals that have neither ended nor been cancelled. */
  rehearsing: Asked[] = []
  readonly #reads: Asked[] = []

  constructor() {
    super()
    this.onStep = (peer, _, effects) => {
      for (const effect of effects) {
        if (effect.type === 'migrate-once') this.begun.push(effect.run)
        if (effect.type !== 'rehearsal') continue
        if (effect.request.step === 'read') this.#reads.push({ ...effect, peer })
        else if (effect.request.step === 'run') this.rehearsing.push({ ...effect, peer })
        else this.rehearsing = this.rehearsing.filter((one) => one.peer !== peer || one.number !== effect.number)
      }
    }
    const annex = { startId: START_ID, obeys: Object.keys(DIRECTIVE_KINDS), takesAcceptances: true }
    for (const name of ['a', 'b']) this.add(name, { annex, rehearses: true, isLean: false })
    this.join('a', 'b')
    this.settle()
  }

  settle(): void {
    for (let round = 0; round < 4; round++) {
      this.run(SETTLE_MS / 4)
      for (const { peer, object, number } of this.#reads.splice(0))
        this.step(peer, { type: 'rehearsal', object, number })
    }
  }

  release(): Entry {
    const constraints = [
      { kind: 'migrateOnce' as const, peer: 'a', startId: START_ID },
      { kind: 'requires' as const, features: ['database'] }
    ]
    const schedule = { when: { kind: 'immediately' as const }, constraints }
    const entry = this.world.makeEntry({
      lineages: ['A'],
      schedule,
      pieces: 1,
      isRelease: true,
      future: false,
      past: false
    })
    assert.match(this.driver('a').submit('entry', entry.bytes), /accepted/)
    this.settle()
    return entry
  }

  /** Ends the only rehearsal, which has to be for this release. */
  report({ hash, version }: Entry, ...findings: HaltingFinding[]): void {
    assert.deepEqual(
      this.rehearsing.map(({ entry }) => entry),
      [hash]
    )
    const { peer, object, number } = this.rehearsing.pop()!
    const result = { version, scope: 'all' as const, notes: [], skipped: [], ...haltedBy(findings) }
    this.step(peer, { type: 'rehearsal', object, number, result, lists: { findings, notCompared: [] } })
    this.settle()
  }

  end(outcome: 'succeeded' | 'failed'): void {
    this.step('a', { type: 'migrated', run: this.begun.pop()!, outcome, reason: '' })
    this.settle()
  }

  say(what: 'hasten' | 'retry' | 'abort', { hash: target }: Entry): void {
    this.driver('a').state({ what, target, ...(what === 'retry' && { peer: null }) })
    this.settle()
  }

  accept({ hash }: Entry, { id }: HaltingFinding): void {
    assert.match(this.driver('a').submit('acceptance', this.world.makeAcceptance(hash, [id])), /is accepted/)
    this.settle()
  }

  get versions(): number[] {
    return this.peers.map(({ queries }) => queries.versionVector[OBJECT]!.version)
  }
}

describe('the rehearsal of a declared database', () => {
  let fleet: Fleet
  beforeEach(() => {
    fleet = new Fleet()
    const first = fleet.release()
    assert.partialDeepStrictEqual(fleet.rehearsing, [{ peer: 'a', request: { database: 'alone' } }])
    assert.deepEqual(fleet.begun, [])
    fleet.report(first)
    fleet.end('succeeded')
    assert.deepEqual(fleet.versions, [1, 1])
  })

  it('L54: a finding keeps the run from beginning, also after a restart, until it is accepted', () => {
    const entry = fleet.release()
    assert.partialDeepStrictEqual(fleet.rehearsing, [{ peer: 'a', request: { database: 'with files' } }])
    fleet.report(entry, LOST, UNREHEARSED)
    fleet.restart('a')
    fleet.join('a', 'b')
    fleet.accept(entry, UNREHEARSED)
    assert.deepEqual([fleet.begun, fleet.rehearsing, fleet.versions], [[], [], [1, 1]])
    fleet.accept(entry, LOST)
    assert.deepEqual([fleet.begun, fleet.rehearsing], [[runIdOf(entry)], []])
  })

  it('L54: a retry rehearses again, and so does a restart during the rehearsal', () => {
    const entry = fleet.release()
    fleet.report(entry, UNREHEARSED)
    fleet.say('retry', entry)
    assert.equal(fleet.rehearsing.splice(0).length, 1)
    fleet.restart('a')
    fleet.join('a', 'b')
    fleet.settle()
    assert.deepEqual(fleet.begun, [])
    fleet.report(entry)
    assert.deepEqual(fleet.begun, [runIdOf(entry)])
  })

  it('L54: hasten does not skip it, but an acceptance in advance does', () => {
    const entry = fleet.release()
    fleet.say('hasten', entry)
    assert.deepEqual([fleet.begun, fleet.rehearsing.length], [[], 1])
    fleet.accept(entry, UNREHEARSED)
    assert.deepEqual([fleet.begun, fleet.rehearsing], [[runIdOf(entry)], []])
  })

  it('L54: an abort cancels it', () => {
    fleet.say('abort', fleet.release())
    assert.deepEqual([fleet.begun, fleet.rehearsing], [[], []])
  })

  it('L54: it waits for the earlier run, and so sees the schema that this run has left', () => {
    fleet.report(fleet.release())
    const later = fleet.release()
    assert.deepEqual(fleet.rehearsing, [])
    fleet.end('succeeded')
    fleet.report(later)
    assert.deepEqual(fleet.begun, [runIdOf(later)])
  })

  it('L54: a run that is ordered again is rehearsed again, on the host that it names', () => {
    const entry = fleet.release()
    fleet.report(entry)
    fleet.end('failed')
    const order = { what: 'migrate-again' as const, target: entry.hash, peer: 'b', startId: START_ID, overrides: [] }
    assert.match(fleet.driver('a').submit('directive', fleet.world.makeDirective(order)), /accepted/)
    fleet.settle()
    assert.deepEqual([fleet.begun, fleet.rehearsing.map(({ peer }) => peer)], [[], ['b']])
    fleet.report(entry)
    assert.equal(fleet.begun.length, 1)
  })
})
