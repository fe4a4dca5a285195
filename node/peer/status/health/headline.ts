/** The state of the fleet in one sentence: the worst concern, or the progress of the newest upgrade. */

import { formatCount } from '../../../../src/format.ts'
import { formatRemedy } from '../../../../src/remedy.ts'
import { formatTime } from '../../../../src/schedule/duration.ts'
import { isPlacedElsewhere } from '../../../../src/wait-kinds.ts'
import { describeAbsences } from '../report/absent-hosts.ts'
import { byUrgency } from '../report/service-summary.ts'
import type { Forecast, Headline, Status } from '../report/status.ts'
import type { ObjectTally } from '../rollout/rollout-timeline.ts'
import { isRemoved } from '../rollout/upgrade-end.ts'
import {
  describeDrainedGroup,
  describeUnreadyGroup,
  describeUnservedClients,
  findUnreadyGroups
} from './unready-groups.ts'

/** Returns the forecast if it needs the operator for something that is not among the problems, such as a later approval. */
export const findUnlisted = ({ forecast }: Status): Forecast | undefined =>
  forecast?.state === 'needs-operator' && forecast.keys.length === 0 ? forecast : undefined

export function headlineOf(status: Status): Headline {
  const worst = status.concerns[0]
  const unlisted = findUnlisted(status)
  if (worst !== undefined) {
    const { text, cause } = worst.heading
    return { state: worst.grade, text, cause, fix: worst.fix, remedy: worst.remedy, leftMs: null }
  }
  if (unlisted === undefined) return describeProgress(status)
  const { text, cause, remedy } = unlisted
  return { state: 'asks', text, cause, fix: formatRemedy(remedy), remedy, leftMs: null }
}

/** States a forecast in one line, without its cause and its remedy. The cause may be a restart or a patch, long after the roll-out. */
export function formatForecast({ state, text, until }: Forecast): string {
  if (state !== 'needs-operator')
    return `${text}${state === 'waiting' && until !== null ? ` until ${formatTime(Date.parse(until))}` : ''}`
  return `an operator is needed: ${text}`
}

/** Says whether an operator is needed. It says "nothing needs you" only if every peer has reported on itself, and no service is down. */
export function verdictOf(status: Status): string {
  const count = status.concerns.length + (findUnlisted(status) === undefined ? 0 : 1)
  const [unready] = findUnreadyGroups(status)
  const outage = unready && describeUnreadyGroup(status, unready.object, unready.group)
  const needs = count === 1 ? '1 thing needs you' : `${count} things need you`
  if (count > 0) return outage === undefined ? needs : `${needs}, and ${outage}`
  const calm = status.unobserved.length === 0 ? 'nothing needs you' : 'no problem is known'
  return outage ?? describeDrainedGroup(status) ?? describeUnservedClients(status) ?? calm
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

/** The tally counts only the hosts of a service, which must not pass for the whole fleet. */
function describeCompletion(status: Status, name: string, { object, peers }: ObjectTally): string {
  const leavesOut = status.peers.some(({ objects }) => isPlacedElsewhere(objects[object] ?? { version: 0 }))
  if (leavesOut) return `${name} runs on ${peers === 1 ? 'its one host' : `all of its ${formatCount(peers, 'host')}`}`
  return peers === 1 ? `the one peer runs ${name}` : `all ${formatCount(peers, 'peer')} run ${name}`
}

/** Describes the progress of the newest upgrade and counts the absent hosts, whatever problems the fleet has. */
export function describeProgress(status: Status): Headline {
  const progress = describeNewest(status)
  return { ...progress, text: [progress.text, ...describeAbsences(status)].join('; ') }
}

function describeNewest(status: Status): Headline {
  const calm = { cause: null, fix: null, remedy: [], leftMs: null }
  const { tally, forecast } = status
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
    const unhosted = status.peers.some(({ misplaced }) => misplaced !== undefined)
      ? 'no service runs on a host on which it belongs'
      : 'no known peer hosts any of the services in the upgrades'
    const idle = status.log.every(isRemoved) ? 'all services have been removed' : unhosted
    const text = status.log.length === 0 ? 'no upgrade yet' : idle
    return { ...calm, state: 'done', text }
  }
  const name = tally.objects.length > 1 ? `${behind.className} ${newest.version}` : `version ${newest.version}`
  if (forecast?.state === 'moving' || forecast?.state === 'waiting') {
    const { state, cause } = forecast
    const text = newest.run < behind.peers ? describeShare(name, behind) : forecast.text
    return { ...calm, state, text, cause, leftMs: state === 'moving' ? behind.leftMs : null }
  }
  if (newest.run < behind.peers)
    return {
      ...calm,
      state: forecast?.state === 'done' && newest.unreachable ? 'done' : 'waiting',
      text: describeShare(name, behind)
    }
  return { ...calm, state: 'done', text: describeCompletion(status, name, behind) }
}
