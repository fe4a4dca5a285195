/** Formats the roll-out sections of `upstart status`: the steps of each schedule, and the traffic per version. */

import { wrappedTable } from '../../base/os/text-layout.ts'
import {
  byUrgency,
  describeDue,
  formatFigures,
  formatTraffic,
  trafficOf
} from '../../peer/status/report/service-summary.ts'
import type { RolloutSteps, Status } from '../../peer/status/report/status.ts'

function stepsText(
  { className, version, steps }: RolloutSteps,
  status: Status,
  columns: number,
  verbose: boolean
): string {
  const rows = steps.map((step) => {
    const { state, text, peers, reason } = step
    const run = peers === null ? '' : ` (${peers.run} of ${peers.known} run it)`
    // The problems and the rows of the peers already say why a step waits.
    const detail = describeDue(step, Date.parse(status.at)) ?? (verbose ? reason : '')
    return [`  ${state}`, `${verbose ? text : step.title}${run}${detail === '' ? '' : `: ${detail}`}`]
  })
  return `${className}: steps to version ${version}\n${wrappedTable(rows, columns)}`
}

/** Objects that have never been called have no rows. */
export function trafficText(status: Status, columns: number): string {
  const rows = byUrgency(status.tally.objects, status.concerns).flatMap(({ object }) => {
    const versions = trafficOf(status, object)
    if (versions.every(({ served, baseline }) => served === 0 && baseline === null)) return []
    return versions.map((one) => {
      const { rate, errors, p50, p99 } = formatTraffic(one)
      const before = one.baseline === null ? undefined : formatFigures(one.baseline)
      const baseline = before === undefined ? '' : `errors ${before.errors}, p99 ${before.p99}`
      return [object, `${one.version}`, rate, errors, p50, p99, baseline]
    })
  })
  const head = ['TRAFFIC', 'VERSION', 'CALLS', 'ERRORS', 'MEDIAN', 'P99', 'BEFORE THE UPGRADE']
  return rows.length === 0 ? '' : wrappedTable([head, ...rows], columns)
}

/** Returns the steps of each roll-out. Services that have problems come first. */
export const stepSections = (status: Status, columns: number, verbose: boolean): string[] =>
  byUrgency(status.tally.objects, status.concerns)
    .flatMap(({ object }) => status.rollouts.find((one) => one.object === object) ?? [])
    .map((one) => stepsText(one, status, columns, verbose))
