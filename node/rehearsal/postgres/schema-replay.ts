/**
 * Replays the sampled requests on the old and the new code, both with the migrated database (SPEC Q43). If anything fails, the old code
 * also gets them with the original database. A failure there is due to the rehearsal, which has no other services, and is no finding.
 */
import { errorMessage } from '../../../src/error-codes.ts'
import { excerptError, hasError } from '../../os/cause-lines.ts'
import { ALL_RESPONSES } from '../coverage.ts'
import { excused, type Finding } from '../findings.ts'
import { type Observation, Player } from '../replay/player.ts'
import { isCall, routeOf, type Sample } from '../replay/samples.ts'
import type { Compared, Gap, Leg, RehearsalReport } from '../report.ts'
import { compareRounds } from '../responses/responses.ts'
import { isHostFailure } from '../stage.ts'
import type { Code, DatabasePlan, Traffic } from './plan.ts'
import { ORIGINAL, type PrivateServer } from './private-server.ts'

const MIGRATED = 'upstart_migrated'
const MAX_LINES = 2_000
/** The share of the remaining time after which the first run leaves out the other requests. Two more runs may follow. */
const TIME_SHARE = 1 / 5
/** Output and responses use separate channels, so output may arrive during the next requests. */
const LATE_REQUESTS = 2
const UNMARKED_LINES = 3

interface Served {
  round: Map<Sample, Observation>
  lines: string[]
  /** For each request, the number of lines that had arrived before it. */
  offsets: Map<Sample, number>
  hasStarted: boolean
  failure?: string
}

export interface Replayed extends Pick<RehearsalReport, 'findings' | 'firstFailure'> {
  gaps: Gap[]
  counts: Pick<Compared, 'reads' | 'writes' | 'refusedReads' | 'refusedWrites'>
  failure: Leg['failure']
  oldFailure: Leg['failure']
}

export const NOT_REPLAYED: Replayed = {
  findings: [],
  gaps: [],
  counts: { reads: 0, writes: 0, refusedReads: 0, refusedWrites: 0 },
  failure: null,
  oldFailure: null
}

export const skipResponses = (reason: string, element?: string): Gap => ({
  ...ALL_RESPONSES,
  ...(element !== undefined && { element }),
  cause: 'scope',
  reason
})

const NAMES: Readonly<Record<Code, string>> = { old: 'the old code', next: 'the new code' }

/** Whether a request has got a worse response than it had from the live service. */
function isSuspect([sample, { outcome, status }]: [Sample, Observation]): boolean {
  if (outcome === 'success' || outcome === 'unknown') return false
  return isCall(sample) || String(sample.status) !== status
}

function findError({ lines, offsets }: Served, sample: Sample): string[] {
  const bounds = [...offsets.values(), lines.length].slice([...offsets.keys()].indexOf(sample))
  const windows = bounds.slice(1, 2 + LATE_REQUESTS).map((end) => lines.slice(bounds[0], end))
  const stated = windows.find(hasError)
  if (stated !== undefined) return excerptError(stated)
  // An application may print only the message of an exception, which need not look like an error.
  return windows.find((window) => window.length > 0)?.slice(-UNMARKED_LINES) ?? []
}

export class SchemaReplay {
  readonly #plan: DatabasePlan
  readonly #traffic: Traffic
  readonly #writes: readonly Sample[]
  readonly #player: Player
  #samples: readonly Sample[]

  constructor(plan: DatabasePlan, traffic: Traffic, writes: readonly Sample[]) {
    this.#plan = plan
    this.#traffic = traffic
    this.#writes = writes
    this.#samples = [...traffic.reads, ...writes]
    this.#player = new Player(this.#samples)
  }

  /** Each run has a database of its own, because a repeated write may be refused. */
  async run(server: PrivateServer, leftMs: number): Promise<Replayed> {
    const { activity } = this.#plan
    activity?.('replaying requests on the old code with the new schema')
    await server.rename(server.name, MIGRATED)
    await server.cloneFrom(MIGRATED)
    const old = await this.#serve('old', TIME_SHARE * leftMs)
    const isCut = old.failure === undefined && old.offsets.size < this.#samples.length
    if (isCut) this.#samples = [...old.offsets.keys()]
    activity?.('replaying requests on the new code')
    await server.switchTo(MIGRATED)
    const next = await this.#serve('next')
    const hasFailed = ({ failure, round }: Served): boolean => failure !== undefined || [...round].some(isSuspect)
    let control = old
    if (hasFailed(old) || hasFailed(next)) {
      activity?.('repeating requests on the old schema to confirm a failure')
      await server.switchTo(ORIGINAL)
      control = await this.#serve('old')
    }
    return this.#judge({ old, next }, control, isCut)
  }

