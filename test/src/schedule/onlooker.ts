/** Test fixture for schedules that depend on other peers, whose states the test sets. */
import { evaluate } from '../../../src/schedule/conditions.ts'
import type { Facts } from '../../../src/schedule/facts.ts'
import type { Filter } from '../../../src/schedule/peer-sample.ts'
import { type Candidate, type PeerSample, SETTLE_MS, type VersionState } from '../../../src/schedule/peer-sample.ts'
import { type Condition, MILLION } from '../../../src/schedule/schedule.ts'
import type { Progress, Verdict } from '../../../src/schedule/verdict.ts'

type Seen = Candidate & { labels?: Record<string, string>; class?: string }

/** A peer at place 0.9 that evaluates a condition against the peers it sees. */
export class Onlooker {
  lowest: Seen[] = []
  place = 0.9
  /** The calls that each other peer has served. */
  served = 0
  labels: Record<string, string> = {}
  classes = ['Thing']
  drawn = 0
  settledMs: number | undefined = SETTLE_MS
  holdEndsInMs: number | undefined
  /** Whether a peer set that is empty now had members earlier. */
  wasKnown = true
  counted = { known: 100, run: 0 }
  signals = { known: 10, ready: 0 }
  /** The peers that cannot upgrade before this peer has. */
  blocked: string[] = []
  progress: Progress = {}
  readonly #condition: Condition

  constructor(condition: Condition) {
    this.#condition = condition
  }

  /** Sets the visible peers, at places 0.001, 0.002 and so on. */
  see(...states: VersionState[]): this {
    this.lowest = states.map((state, index) => ({
      peer: `peer-canary${index}`,
      place: (index + 1) / 1000,
      state,
      reason: state === 'failed' ? 'no such luck' : ''
    }))
    return this
  }

  /** Sets the visible peers, each with an optional place, labels and class. */
  seeAll(seen: Partial<Seen>[]): this {
    this.lowest = seen.map((one, index) => ({
      peer: `peer-other${index}`,
      place: 0.5,
      state: 'runs',
      reason: '',
      ...one
    }))
    return this
  }

  after(passedMs: number): Verdict {
    const others: PeerSample = {
      self: 'peer-self',
      version: 2,
      holdEndsInMs: this.holdEndsInMs,
      place: this.lowest.find((one) => one.peer === 'peer-self')?.place ?? this.place,
      panel: (filter) => ({
        judged: this.lowest.filter((one) => fits(one, filter)),
        settledMs: this.settledMs,
        wasKnown: this.wasKnown
      }),
      countBetween: () => this.counted,
      countReady: () => ({ ...this.signals, settledMs: this.settledMs })
    }
    const facts: Facts = {
      approved: false,
      served: () => this.served,
      others: () => others,
      isBlocking: (peer) => this.blocked.includes(peer),
      now: 0,
      labels: this.labels,
      place: () => 0,
      random: () => this.drawn,
      clockError: () => undefined,
      isQuiet: () => undefined,
      locks: [],
      customAnswer: () => ({ known: 'asked' }),
      classes: () => this.classes
    }
    const verdict = evaluate(this.#condition, this.progress, passedMs, facts)
    this.progress = verdict.progress
    return verdict
  }

  goes(passedMs: number): boolean {
    return this.after(passedMs).go
  }

  /** Returns the kind of the wait, followed by the other peers that it waits for. */
  awaits(passedMs: number): string[] {
    const verdict = this.after(passedMs)
    return verdict.go ? [] : [verdict.reason.kind, ...(verdict.reason.peers ?? [])]
  }

  /** Returns 'settling' or 'cut off' if the peer waits because it does not trust its knowledge of other peers. */
  doubt(passedMs: number): 'settling' | 'cut off' | undefined {
    const verdict = this.after(passedMs)
    if (verdict.go || verdict.unsure !== true) return undefined
    return verdict.inMs === undefined ? 'cut off' : 'settling'
  }

  says(passedMs: number): string {
    const verdict = this.after(passedMs)
    return verdict.go ? 'go' : verdict.reason.sentence
  }
}

function fits(one: Seen, filter: Filter): boolean {
  if (filter.by === 'label') return filter.values.includes(one.labels?.[filter.label] ?? '')
  if (filter.by === 'class') return one.class === filter.class
  return one.place * MILLION >= filter.from && one.place * MILLION < filter.to
}
