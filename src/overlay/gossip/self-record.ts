/**
 * Maintains this peer's own record (SPEC O3, O5). Changes are collected, and are signed only when the record is sent.
 *
 * If another process signs records with this peer's key, the peer refutes them with a higher incarnation, as in SWIM. It also
 * notifies its driver (`contested`), which asks that process for a proof of life. If both processes are running,
 * `duplicate-election.ts` decides which of them stays.
 */

import { Refusal } from '../../errors.ts'
import { NOT_UPGRADED } from '../../schedule/verdict.ts'
import { propertiesOf } from '../../wait-kinds.ts'
import { type AnnexFields, isNews, NO_FIELDS } from '../protocol/annex.ts'
import { BEGUN } from '../protocol/lifecycle.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import type { PeerRecord, PermitRecord, SignedRecord } from '../protocol/record.ts'
import { isSameJson } from '../protocol/same-json.ts'
import { callsGotWorse } from '../protocol/version-status.ts'
import { boundVersionVector, type ObjectRecord, type VersionVector } from '../protocol/version-vector.ts'
import type { View } from './view.ts'

export const SNAPSHOT_FORMAT = 1
/** If the clock is changed by fewer seconds than this, the times in the record are not adjusted. */
const MIN_CLOCK_STEP_S = 60

/** The initial and the maximum back-off between two refutations. */
const MIN_REFUTE_MS = 1_000
const MAX_REFUTE_MS = 5 * 60_000

/** The parts of a record that can change while the peer runs. */
export type RecordContent = Pick<PeerRecord, 'head' | 'labels'> & {
  addresses: readonly string[]
  /** These fields are sent separately, as the annex (SPEC O29). */
  annex: AnnexFields
  objects: Record<string, ObjectRecord>
  permit: PermitRecord | null
  left: boolean
  /** The number of `leave` commands that earlier runs carried out. */
  obeyed: number
}

export class SelfRecord {
  readonly #context: PeerContext
  readonly #view: View
  #ticket: string | undefined
  /** This is 0 until the first `boot`, and no record is signed before then. */
  #incarnation: number
  #counter = 0
  /** The content of the last record of this incarnation, and the content of the next record if anything has changed. */
  #signed: RecordContent | undefined
  #pending: RecordContent | undefined
  /** The content of the last annex of this incarnation. */
  #signedAnnex = NO_FIELDS
  /** The highest incarnation that another process has signed with this key, or 0 once it has been refuted. */
  #foreignIncarnation = 0
  /** The earliest time of the next refutation, and the current back-off. */
  #refutesAt = 0
  #backoffMs = 0
  /** The version vector at the last `update`. */
  #versionVector: VersionVector = {}
  /** The offset of the wall clock from `now` at the last `update`, in seconds. */
  #aheadS = 0

  /**
   * @param stored the value that an earlier run stored under the key `peer`
   * @throws Refusal DamagedStore if the snapshot has an unknown format
   */
  constructor(context: PeerContext, view: View, stored: unknown) {
    this.#context = context
    this.#view = view
    this.#ticket = context.init.ticket
    const meta = (stored ?? { format: SNAPSHOT_FORMAT, incarnation: 0 }) as { format: number; incarnation: number }
    if (meta.format !== SNAPSHOT_FORMAT) {
      throw new Refusal(
        'DamagedStore',
        `the snapshot has format ${meta.format}, but this release reads format ${SNAPSHOT_FORMAT}`,
        { fix: 'use the release that wrote it, or a newer one' }
      )
    }
    this.#incarnation = meta.incarnation
  }

  get incarnation(): number {
    return this.#incarnation
  }

  /** This peer's version vector, including changes that have not been signed yet. */
  get versionVector(): VersionVector {
    return this.#versionVector
  }

  /** Starts an incarnation that exceeds both the current one and `incarnation`, so that its records supersede all earlier records. */
  startIncarnation(incarnation: number): void {
    this.#incarnation = Math.max(this.#incarnation, incarnation) + 1
    this.#signed = undefined
    this.#signedAnnex = NO_FIELDS
    this.#context.report('identity')
    const { before: notedAfter } = this.#view.named
    this.#context.outbox.persist('peer', { format: SNAPSHOT_FORMAT, incarnation: this.#incarnation, notedAfter })
  }

