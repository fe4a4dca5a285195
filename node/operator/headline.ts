/** The state of the fleet in one sentence: the worst concern, or the progress of the newest upgrade. */

import { formatCount, formatSome } from '../../src/format.ts'
import { remedyOf } from './earlier-releases.ts'
import { isCatchingUp, isGone, isStayingReady, nameOf } from './peer-status.ts'
import type { ObjectTally } from './rollout-timeline.ts'
import { byUrgency } from './service-summary.ts'
import type { Concern, Headline, Status } from './status.ts'
import { unobservedIn } from './unobserved.ts'
import { describeUnreadyGroup, findUnreadyGroups } from './unready-groups.ts'

/** The phases in which an object is actively upgrading rather than waiting. */
const MOVING = new Set(['fetching', 'warming', 'draining', 'transforming', 'proving', 'activating', 'returning'])

export function headlineOf(status: Omit<Status, 'concerns' | 'headline'>, [worst]: readonly Concern[]): Headline {
  if (worst !== undefined) {
    const { text, cause } = worst.heading ?? worst
    return { state: worst.grade, text, cause, fix: worst.fix, remedy: remedyOf(worst), leftMs: null }
  }
  return describeProgress(status)
}

/** Says whether an operator is needed. It says "nothing needs you" only if every peer has reported on itself, and no service is down. */
export function verdictOf(status: Status): string {
  const count = status.concerns?.length ?? 0
  const [unready] = findUnreadyGroups(status)
  const outage = unready && describeUnreadyGroup(status, unready.object, unready.group)
  const needs = count === 1 ? '1 thing needs you' : `${count} things need you`
  if (count > 0) return outage === undefined ? needs : `${needs}, and ${outage}`
  if (outage !== undefined) return outage
  return unobservedIn(status).length === 0 ? 'nothing needs you' : 'no problem is known'
}

/** A count of zero alone would read like an outage, so the text then says which version the peers still run. */
function describeShare(name: string, { peers, versions: [newest, ...older] }: ObjectTally): string {
  if (newest!.run > 0 || newest!.unreachable)
    return `${newest!.run.toLocaleString('en')} of ${formatCount(peers, 'peer')} run ${name}`
  const running = older
    .filter(({ run }) => run > 0)
    .map(({ run, version }) => `${formatCount(run, 'peer still runs', 'peers still run')} version ${version}`)
  return [`${name} is not installed yet`, ...running].join('; ')
}

/** Describes the progress of the newest upgrade, whatever problems the fleet has. */
export function describeProgress(status: Omit<Status, 'concerns' | 'headline'>): Headline {
  const calm = { cause: null, fix: null, remedy: [], leftMs: null }
  const { tally, peers } = status
  // Skip classes that no peer hosts yet, and versions that a peer claims but that were never signed.
  const signed = new Set(status.log.map(({ version }) => version))
  const aborted = new Set(status.log.filter((one) => one.aborted).map(({ version }) => version))
  const hosted = tally.objects
    .filter((one) => one.peers > 0)
    .map((one) => ({
      ...one,
      versions: one.versions.filter(({ version, run }) => signed.has(version) && (run > 0 || !aborted.has(version)))
    }))
  const [behind] = byUrgency(hosted)
  const newest = behind?.versions[0]
  if (behind === undefined || newest === undefined) {
    const text = status.log.length === 0 ? 'no upgrade yet' : 'no known peer hosts any of the services in the upgrades'
    return { ...calm, state: 'done', text }
  }
  const name = tally.objects.length > 1 ? `${behind.className} ${newest.version}` : `version ${newest.version}`
  const unready = peers.filter((peer) => !isGone(peer) && Object.values(peer.objects).some(isCatchingUp))
  if (newest.run >= behind.peers && unready.length > 0) {
    const cause = Object.values(unready[0]!.objects).find(isCatchingUp)!.reason
    const names = formatSome(unready.map(nameOf))
    return {
      ...calm,
      state: 'moving',
      text: `${name} is installed everywhere, but is not ready yet on ${names}`,
      cause
    }
  }
  const text = describeShare(name, behind)
  const staying = peers.find((peer) => !isGone(peer) && Object.values(peer.objects).some(isStayingReady))
  if (staying !== undefined) {
    const { reason } = Object.values(staying.objects).find(isStayingReady)!
    return { ...calm, state: 'moving', text, cause: `${nameOf(staying)} ${reason}`, leftMs: behind.leftMs }
  }
  if (newest.run >= behind.peers)
    return {
      ...calm,
      state: 'done',
      text: behind.peers === 1 ? `the one peer runs ${name}` : `all ${formatCount(behind.peers, 'peer')} run ${name}`
    }
  const records = peers.filter((peer) => !isGone(peer)).flatMap(({ objects }) => objects[behind.object] ?? [])
  if (records.some((record) => MOVING.has(record.phase) || isCatchingUp(record)))
    return { ...calm, state: 'moving', text, leftMs: behind.leftMs }
  const waiting = records.find(({ phase, reason }) => phase === 'waiting' && reason !== '')
  return { ...calm, state: 'waiting', text, cause: waiting?.reason ?? null }
}
