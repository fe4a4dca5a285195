/** Performs the core's `compare-later` effects, and reports the problems that they lead to (SPEC L58). */
import { dirname } from 'node:path'
import { setTimeout as delay, setImmediate } from 'node:timers/promises'
import { errorMessage } from '../../../../src/error-codes.ts'
import type { Effect } from '../../../../src/overlay/protocol/events.ts'
import type { LaterComparison } from '../../../../src/overlay/protocol/later-comparison.ts'
import { DEFAULT_REHEARSAL_LIMIT_MS } from '../../../../src/upgrade/bundle-facts.ts'
import { type EarlierState, listEarlierStates, namesIn } from '../../../peer/daemon/objects/earlier-states.ts'
import { labelOf } from '../../../peer/status/applications/recovery-report.ts'
import { describeBlankings } from '../../../peer/status/problems/blanking-kinds.ts'
import type { OwnProblem } from '../../../peer/status/problems/kinds.ts'
import type { RehearsingPeer } from '../../rehearsal/daemon/hosted-rehearsal.ts'
import type { RehearsalService } from '../../rehearsal/daemon/rehearsal-service.ts'
import type { RehearsalDetails } from '../../rehearsal/daemon/results.ts'
import type { LaterOutcome, LaterPeer } from './later-survey.ts'

/** The hosts that follow a canary wait for an hour at most. */
const LONGEST_MS = 50 * 60_000
const POLL_MS = 200

type Requested = Extract<Effect, { type: 'compare-later' }>
type Request = NonNullable<Requested['request']>
type ComparingPeer = LaterPeer & Pick<RehearsingPeer, 'post'> & { annex: { publishChanges(): void } }
type Seen = Pick<LaterOutcome, 'blankings' | 'isComplete'>
type Replaced = Pick<LaterComparison, 'from' | 'version'>

const NOTHING: Seen = { blankings: [], isComplete: false }

const isReplacedIn = (state: EarlierState, { from, version }: Replaced): boolean =>
  state.kind === 'replaced' && state.version === from && state.replacedBy === version

function listOpen(core: LaterPeer['core'], object: string): LaterComparison[] {
  const hosted = core.objects.get(object)
  return hosted?.host.releases.laterComparisons?.listProblems(hosted.state) ?? []
}

/** Whether a problem names a state, which must then not be deleted. */
export const isNamedByProblem = (core: LaterPeer['core'], state: EarlierState): boolean =>
  listOpen(core, state.object).some((one) => isReplacedIn(state, one))

/** Runs one comparison at a time, and keeps the details of those that the core still knows in memory. */
export class LaterComparisonService {
  readonly #peer: ComparingPeer
  readonly #rehearsals: Pick<RehearsalService, 'readSettings' | 'serveDetails' | 'intact'>
  readonly #pending = new Map<number, AbortController>()
  #details: RehearsalDetails[] = []
  #queue = Promise.resolve()
  #isClosed = false

  constructor(peer: ComparingPeer, rehearsals: RehearsalService) {
    this.#peer = peer
    this.#rehearsals = rehearsals
  }

  perform({ object, number, request }: Requested): void {
    if (request === undefined || this.#isClosed) return this.#pending.get(number)?.abort()
    const cancelled = new AbortController()
    this.#pending.set(number, cancelled)
    this.#queue = this.#queue.then(async () => {
      const seen = await this.#compare(object, request, cancelled.signal)
      this.#pending.delete(number)
      if (cancelled.signal.aborted) return
      this.#peer.post({ type: 'compared-later', object, number, ...seen })
      // The core takes the event in the next turn. Its halt should not spread without the problem that explains it.
      await setImmediate()
      if (!this.#isClosed) this.#peer.annex.publishChanges()
    })
  }

