/** Runs the smoke tests that are due on this host, and stores and publishes their outcomes (SPEC L53). */
import { hasSmokeTest } from '../../../upgrade/application/smoke-test.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { shortened } from '../../../waiting-times.ts'
import { changedFields } from '../../protocol/annex.ts'
import type { EventOf } from '../../protocol/events.ts'
import type { ObjectState } from '../../protocol/lifecycle.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import type { OwnSmokeTest } from '../../protocol/smoke-facts.ts'
import type { PhaseName } from '../../protocol/version-vector.ts'
import type { Verdicts } from '../standing/verdicts.ts'
import type { SmokeGate } from './smoke-gate.ts'

const NEVER = Number.POSITIVE_INFINITY
/** The delay after a run that has ended without an outcome. */
const RERUN_MS = 10_000
/** In the other phases, the object has not finished a switch, or has begun the next one. */
export const SETTLED: ReadonlySet<PhaseName> = new Set(['idle', 'fetching', 'waiting'])

export interface TestedObject {
  readonly state: ObjectState
  readonly isServing: boolean
  persistState(state: ObjectState): void
}

interface Run extends Pick<OwnSmokeTest, 'entry' | 'version'> {
  readonly number: number
  /** It is set once the run has been interrupted. */
  againAt?: number
}

/**
 * Has at most one run for each object, and ignores the end of any other, so a run that was stopped cannot fail a release. Runs are not
 * stored: a test stays due until it has an outcome, and so runs again after a restart.
 */
export class SmokeRuns {
  readonly #context: PeerContext
  readonly #gate: SmokeGate
  readonly #verdicts: Verdicts
  readonly #runs = new Map<string, Run>()
  #started = 0
  /** The states that the annex reflects. */
  #published: readonly OwnSmokeTest[] = []

  constructor(context: PeerContext, gate: SmokeGate, verdicts: Verdicts) {
    this.#context = context
    this.#gate = gate
    this.#verdicts = verdicts
  }

  /** It runs in the step of a commit, so a release is never stored without its test. Returns the time of the next call. */
  tick(objects: readonly TestedObject[], now: number): number {
    for (const object of this.#runs.keys())
      if (!objects.some(({ state }) => state.object === object)) this.#stop(object)
    const next = Math.min(...objects.map((hosted) => this.#advance(hosted, now)))
    // The release may be cleared now, and that was judged before.
    return this.#publish(objects) ? now : next
  }

  onEnded(hosted: TestedObject, ending: EventOf<'smoke-tested'>, now: number): void {
    const { number, outcome, failure, wasOnlyRedirected } = ending
    const { object, smokeTest } = hosted.state
    const run = this.#runs.get(object)
    if (run?.number !== number || smokeTest?.entry !== run.entry) return
    if (outcome === 'interrupted') {
      run.againAt = now + shortened(RERUN_MS)
      return
    }
    this.#runs.delete(object)
    // A retry applies only to the failures before it, so one that has arrived during the run does not count.
    const retries = this.#context.statements.retries(run.entry, this.#context.self)
    const ended = { ...smokeTest, state: outcome, retries, failure, ...(wasOnlyRedirected && { wasOnlyRedirected }) }
    hosted.persistState({ ...hosted.state, smokeTest: ended })
  }

  #advance(hosted: TestedObject, now: number): number {
    const { object, current, phase, smokeTest: known } = hosted.state
    const release = current === null ? undefined : this.#context.log.schema.at(object, current.version)
    const isTested = release !== undefined && release.entry.hash === current!.entry && hasSmokeTest(release.upgrade)
    const test = isTested ? this.#review(object, release, known) : undefined
    if (test !== known) hosted.persistState({ ...hosted.state, smokeTest: test })
    if (test?.state !== 'due' || this.#runs.get(object)?.entry !== test.entry) this.#stop(object)
    if (test === undefined) return NEVER
    this.#recordVerdict(object, release!, test)
    const mayStart = test.state === 'due' && hosted.isServing && SETTLED.has(phase.name)
    return mayStart ? this.#start(object, test, now) : NEVER
  }

  /** Returns `known` itself if nothing changes. */
  #review(object: string, release: LineageVersion, known: OwnSmokeTest | undefined): OwnSmokeTest {
    const gate = this.#gate
    const { version, hash: entry } = release.entry
    const retries = this.#context.statements.retries(entry, this.#context.self)
    const inState = (state: OwnSmokeTest['state']): OwnSmokeTest => ({ entry, version, state, retries })
    if (known?.entry !== entry) {
      if (!gate.isRequired(object, release)) return inState('skipped')
      const isFollower = gate.hasPassedSomewhere(object, release) && !gate.isCanary(object, release)
      return inState(isFollower ? 'skipped' : 'due')
    }
    if (known.state === 'passed' || known.state === 'skipped') return known
    if (!gate.isRequired(object, release)) return inState('skipped')
    return known.state === 'failed' && known.retries < retries ? inState('due') : known
  }

  /** Every peer repeats a verdict, so the outcome outlasts this host and its release. */
  #recordVerdict(object: string, release: LineageVersion, { state, retries }: OwnSmokeTest): void {
    const fault = { cause: 'smoke test', peer: this.#context.self, retries } as const
    if (state === 'passed') this.#verdicts.learn(object, release, { hasPassedSmokeTest: true })
    if (state === 'failed') this.#verdicts.learn(object, release, { faults: [fault] })
  }

  #start(object: string, { entry, version }: OwnSmokeTest, now: number): number {
    const earlier = this.#runs.get(object)
    const startAt = earlier === undefined ? now : (earlier.againAt ?? NEVER)
    if (now < startAt) return startAt
    const number = ++this.#started
    this.#runs.set(object, { entry, version, number })
    this.#context.outbox.run({ type: 'smoke-test', step: 'start', object, version, number })
    return NEVER
  }

  #stop(object: string): void {
    const run = this.#runs.get(object)
    if (run === undefined) return
    this.#runs.delete(object)
    this.#context.outbox.run({ type: 'smoke-test', step: 'stop', object, version: run.version, number: run.number })
  }

  /** Returns whether anything has changed. */
  #publish(objects: readonly TestedObject[]): boolean {
    const tests = objects.flatMap(({ state }) => state.smokeTest ?? [])
    const published = this.#published
    if (tests.length === published.length && tests.every((one, at) => one === published[at])) return false
    this.#published = tests
    const byObject = <Value>(pick: (test: OwnSmokeTest) => Value | undefined): Record<string, Value> | undefined => {
      const entries = objects.flatMap(({ state: { object, smokeTest } }) => {
        const value = smokeTest && pick(smokeTest)
        return value === undefined ? [] : [[object, value] as const]
      })
      return entries.length === 0 ? undefined : Object.fromEntries(entries)
    }
    this.#context.annex = changedFields(this.#context.annex, {
      smokeTests: byObject(({ version, state, wasOnlyRedirected }) => ({
        version,
        state,
        ...(wasOnlyRedirected && { wasOnlyRedirected })
      })),
      smokeFailures: byObject(({ version, failure }) => failure && { version, ...failure })
    })
    return true
  }
}
