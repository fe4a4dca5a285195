/**
 * Decides which alarms are still problems (SPEC C50). An alarm about a state lasts exactly as long as that state. Only an alarm
 * about a past event ends with time. Other alarms are not problems of their own, because the status derives those from the records.
 */
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import type { AlarmName, AlarmSubject } from '../../../../src/overlay/protocol/alarms.ts'
import { advise, ITS_HOST } from '../../../../src/remedy.ts'
import type { OwnProblem } from '../../status/problems/kinds.ts'

/** An alarm about a past event counts as a problem for this long. */
const EVENT_MS = 3_600_000

type Lasts = (core: PeerQueries, about: AlarmSubject, ageMs: number) => boolean

const isRecent: Lasts = (_, __, ageMs) => ageMs < EVENT_MS
const isBundleMissing: Lasts = ({ pieces }, { bundle, piece }) =>
  bundle !== undefined && pieces.isAwaited(bundle, piece)
const isAdapterMissing: Lasts = ({ objects }, { object = '', version = 0 }) =>
  objects.get(object)?.futureSos.isLacking(version) === true

const LASTS: Readonly<Partial<Record<AlarmName, Lasts>>> = {
  ClockJumped: (core) => core.ignoresHostClock,
  SimulationFailed: isAdapterMissing,
  SimulationWithheld: isAdapterMissing,
  SimulationQuarantined: isAdapterMissing,
  StoreFailed: isBundleMissing,
  UnpackFailed: isBundleMissing,
  NoSpace: isBundleMissing,
  DiskFailure: isBundleMissing,
  Equivocation: isRecent,
  HookTrialFailed: isRecent,
  ServerKilled: isRecent
}

interface Raised {
  name: AlarmName
  text: string
  about?: AlarmSubject | undefined
  fix?: string | undefined
}

/** Keeps the last alarm of each name and subject until it has ended, so that a flood of other alarms cannot displace it. */
export class OpenAlarms {
  readonly #core: PeerQueries
  readonly #open = new Map<string, Raised & { at: number }>()

  constructor(core: PeerQueries) {
    this.#core = core
  }

  /** @param now the time of a monotonic clock, in milliseconds */
  raise(alarm: Raised, now: number): void {
    const { name, about: { object, version, bundle } = {} } = alarm
    if (name in LASTS) this.#open.set([name, object, version, bundle].join(), { ...alarm, at: now })
  }

  problems(now: number): OwnProblem[] {
    for (const [key, { name, about = {}, at }] of this.#open)
      if (!LASTS[name]!(this.#core, about, now - at)) this.#open.delete(key)
    const open = [...this.#open.values()]
    // An adapter stays withheld when the peer restarts, although no alarm is raised again.
    const withheld = [...this.#core.objects].flatMap(([object, { state }]): Raised[] => {
      const [version] = state.withheld
      if (version === undefined || open.some(({ about }) => about?.object === object && about.version === version))
        return []
      const text = `${object}: it runs without the adapter for version ${version}`
      return [{ name: 'SimulationWithheld', text, about: { object, version } }]
    })
    return [...open, ...withheld].map(toProblem)
  }
}

function toProblem({ name, text: detail, fix, about: { bundle: _, piece: __, ...subject } = {} }: Raised): OwnProblem {
  const advice = fix === undefined ? {} : { advice: advise('repair', fix, null, ITS_HOST) }
  return { kind: 'alarm', subject: { ...subject, name }, severity: 'poor', facts: { name }, detail, ...advice }
}
