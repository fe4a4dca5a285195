/**
 * Plays the rehearsals of a declared database, and judges law 16: a run begins only after a clean rehearsal on the schema that the
 * earlier runs have left, or after an operator's acceptance. The law reads what the daemons have done, and no record of a peer.
 */
import type { Machine } from '../../../../sim/machine/machine.ts'
import type { Effect, Event } from '../../../../src/overlay/protocol/events.ts'
import { type HaltingFinding, unrehearsedDatabaseId } from '../../../../src/upgrade/peer-rehearsal.ts'
import { OBJECT, type ObservedRehearsal, type ShippedRelease } from './chronicle.ts'
import type { Observations } from './observations.ts'

/** A finding reaches all neighbours within this time. */
const SPREADING_MS = 10_000

const LOST: HaltingFinding = {
  id: `${OBJECT}:lost:table:orders`,
  rank: 'data',
  level: 'data',
  text: 'rows went missing'
}
export const UNREHEARSED: HaltingFinding = {
  id: unrehearsedDatabaseId(OBJECT),
  rank: 'unknown',
  level: 'data',
  text: 'the database could not be copied'
}

const hasEnded = ({ endedMs }: ObservedRehearsal): boolean => endedMs !== undefined

const isOpen = ({ accepted }: ShippedRelease, { ids }: ObservedRehearsal): boolean =>
  ids.some((id) => !accepted.has(id))

function listFindings(
  { chronicle, troubles }: Observations,
  machine: Machine,
  release: ShippedRelease
): HaltingFinding[] {
  if (troubles.strike('no-copy', machine, release)) return [UNREHEARSED]
  return chronicle.faultOf(release.version) === 'destructive' ? [LOST] : []
}

/** Returns what the rehearsal will find. @param number that of the core's request */
export function beginRehearsal(
  seen: Observations,
  machine: Machine,
  release: ShippedRelease,
  number: number
): HaltingFinding[] {
  const { chronicle, journal } = seen
  const { schema } = chronicle
  if (release.rehearsals.some((one) => one.schema !== schema))
    journal.meet('law 16: a release is rehearsed again on another schema')
  const findings = listFindings(seen, machine, release)
  const { index: node, process } = machine
  const retries = chronicle.countRetries(release, machine)
  release.rehearsals.push({ node, process, number, schema, retries, ids: findings.map(({ id }) => id) })
  return findings
}

/** Records the rehearsals that a step has ended or cancelled. */
export function watchRehearsals(
  { chronicle, now }: Observations,
  { index, process }: Machine,
  event: Event,
  effects: readonly Effect[]
): void {
  const find = (number: number): ObservedRehearsal | undefined =>
    chronicle.releases
      .flatMap(({ rehearsals }) => rehearsals)
      .find((one) => one.node === index && one.process === process && one.number === number)
  for (const effect of effects) {
    if (effect.type !== 'rehearsal' || effect.request.step !== 'cancel') continue
    const cancelled = find(effect.number)
    if (cancelled !== undefined) cancelled.isCancelled = true
  }
  if (event.type !== 'rehearsal' || event.result === undefined) return
  const ended = find(event.number)
  if (ended?.isCancelled) return
  if (ended !== undefined) ended.endedMs = now
  const ids = event.lists!.findings.map(({ id }) => id)
  if (ids.length === 0) return
  const release = chronicle.get(event.result.version)!
  if (chronicle.areFindingsAccepted(release, index)) release.acceptedUntilMs.set(index, now)
  release.findings.set(index, ids)
}

/** It is called before the chronicle records the run. */
export function judgeRehearsedRun(
  { chronicle, journal, told }: Observations,
  machine: Machine,
  release: ShippedRelease
): void {
  if (release.hasDatabase !== true) return
  const report = (text: string): void =>
    journal.report('law 16', `${machine.id} begins "migrateOnce" of version ${release.version} ${text}`)
  if (told[machine.index]!.head >= (release.passedBy ?? Number.POSITIVE_INFINITY))
    return report('although the next release has taken its place')
  if (release.accepted.has(UNREHEARSED.id)) return journal.meet('law 16: a run begins after an acceptance')
  const last = release.rehearsals.findLast((one) => one.node === machine.index && hasEnded(one))
  if (last === undefined) return report('without a rehearsal')
  if (last.schema !== chronicle.schema) return report('after a rehearsal on an earlier schema')
  if (isOpen(release, last)) return report('although nobody has accepted its finding')
  if (last.ids.length > 0) journal.meet('law 16: a run begins after an acceptance')
  else journal.meet('law 16: a run begins after a clean rehearsal')
}

/** Whether a peer must know that a release waits for a decision about its rehearsal. */
function awaitsDecision(
  { chronicle, running, told, now }: Observations,
  { index }: Machine,
  release: ShippedRelease
): boolean {
  const last = release.rehearsals.at(-1)
  if (last?.endedMs === undefined || now - last.endedMs < SPREADING_MS) return false
  if (!isOpen(release, last) || chronicle.listRuns(release).length > 0) return false
  if (chronicle.listOrders('retry', release).length > last.retries) return false
  return running.some((host) => host.index === last.node && told[index]!.reaches(host))
}

/** Judges what `deploy` has done to the previous release. @param version that of the new release */
export function judgePassing(seen: Observations, contacted: Machine, previous: ShippedRelease, version: number): void {
  if (!awaitsDecision(seen, contacted, previous)) return
  seen.journal.meet('law 16: a release follows one that waits for a decision about its rehearsal')
  previous.passedBy = version
  if (seen.chronicle.isStanding(previous))
    seen.journal.report(
      'law 16',
      `version ${version} queues behind version ${previous.version}, which its rehearsal has halted`
    )
}
