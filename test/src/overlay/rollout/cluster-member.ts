/** One real member of a cluster of three servers. The test plays its host and the other two members, which grant every permit. */
import assert from 'node:assert/strict'
import type { Annex } from '../../../../src/overlay/protocol/annex.ts'
import type { HostCommandName, MinReady } from '../../../../src/overlay/protocol/events.ts'
import type { ObjectRecord } from '../../../../src/overlay/protocol/version-vector.ts'
import type { ServerConstraint } from '../../../../src/schedule/markers.ts'
import type { Constraint, Schedule } from '../../../../src/schedule/schedule.ts'
import { finishTarget } from '../../../../src/statements/statement.ts'
import type { Entry } from '../../../../src/upgrade/manifest.ts'
import { LonePeer, OBJECT } from '../lone-peer.ts'

export const B = 'peer-b'
export const C = 'peer-c'
const GROUP = 'cluster'

type Recipe = Omit<ServerConstraint, 'kind'> & { afterAbort?: true }
/**
 * `head` is the newest version that the member knows. It defaults to the newest one that exists. With `holds` the member holds a
 * permit of the first roster, and with `denies` it gives no grant.
 */
type MemberReport = Partial<ObjectRecord> &
  Pick<
    Annex,
    'finish' | 'rolledBack' | 'joinedAfter' | 'stayedReady' | 'turn' | 'restarts' | 'conditions' | 'unreadiness'
  > & {
    head?: number
    holds?: true
    denies?: true
  }

/** What a member says whose server is merely unready. */
export const LAPSED = {
  serving: false,
  conditions: { [OBJECT]: 'unready' },
  unreadiness: { [OBJECT]: 'lapsed' }
} satisfies MemberReport

export const because = (kind: string): MemberReport => ({ phase: 'waiting', why: { kind, peers: [] } })

export class ClusterMember extends LonePeer {
  readonly #others = new Map<string, MemberReport>([B, C].map((peer) => [peer, { version: 1 }]))
  #counter = 0
  #roster = 1
  /** The minimum ready time that the host reports with each probe. */
  minReady: MinReady | undefined
  /** The run of the unit that the host reports with each probe. */
  unitRun: string | undefined

  /** Version 1 is installed and ready on all members. */
  constructor({ afterAbort, ...recipe }: Recipe = {}, unit?: string, kind: 'server' | 'class' = 'server') {
    super({ group: GROUP, isLean: false, annex: { obeys: ['remove'] } })
    this.past = false
    this.state({ what: 'roster', group: GROUP, number: 1, members: ['peer-a', B, C] })
    const uses: Constraint[] = afterAbort === true ? [{ kind: 'recipe', uses: ['afterAbort'] }] : []
    if (unit !== undefined) uses.push({ kind: 'unit', name: unit })
    const own: Constraint = kind === 'server' ? { kind, ...recipe } : { kind: 'rolling', by: 'group', unavailable: 1 }
    this.inject({ when: { kind: 'immediately' }, constraints: [own, ...uses] })
    this.answerAll('warm', 'transform', 'prove', 'serve', 'clean')
    this.connect()
    if (kind === 'server') this.probe(true)
  }

  get shown(): ObjectRecord {
    return this.peer.queries.versionVector[OBJECT]!
  }
  get pending(): HostCommandName[] {
    return this.commands.map(({ command }) => command)
  }
  get holdsPermit(): boolean {
    return this.peer.queries.permit.holding
  }

  /** Injects the next version. With `downgradeTo` it is a rollback. */
  release({ afterAbort, ...recipe }: Recipe = {}, replaces?: Entry[], downgradeTo?: number): Entry {
    const constraints: Constraint[] = [
      { kind: 'rolling', by: 'group', unavailable: 1 },
      { kind: 'server', ...recipe }
    ]
    if (afterAbort === true) constraints.push({ kind: 'recipe', uses: ['afterAbort'] })
    if (downgradeTo !== undefined) constraints.push({ kind: 'downgrade', to: downgradeTo })
    const schedule: Schedule = { when: { kind: 'immediately' }, constraints }
    const entry = this.inject(schedule, replaces)
    this.exchange()
    return entry
  }

  /** Takes a version without hooks up to the start of its server, which is not ready yet. */
  install(): void {
    this.prepare()
    this.answerAll('warm', 'drain', 'transform', 'prove', 'serve', 'clean')
  }

