/** Collects the host and settings problems of the queried peer and of all other known peers in one common format (SPEC C50). */
import { splitReason } from '../../src/errors.ts'
import type { Fault } from '../../src/overlay/protocol/annex.ts'
import { adviseOn, type FaultAdvice } from './fault-kinds.ts'
import { isGone } from './peer-status.ts'
import type { Alarm, Status } from './status.ts'

export interface HostProblem extends Omit<FaultAdvice, 'isListedLocally'> {
  peer: string
  grade: Fault['grade']
  text: string
  cause: string | null
  /** Whether the problem comes from the queried peer's own settings or alarms rather than from an annex. */
  isLocal: boolean
}

/** The alarms that an operator can act on and that no other concern covers. */
const REPORTED_ALARMS = new Set([
  'Equivocation',
  'ServerKilled',
  'SimulationFailed',
  'SimulationWithheld',
  'SimulationQuarantined',
  'StoreFailed',
  'NoSpace',
  'DiskFailure'
])
/** An alarm counts as a problem for this long. */
const ALARM_MS = 3_600_000

/** Returns the newest alarm of each name that still counts as a problem. */
export function recentAlarms(alarms: readonly Alarm[], now: number): Alarm[] {
  const recent = alarms.filter(({ name, at }) => REPORTED_ALARMS.has(name) && now - Date.parse(at) < ALARM_MS)
  return [...new Map(recent.map((one) => [one.name, one])).values()]
}

type Known = Pick<Status, 'peer' | 'peers' | 'problems' | 'alarms' | 'at'>

export const hostProblemsOf = (status: Known): HostProblem[] => [
  ...ownSettings(status),
  ...reportedFaults(status),
  ...ownAlarms(status)
]

function ownSettings({ problems = [], peer }: Known): HostProblem[] {
  return problems.map(({ source, value, cause, fix, grade, fault = { kind: 'setting' } }) => {
    const advice = adviseOn(fault)
    const concern = source === '--ticket' ? 'ticket' : advice.concern === 'host' ? 'setting' : advice.concern
    return { ...advice, concern, peer, grade, text: `${source} ${value}`.trim(), cause, fix, isLocal: true }
  })
}

function reportedFaults({ peers, problems = [] }: Known): HostProblem[] {
  const ownKinds = new Set(problems.map(({ fault }) => fault?.kind))
  return peers
    .filter((one) => !isGone(one))
    .flatMap(({ peer, self, faults = [] }) =>
      faults.flatMap((fault) => {
        const advice = adviseOn(fault)
        if (self && (advice.isListedLocally || ownKinds.has(fault.kind))) return []
        return [{ ...advice, peer, grade: fault.grade, text: fault.text, cause: null, fix: fault.fix, isLocal: false }]
      })
    )
}

function ownAlarms({ alarms, at, peer }: Known): HostProblem[] {
  return recentAlarms(alarms, Date.parse(at)).map(({ name, text }) => {
    const advice = adviseOn({ kind: 'alarm', fields: { name } })
    const { problem: cause, fix = advice.fix } = splitReason(text)
    return { ...advice, peer, grade: 'poor', text: `alarm ${name}`, cause, fix, isLocal: true }
  })
}
