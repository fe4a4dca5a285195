import assert from 'node:assert/strict'
import type { Effect } from '../../../../../src/overlay/protocol/events.ts'
import type { ObjectRecord } from '../../../../../src/overlay/protocol/version-vector.ts'
import type { Condition, Schedule } from '../../../../../src/schedule/schedule.ts'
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

export const LIMIT_MS = 300_000
export const WISH: RehearsalWish = { peers: 'canaries', limitMs: LIMIT_MS, hasForm: false }
export const scheduled = (when: Condition): Schedule => ({ when, constraints: [] })
export const FREELY = scheduled({ kind: 'immediately' })
/** Peers with another label go first, but this peer goes ahead at once, as if a deadline had passed. */
export const LATE = scheduled({
  kind: 'any',
  of: [{ kind: 'domains', by: 'ring', order: [['first']], everyMs: 0, success: 1_000_000 }, { kind: 'immediately' }]
})

/** A peer that serves version 1. The test plays its daemon. */
export class RehearsingPeer extends LonePeer {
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