  /**
   * Handles a record that is signed with this peer's key, but not by this process. The record comes from a run whose disk was
   * lost, or from another live process. A live process refutes this process's records in turn, so both back off exponentially
   * instead of raising their incarnations forever.
   */
  onForeignRecord(incarnation: number, now: number): void {
    this.#foreignIncarnation = Math.max(this.#foreignIncarnation, incarnation)
    this.#context.report('foreignRecord')
    if (now - this.#refutesAt > 2 * this.#backoffMs) this.#backoffMs = 0
  }

  /** Refutes foreign records if the back-off has passed. Returns the time of the next refutation. */
  tick(now: number): number {
    if (this.#foreignIncarnation > 0 && this.#refutesAt <= now) {
      this.startIncarnation(this.#foreignIncarnation)
      this.#foreignIncarnation = 0
      this.#backoffMs = Math.min(MAX_REFUTE_MS, Math.max(MIN_REFUTE_MS, 2 * this.#backoffMs))
      this.#refutesAt = now + this.#backoffMs
    }
    return this.#foreignIncarnation === 0 ? Number.POSITIVE_INFINITY : this.#refutesAt
  }

  /** Allows the next refutation at once, because the state of the conflict with the other process has changed. */
  resetBackoff(): void {
    this.#refutesAt = 0
    this.#backoffMs = 0
    this.#context.report('foreignRecord')
  }

  /** Sets the ticket that the next record will contain. */
  setTicket(ticket: string): void {
    this.#ticket = ticket
    this.#signed = undefined
    this.#context.report('identity')
  }

  /** Whether the content has changed since the last record. */
  get hasChanged(): boolean {
    return this.#pending !== undefined
  }

  /** Sets the content of the next record. Returns which peers need it soon, or undefined if it equals the last record. */
  update(content: RecordContent, now: number): RecordChange | undefined {
    if (this.#incarnation === 0) return undefined
    const time = Math.floor(this.#context.timeAt(now) / 1000)
    const aheadS = time - Math.floor(this.#context.startTimeAt(now) / 1000)
    const movedS = Math.abs(aheadS - this.#aheadS) < MIN_CLOCK_STEP_S ? 0 : aheadS - this.#aheadS
    this.#aheadS += movedS
    const objects = withSince(content.objects, this.#versionVector, time, movedS)
    this.#versionVector = objects
    // The caller created `content` for this call, so it can be modified in place.
    const next: RecordContent = content
    next.objects = objects
    const change = this.#signed === undefined ? { forGroup: true, forAll: false } : changeBetween(this.#signed, next)
    this.#pending = change === undefined ? undefined : next
    return change
  }

  /** The current signed record, or undefined before the first record. */
  get bytes(): Uint8Array | undefined {
    this.seal()
    return this.#view.signed(this.#context.self)?.bytes
  }

  /** Signs pending changes and stores the record in the view. Returns the record, or undefined if nothing has changed. */
  seal(): SignedRecord | undefined {
    const content = this.#pending
    if (content === undefined) return undefined
    this.#pending = undefined
    this.#signed = content
    this.#counter += 1
    const { head, labels, addresses, objects, permit, left, obeyed } = content
    const record: PeerRecord = {
      format: 1,
      peer: this.#context.self,
      incarnation: this.#incarnation,
      counter: this.#counter,
      head,
      group: this.#context.group,
      labels,
      // The list is not copied, so that all records of this peer share it.
      addresses: addresses.length > 8 ? addresses.slice(0, 8) : (addresses as string[]),
      objects: boundVersionVector(objects),
      permit,
      ...(left ? { left } : {}),
      ...(obeyed > 0 ? { obeyed } : {}),
      ...(this.#ticket === undefined ? {} : { ticket: this.#ticket })
    }
    const { authority } = this.#context
    const signed = authority.openRecord(authority.sealRecord(record))
    this.#view.put(signed, this.#context.time)
    if (content.annex !== this.#signedAnnex) this.#sealAnnex(content.annex)
    return signed
  }

  /** Signs an annex without a record (SPEC D40). The next record is sent with the peer's regular annex, which supersedes this annex. */
  sealAnnexAlone(fields: AnnexFields): Uint8Array | undefined {
    if (this.#signed === undefined) return undefined
    this.#counter += 1
    this.#signed = { ...this.#signed, annex: fields }
    this.#sealAnnex(fields)
    return this.#view.annexes.get(this.#context.self)?.bytes
  }

  /** An annex has the incarnation and the counter of the record that it comes with. */
  #sealAnnex(fields: AnnexFields): void {
    this.#signedAnnex = fields
    const peer = this.#context.self
    const bytes = this.#context.authority.sealAnnex({
      peer,
      incarnation: this.#incarnation,
      counter: this.#counter,
      ...fields
    })
    this.#view.putAnnex(this.#context.authority.openAnnex(bytes))
  }
}

/** These match the parts of a reason that change often. The first group matches timestamps, which are kept. */
const FIGURES = /(\d{4}-\d\d-\d\dT[\d:]+Z)|\d+/g
const FIGURES_AND_PEERS = new RegExp(`${FIGURES.source}|…\\w+( ${NOT_UPGRADED}.*$)?`, 'g')

/** Says which peers need a changed record soon. The other peers receive it through anti-entropy. */
export interface RecordChange {
  /** The peer's group acts on permit changes, and on a member that starts or stops serving. */
  forGroup: boolean
  /** Failures and addresses concern every peer. */
  forAll: boolean
  /**
   * The neighbours have to learn of the change at once. Either the peer's turn or its `may-be-off` has changed, and its host may be about
   * to go down as planned, or a run of `migrateOnce` has advanced, which must be known even if this peer is lost. New labels are urgent too,
   * because the operator's next command may rely on them.
   */
  isUrgent?: true
  /** Only the traffic figures have changed, and no schedule is waiting for them. */
  isMinor?: true
}

function changeBetween(last: RecordContent, next: RecordContent): RecordChange | undefined {
  let hasChanged = last.head.hash !== next.head.hash
  let forGroup =
    last.left !== next.left ||
    !isSameJson(last.permit, next.permit) ||
    !isSameJson(last.annex.releasedAttempts, next.annex.releasedAttempts)
  let forAll = !isSameJson(last.addresses, next.addresses) || isNews(last.annex, next.annex)
  for (const name in next.objects) {
    const now = next.objects[name]!
    const before = last.objects[name]
    if (now === before) continue
    if (before?.serving !== now.serving) forGroup = true
    const isHealthChanged = before?.crashes !== now.crashes || callsGotWorse(before?.calls) !== callsGotWorse(now.calls)
    if (!isSameJson(before?.failed, now.failed) || isHealthChanged || isDown(before) !== isDown(now)) forAll = true
    hasChanged ||= before === undefined || !isEquivalent(before, now)
  }
  for (const name in last.objects) if (next.objects[name] === undefined) forGroup = forAll = true
  if (last.labels !== next.labels) return { forGroup, forAll: true, isUrgent: true }
  const mayGoDown = last.annex.turn?.stage !== next.annex.turn?.stage || last.annex.mayBeOffMs !== next.annex.mayBeOffMs
  const isUrgent = mayGoDown || !isSameJson(last.annex.runs, next.annex.runs)
  if (isUrgent) return { forGroup, forAll, isUrgent: true }
  if (hasChanged || forGroup || forAll) return { forGroup, forAll }
  return last.annex === next.annex ? undefined : { forGroup, forAll, isMinor: true }
}

/** Whether an object is not serving for a reason other than an upgrade. */
const isDown = (one: ObjectRecord | undefined): boolean =>
  one !== undefined && one.version > 0 && !one.serving && !BEGUN.has(one.phase) && one.why?.kind !== 'ready'

/**
 * Compares two states, ignoring the numbers in reasons and the changing peers that some reasons name. Otherwise every
 * downloaded piece would cause a new record. Timestamps are compared, because they are stable during a wait and other peers
 * show them to operators.
 */
function isEquivalent(a: ObjectRecord, b: ObjectRecord): boolean {
  const isOfMany = propertiesOf(a.why).namesSomePeers === true
  const figures = isOfMany ? FIGURES_AND_PEERS : FIGURES
  const plain = (reason: string) => reason.replace(figures, (_, moment?: string) => moment ?? '#')
  return (
    isSameState(a, b) &&
    a.why?.kind === b.why?.kind &&
    a.why?.statement === b.why?.statement &&
    (isOfMany || isSameJson(a.why?.peers, b.why?.peers)) &&
    (a.reason === b.reason || plain(a.reason) === plain(b.reason))
  )
}

function isSameReason(a: ObjectRecord['why'], b: ObjectRecord['why']): boolean {
  if (a === undefined || b === undefined) return a === b
  if (a.kind !== b.kind || a.statement !== b.statement || a.peers.length !== b.peers.length) return false
  for (let at = 0; at < a.peers.length; at++) if (a.peers[at] !== b.peers[at]) return false
  return true
}

const isSameState = (a: ObjectRecord, b: ObjectRecord): boolean =>
  a.version === b.version &&
  a.entry === b.entry &&
  a.lowest === b.lowest &&
  a.highest === b.highest &&
  a.phase === b.phase &&
  a.target === b.target &&
  isSameJson(a.calls, b.calls)

const isSameStage = (a: ObjectRecord, b: ObjectRecord): boolean =>
  a.phase === b.phase && a.target === b.target && a.serving === b.serving && a.why?.kind === b.why?.kind

/** Whether two states are equal in everything except `since`. */
const isSameObject = (a: ObjectRecord, b: ObjectRecord): boolean =>
  isSameState(a, b) &&
  a.serving === b.serving &&
  a.reason === b.reason &&
  a.crashes === b.crashes &&
  isSameReason(a.why, b.why) &&
  isSameJson(a.failed, b.failed)

/**
 * Sets `since`, the time at which each object entered its phase or started to wait for its current reason. Unchanged
 * objects are reused from `before`, which saves memory when many simulated peers hold different versions of a record.
 * @param objects is modified in place
 * @param time the current time in Unix seconds
 * @param movedS the seconds by which the clock was set since `before`
 */
function withSince(
  objects: Record<string, ObjectRecord>,
  before: VersionVector,
  time: number,
  movedS: number
): VersionVector {
  const names = Object.keys(objects)
  let isSame = names.length === Object.keys(before).length
  for (const name of names) {
    const object = objects[name]!
    const last = before[name]
    const isStill = last?.since !== undefined && isSameStage(last, object)
    object.since = isStill ? last.since! + movedS : time
    if (isStill && movedS === 0 && isSameObject(last, object)) objects[name] = last
    else isSame = false
  }
  return isSame ? before : objects
}
