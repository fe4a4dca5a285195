/**
 * Shows the problems and the objects of a peer in `upstart doctor`, from either a live status or the report in the data
 * directory. The problems are the same as in `upstart status`.
 */

import { partsOfRecord } from '../../../src/errors.ts'
import { reportsTrouble } from '../../../src/overlay/protocol/recorded-kill.ts'
import { advise, ITS_HOST, option, type Remedy, step, upstart } from '../../../src/remedy.ts'
import { KEPT_STATE } from '../../peer/status/health/kept-state-problems.ts'
import { seeExplanation, seeOutput } from '../../peer/status/remedies/peer-remedies.ts'
import { isDown, isPlacedElsewhere, isSwitching } from '../../peer/status/report/peer-status.ts'
import type { Concern, ConcernKind } from '../../peer/status/report/status.ts'
import type { ConcernsReport, ExaminedObject } from '../../peer/status/report-files/local-reports.ts'
import { bad, concerning, type Finding, good, poor } from './finding.ts'

/** The problems come before the lines about objects, so that `distinct` prefers a problem's cause and fix. */
export const reportFindings = (report: ConcernsReport): Finding[] => [
  ...Object.entries(report.objects).flatMap(([name, object]) => checkPermission(report, name, object)),
  ...report.concerns.map((concern) => concernFinding(concern, aboutOf(concern, report))),
  ...report.unobserved.map((gap) => poor('not known', gap.text, gap.remedy)),
  ...Object.entries(report.objects).flatMap(([name, object]) => describeObject(report.peer, name, object))
]

export const concernFinding = (
  { grade, affectsClients, text, cause, remedy, keys }: Concern,
  about: string
): Finding => ({
  ...(grade === 'bad' || affectsClients ? bad : poor)(about, cause === null ? text : `${text}: ${cause}`, remedy),
  keys
})

/** The categories that name the subject of a finding if the problem is the examined peer's alone. */
const PARTS_OF_PEER: ReadonlySet<ConcernKind> = new Set(['setting', 'ticket', 'alarm', 'disk', 'clock'])

/** The kinds of problems whose findings have a subject of their own. */
const NAMED_KINDS: ReadonlyMap<string | undefined, string> = new Map([
  ['kept', KEPT_STATE],
  ['unsaved', KEPT_STATE],
  ['bundles', 'bundles'],
  ['backup', 'backup']
])

function aboutOf({ kind, peers, object, keys }: Concern, { peer, fleetProblems }: ConcernsReport): string {
  if (kind === 'root') return kind
  if (peers.join() !== peer) return 'fleet'
  const named = NAMED_KINDS.get(fleetProblems.find(({ key }) => key === keys[0])?.kind)
  if (named !== undefined) return named
  if (PARTS_OF_PEER.has(kind)) return kind
  return object ?? 'host'
}

/** The status cannot take a command from another peer, so it names no value for `--allow`. The examined peer's own reason does. */
function checkPermission({ peer, fleetProblems }: ConcernsReport, name: string, object: ExaminedObject): Finding[] {
  const { problem, fix } = partsOfRecord(object)
  if (object.why?.kind !== 'allow' || fix === undefined) return []
  const held = fleetProblems.filter(
    ({ kind, subject }) => kind === 'held' && subject.peer === peer && subject.name === name
  )
  return [concerning(bad(name, `the upgrade waits: ${problem}`, fix), ...held)]
}

/** Says whether an object is serving. If the object has a fault, the problem takes the place of this line. */
export function describeObject(peer: string, name: string, object: Omit<ExaminedObject, 'className'>): Finding[] {
  const finding = object.entrance === 'server' ? checkReadiness(name, object) : checkServing(peer, name, object)
  const subject = { peer, object: name, version: object.version }
  return finding === undefined ? [] : [concerning(finding, { kind: 'unhealthy', subject })]
}

const seeLog = (name: string): Remedy => [seeOutput({ peers: [] }, name, undefined)]

function checkServing(peer: string, name: string, object: Omit<ExaminedObject, 'className'>): Finding | undefined {
  const { version, phase, serving, reason, entrance } = object
  const because = reason === '' ? '' : `: ${reason}`
  const explain = seeExplanation(peer, 'see the cause and the fix')
  const ifLasting = [{ ...explain, when: 'if this persists' }]
  if (serving) {
    const only = entrance === 'calls' ? '; it has no listener here, so only peers and client libraries can call it' : ''
    return good(name, `it serves version ${version}${only}`)
  }
  if (isPlacedElsewhere(object)) return undefined
  if (version === 0) return poor(name, `it is not serving, because no version is installed yet${because}`, [explain])
  if (isSwitching(object)) return poor(name, `it is not serving while it is being upgraded (${phase})`, ifLasting)
  if (isDown(object) && !reportsTrouble(object)) return poor(name, 'it is not serving yet', ifLasting)
  return bad(name, `it is not serving${because}`, seeLog(name))
}

function checkReadiness(name: string, server: Omit<ExaminedObject, 'className'>): Finding | undefined {
  const { version, serving, reason } = server
  if (version === 0) return undefined
  if (serving) return good(name, `the server runs version ${version} and is ready`)
  const text = `the server is not ready${reason === '' ? '' : ` (${reason})`}`
  return isDown(server)
    ? bad(name, text, [
        ...seeLog(name),
        ...advise('inspect', 'check that a quorum of members is running', upstart`status`)
      ])
    : poor(name, text, [
        option(
          'wait',
          'before you stop another member',
          step('wait until this server is ready', upstart`ready`, ITS_HOST)
        )
      ])
}