  /** Completes the step that comes before the request for a permit. */
  prepare(): void {
    this.answer('copy')
    this.exchange()
  }

  /** Injects a version without hooks for the stop, and runs it until it is ready. */
  upgrade(recipe: Recipe = {}, replaces?: Entry[]): Entry {
    const entry = this.release(recipe, replaces)
    this.install()
    this.probe(true)
    return entry
  }

  probe(ready: boolean, readyMs = 0): void {
    const times = this.minReady === undefined ? {} : { minReady: this.minReady, readyMs }
    this.step({
      type: 'readiness',
      object: OBJECT,
      version: this.shown.version,
      ready,
      overdue: false,
      reason: '',
      run: this.unitRun,
      ...times
    })
    this.exchange()
  }

  /** The oldest command is this hook, and it responds "no". */
  decline(hook: HostCommandName): void {
    const outcome = { ok: false, declined: true, reason: 'no' }
    this.answer(hook, outcome)
    this.exchange()
  }

  changeRoster(members = ['peer-a', B, C]): void {
    this.state({ what: 'roster', group: GROUP, number: ++this.#roster, members })
    this.exchange()
  }

  orderFinish({ hash }: Entry): void {
    this.state({ what: 'approve', target: finishTarget(hash) })
  }

  /** Replaces what these members say of themselves. */
  others(said: MemberReport, peers = [B, C]): void {
    for (const peer of peers) this.#others.set(peer, said)
    this.exchange()
  }

  /** Restarts the peer, which starts its server. */
  reboot(): void {
    this.restart()
    this.answerAll('clean', 'start')
    this.connect()
  }

  /** A neighbour begins anti-entropy, which a peer awaits after its start (S58). */
  hearDigest(): void {
    const digest = { tips: [this.peer.queries.log.head], statements: [], records: [], room: 0, answer: false }
    this.step({ type: 'message', from: B, message: { kind: 'digest', ...digest } })
  }

  /** The other members send their records, with a grant if this member asks for one. */
  exchange(): void {
    for (const [
      peer,
      {
        head: known,
        finish,
        rolledBack,
        joinedAfter,
        stayedReady,
        turn,
        restarts,
        conditions,
        unreadiness,
        holds,
        denies,
        ...said
      }
    ] of this.#others) {
      const { asking, askedUnder } = this.peer.queries.permit
      const grant = { holder: 'peer-a', attempt: asking, roster: askedUnder, unavailable: 1, own: true }
      const idle = { asking: 0, askedUnder: holds ? 1 : 0, unavailable: 1, holding: holds === true, released: 0 }
      const permit = {
        group: GROUP,
        adopted: this.#roster,
        active: this.#roster,
        ...idle,
        grants: asking === 0 || denies ? [] : [grant]
      }
      const newest = this.world.entries.length
      const head = { version: known ?? newest, hash: this.world.entries[(known ?? newest) - 1]?.hash ?? 'unknown' }
      const version = said.version ?? 1
      const target = version < newest ? newest : 0
      const plain = { entry: '', lowest: version, highest: version, phase: 'idle' as const, reason: '', failed: [] }
      const object = { ...plain, version, target, serving: true, ...said }
      const objects = Object.fromEntries(head.version === 0 ? [] : [[OBJECT, object]])
      const counter = ++this.#counter
      this.hear(peer, { group: GROUP, counter, head, permit, objects }, peer)
      const annex = this.world
        .authorityOf(() => undefined)
        .sealAnnex({
          peer,
          incarnation: 1,
          counter,
          finish,
          rolledBack,
          joinedAfter,
          stayedReady,
          turn,
          restarts,
          conditions,
          unreadiness
        })
      const delta = { kind: 'delta' as const, entries: [], statements: [], records: [], annexes: [annex], more: false }
      this.step({ type: 'message', from: peer, message: delta })
    }
  }

  /** Asserts that the host has nothing to do, and what the member says that it waits for. */
  assertWaits(kind: string, peers?: string[]): void {
    assert.deepEqual([this.pending, this.shown.why?.kind], [[], kind], this.shown.reason)
    if (peers !== undefined) assert.deepEqual(this.shown.why?.peers, peers)
  }

  connect(): void {
    for (const peer of this.#others.keys()) this.step({ type: 'connected', peer })
    this.exchange()
  }
}