  /** Never rejects. */
  async #compare(object: string, request: Request, cancelled: AbortSignal): Promise<Seen> {
    const { core, logs } = this.#peer
    const { version } = core.log.get(request.entry)!
    const common = { object, version, compared: `its data with that of version ${request.from}`, ignored: [] }
    try {
      const outcome = await this.#survey(object, { ...request, version }, cancelled)
      const { blankings = [], findings = [], skipped = [], isComplete = false } = outcome ?? {}
      const blanked = blankings.map(({ text }) => text)
      const message =
        outcome === undefined ? 'the data needs no further comparison' : 'the data has been compared again'
      logs.objects.info({ object, version, blanked, differences: findings.length }, message)
      await this.#offer({ ...common, findings, skipped, failures: [] })
      return { blankings, isComplete }
    } catch (error) {
      if (cancelled.aborted) return NOTHING
      // The error may quote a row.
      logs.objects.warn({ object, version }, 'the data could not be compared again; "upstart findings" shows why')
      const failures = [{ step: 'the later comparison', reason: errorMessage(error), output: [] }]
      await this.#offer({ ...common, compared: 'nothing after the commit', findings: [], skipped: [], failures })
      return NOTHING
    }
  }

  async #survey(
    object: string,
    request: Request & Replaced,
    cancelled: AbortSignal
  ): Promise<LaterOutcome | undefined> {
    cancelled.throwIfAborted()
    const { entry, excused, isFirst } = request
    const current = this.#peer.core.objects.get(object)!.state.current!
    // The code of a version that the host has left long ago may be gone.
    const entries = new Set(isFirst ? [current.entry, entry] : [current.entry])
    const settings = await Promise.all([...entries].map((one) => this.#rehearsals.readSettings({ object, entry: one })))
    if (settings.every(({ release }) => release?.data.length === 0)) return undefined
    const limitMs = Math.ceil(Math.min(settings[0]!.limitMs ?? DEFAULT_REHEARSAL_LIMIT_MS, LONGEST_MS))
    const signal = AbortSignal.any([cancelled, AbortSignal.timeout(limitMs)])
    const earlier = await this.#awaitEarlier(object, current.attempt, request, signal)
    const { intact } = this.#rehearsals
    const known = intact.get(object)
    const intactAt = known?.attempt === current.attempt && entry === current.entry ? known.at : undefined
    const { surveyLater } = await import('./later-survey.ts')
    const at = Date.now()
    const outcome = await surveyLater(this.#peer, { earlier, settings, excused, intactAt, signal })
    const isIntact = outcome?.isComplete === true && outcome.findings.length === 0
    if (isIntact && intactAt !== undefined) intact.set(object, { attempt: current.attempt, at })
    return outcome
  }

  /** After a short soak, the replaced state may still lie next to the present one. */
  async #awaitEarlier(object: string, attempt: number, replaced: Replaced, signal: AbortSignal): Promise<EarlierState> {
    const { objects, options } = this.#peer
    const directory = dirname(objects.directoryOf(object, attempt))
    for (;;) {
      const isCleaned = namesIn(directory).every((name) => !(Number(name) < attempt))
      const found = listEarlierStates(options.data, object).findLast((one) => isReplacedIn(one, replaced))
      if (found !== undefined) return found
      if (isCleaned) throw new Error(`the host no longer keeps the data of version ${replaced.from}`)
      await delay(POLL_MS, undefined, { signal })
    }
  }

  async #offer(details: RehearsalDetails): Promise<void> {
    const others = this.details().filter(
      ({ object, version }) => object !== details.object || version !== details.version
    )
    const isEmpty = details.findings.length + details.failures.length + details.skipped.length === 0
    this.#details = isEmpty ? others : [...others, details]
    if (!isEmpty && !this.#isClosed) await this.#rehearsals.serveDetails()
  }

  /** They contain users' data. Only an open problem halts, and comes with the real names of what to recover. */
  details(): RehearsalDetails[] {
    return this.#details.flatMap((details) => {
      const { object, version } = details
      const known = this.#peer.core.objects.get(object)?.state.laterComparisons
      if (known?.some((one) => one.version === version) !== true) return []
      const problem = listOpen(this.#peer.core, object).find((one) => one.version === version)
      const isOpen = (id: string | undefined): boolean => problem?.findings.some((one) => one.id === id) === true
      const findings = details.findings.map((one) => ({ ...one, halts: one.halts && isOpen(one.id) }))
      const recovery = problem && {
        from: this.#labelFor(object, problem),
        only: problem.findings.map(({ item }) => item)
      }
      return { ...details, findings, ...(recovery && { recovery }) }
    })
  }

  /** Returns the empty string if the state is gone. */
  #labelFor(object: string, replaced: Replaced): string {
    const states = listEarlierStates(this.#peer.options.data, object)
    const state = states.findLast((one) => isReplacedIn(one, replaced))
    return state === undefined ? '' : labelOf(state, states)
  }

  problems(): OwnProblem[] {
    return [...this.#peer.core.objects.keys()].flatMap((object) =>
      listOpen(this.#peer.core, object).map((problem) => ({
        kind: 'blanked',
        subject: { object, version: problem.version },
        severity: 'bad',
        facts: describeBlankings(problem.findings, this.#labelFor(object, problem)),
        detail: problem.findings.map(({ text }) => text).join('; ')
      }))
    )
  }

  /** Cancels all comparisons, and resolves when their snapshots are deleted. */
  close(): Promise<void> {
    this.#isClosed = true
    for (const cancelled of this.#pending.values()) cancelled.abort()
    return this.#queue
  }
}