  async #serve(code: Code, limitMs = Number.POSITIVE_INFINITY): Promise<Served> {
    const served: Served = { round: new Map(), lines: [], offsets: new Map(), hasStarted: false }
    const onLine = (line: string): void => {
      if (served.lines.length < MAX_LINES) served.lines.push(line)
    }
    try {
      await this.#plan.code.serve(code, onLine, async (target) => {
        served.hasStarted = true
        const readsEndAt = performance.now() + limitMs
        await this.#player.play(target, this.#player.logins)
        for (const sample of this.#samples) {
          // The writes get time of their own, because they are the ones that a new constraint breaks.
          if (performance.now() > readsEndAt + (this.#writes.includes(sample) ? limitMs / 4 : 0)) continue
          served.offsets.set(sample, served.lines.length)
          for (const entry of await this.#player.play(target, [sample])) served.round.set(...entry)
        }
      })
    } catch (error) {
      this.#plan.signal.throwIfAborted()
      if (isHostFailure(error)) throw error
      served.failure = errorMessage(error)
    }
    return served
  }

  #judge(runs: Record<Code, Served>, control: Served, isCut: boolean): Replayed {
    if (!control.hasStarted) {
      const oldFailure = { step: 'its start on the copy', reason: control.failure!, said: control.lines }
      const reason = 'the old code does not start on the copy even before the migration, and may need other services'
      return { ...NOT_REPLAYED, gaps: [skipResponses(reason)], oldFailure }
    }
    const replayed = { ...NOT_REPLAYED, counts: this.#count(control), gaps: this.#listGaps(isCut) }
    const findings: Finding[] = []
    for (const code of ['old', 'next'] as const) {
      const served = runs[code]
      const excuse = code === 'next' ? this.#traffic.excuse : undefined
      const add = (found: Finding): void => {
        const finding = code === 'old' ? { ...found, isOldCode: true as const } : found
        findings.push(excuse === undefined ? finding : excused(finding, excuse))
      }
      if (served.failure !== undefined && (control.failure === undefined || !served.hasStarted)) {
        const cause = `${NAMES[code]} ${served.hasStarted ? 'exits' : 'does not start'} on the migrated database`
        const step = { kind: 'failure', after: 'upgrade', subject: 'start', unit: 'call', count: 1, of: 1 } as const
        add({ ...step, cause, fields: [], halts: true, examples: [served.failure] })
        replayed.failure ??= { step: NAMES[code], reason: served.failure, said: served.lines }
      }
      const rules = { after: 'upgrade', subtypes: [], omitsVersions: true } as const
      const { findings: differences } = compareRounds({ old: [control.round], now: served.round, ...rules })
      const failing = differences.filter(({ finding }) => finding.kind === 'fails')
      for (const { finding } of failing) add(finding)
      const first = this.#samples.find((one) => failing.some(({ samples }) => samples.includes(one)))
      if (first === undefined || excuse !== undefined) continue
      const { status } = served.round.get(first)!
      const request = `${routeOf(first)} in ${NAMES[code]}`
      replayed.firstFailure ??= { after: 'upgrade', request, status, isRefused: true, output: findError(served, first) }
    }
    return { ...replayed, findings }
  }

  #count({ round }: Served): Replayed['counts'] {
    const answered = [...round].filter(([, { outcome }]) => outcome !== 'unknown')
    const { reads = [], writes = [] } = Object.groupBy(answered, ([one]) =>
      this.#writes.includes(one) ? 'writes' : 'reads'
    )
    const countRefused = (some: typeof answered): number =>
      some.filter(([, { outcome }]) => outcome !== 'success').length
    return {
      reads: reads.length,
      writes: writes.length,
      refusedReads: countRefused(reads),
      refusedWrites: countRefused(writes)
    }
  }

  #listGaps(isCut: boolean): Gap[] {
    const none = 'the peer had none to replay'
    return [
      ...(isCut ? [skipResponses('the sample was cut to fit the time limit', 'the remaining responses')] : []),
      ...(this.#traffic.reads.length === 0 ? [skipResponses(none, 'reads')] : []),
      ...(this.#writes.length === 0 ? [skipResponses(none, 'writes')] : [])
    ]
  }
}
