/**
 * Draws an episode in the life of an application: its releases, the operator's commands, and hosts that come and go. An episode
 * consists of a few short stories, with random steps in between. Purely random steps would seldom leave a host two releases behind.
 */
import { Generator } from '../../src/prng.ts'
import type { MigrationPlan } from '../scenario.ts'

/** The number of hosts that an episode can add to its first ones. */
export const SPARE_HOSTS = 2

export type ScheduleName = 'default' | 'manual' | 'window' | 'gradual' | 'immediate'

/**
 * - `broken`: the release fails its health check on every host, and `fragile` on about half of them.
 * - `errors`: it passes its health check, and fails every request.
 * - `crashes`: it exits a few seconds after each start.
 * - `loses-data`: its rehearsal has findings.
 */
export type ReleaseFault = 'broken' | 'fragile' | 'errors' | 'crashes' | 'loses-data'

export interface ReleasePlan {
  schedule: ScheduleName
  fault?: ReleaseFault | undefined
  migrateOnce?: MigrationPlan | undefined
}

/** A host is given by its index, or is the host that last began to try a faulty release. */
export type HostChoice = number | 'reporter'

export type ApplicationDeed =
  | ({ what: 'deploy' } & ReleasePlan)
  /** `back` counts the releases from the newest one. */
  | { what: 'approve' | 'abort' | 'retry' | 'hasten' | 'pause-release'; back: number }
  | { what: 'undo' | 'pause' | 'resume' | 'deploy-side' | 'add' | 'all-on' }
  /** The cause of all faults so far goes away, as if it had been a dependency. */
  | { what: 'mend' }
  | { what: 'on' | 'hold' | 'lose'; host: HostChoice }
  | { what: 'off'; host: HostChoice; isClean: boolean }
  /** No request arrives for `quietMs`, so the hosts that return have nothing to report at first. */
  | { what: 'all-off'; isClean: boolean; quietMs: number }

/** `thenMs` passes before the next step. */
export type ApplicationStep = ApplicationDeed & { thenMs: number }

export interface ApplicationEpisode {
  seed: number
  hosts: number
  steps: ApplicationStep[]
}

/** This is long enough for a roll-out, and for the laws that judge a fleet at rest. */
const LONG_MS = 200_000
const SCHEDULES: readonly ScheduleName[] = ['default', 'default', 'manual', 'window', 'gradual', 'immediate']
const FAULTS: readonly ReleaseFault[] = ['broken', 'fragile', 'errors', 'errors', 'crashes', 'loses-data']
const ENDINGS: readonly MigrationPlan['ending'][] = ['fails', 'fails', 'hangs']

class Stories {
  readonly hosts: number
  readonly steps: ApplicationStep[] = []
  readonly #random: Generator
  readonly #usual: ScheduleName
  readonly #migratingShare: number

  constructor(seed: number) {
    const random = new Generator(seed, 90)
    this.#random = random
    this.hosts = random.pick([1, 2, 2, 3, 3, 3, 4])
    this.#usual = random.pick(SCHEDULES)
    this.#migratingShare = random.pick([0, 0, 0.6, 1])
    this.steps.push({ what: 'deploy', ...this.#plan(), thenMs: random.chance(0.9) ? 60_000 : this.#gap() })
    const stories = [this.#haltedNight, this.#newHost, this.#lateHost, this.#overtaking, this.#heldHost, this.#jumble]
    for (let left = random.pick([1, 1, 2]); left > 0; left--) random.pick(stories).call(this)
  }

  #haltedNight(): void {
    const random = this.#random
    this.#add({ what: 'deploy', ...this.#plan(), schedule: 'default', fault: random.pick(FAULTS) }, 60_000)
    const fate = random.pick(['lost', 'rebooted', 'kept'])
    if (fate === 'lost') this.#add({ what: 'lose', host: 'reporter' })
    if (fate === 'rebooted') {
      this.#add({ what: 'off', host: 'reporter', isClean: random.chance(0.5) })
      this.#add({ what: 'on', host: 'reporter' })
    }
    this.#night()
  }

  #night(): void {
    const random = this.#random
    this.#add({ what: 'all-off', isClean: random.chance(0.5), quietMs: random.pick([0, 2 * LONG_MS]) })
    this.#add({ what: 'on', host: this.#host() }, 100_000)
    this.#add({ what: 'all-on' })
  }

  #newHost(): void {
    this.#rollOut()
    if (this.#random.chance(0.8)) this.#stall()
    if (this.#random.chance(0.2)) this.#night()
    this.#add({ what: 'add' }, LONG_MS)
  }

  #lateHost(): void {
    const host = this.#host()
    this.#add({ what: 'off', host, isClean: this.#random.chance(0.5) })
    this.#rollOut()
    if (this.#random.chance(0.5)) this.#rollOut()
    if (this.#random.chance(0.7)) this.#stall()
    this.#add({ what: 'on', host }, LONG_MS)
  }

  #overtaking(): void {
    const random = this.#random
    for (let left = random.pick([1, 1, 2]); left > 0; left--) {
      if (random.chance(0.5)) this.#stall()
      else this.#add({ what: 'deploy', ...this.#plan() }, random.below(15_000))
      if (random.chance(0.25)) this.#add({ what: 'deploy-side' })
    }
    this.#rollOut()
    if (random.chance(0.7)) this.#add({ what: 'undo' })
  }

  #heldHost(): void {
    this.#add({ what: 'hold', host: this.#host() })
    this.#rollOut()
    this.#rollOut()
  }

  #jumble(): void {
    for (let left = 6; left > 0; left--) this.#add(this.#anyDeed())
  }

  /** Ships a healthy release, and usually gives it the time to reach the hosts. */
  #rollOut(): void {
    const plan = this.#plan()
    const times = { default: 130_000, manual: 2000, window: 600_000, gradual: 100_000, immediate: 50_000 }
    this.#add({ what: 'deploy', ...plan }, times[plan.schedule])
    if (plan.schedule === 'manual') this.#add({ what: 'approve', back: 0 }, times.immediate)
  }

  /** Ships a release that cannot go on. */
  #stall(): void {
    const random = this.#random
    const plan = this.#plan()
    const obstacles: Partial<ReleasePlan>[] = [
      { schedule: 'manual' },
      { schedule: 'window' },
      { schedule: 'default', fault: random.pick(FAULTS) }
    ]
    if (plan.migrateOnce !== undefined)
      obstacles.push({ migrateOnce: { ...plan.migrateOnce, ending: random.pick(ENDINGS) } })
    this.#add({ what: 'deploy', ...plan, ...random.pick(obstacles) })
  }

  #plan(): ReleasePlan {
    const random = this.#random
    const schedule = random.chance(0.7) ? this.#usual : random.pick(SCHEDULES)
    if (!random.chance(this.#migratingShare)) return { schedule }
    return { schedule, migrateOnce: { durationMs: random.pick([50, 3000, 30_000]), ending: 'succeeds' } }
  }

  #anyDeed(): ApplicationDeed {
    const random = this.#random
    const isClean = random.chance(0.5)
    return random.pick<ApplicationDeed>([
      { what: 'deploy', ...this.#plan() },
      { what: 'deploy', ...this.#plan(), fault: random.pick([undefined, ...FAULTS]) },
      { what: random.pick(['approve', 'retry', 'hasten'] as const), back: random.pick([0, 0, 1]) },
      { what: random.pick(['abort', 'abort', 'pause-release'] as const), back: random.pick([0, 0, 1]) },
      { what: random.pick(['undo', 'undo', 'pause', 'resume', 'mend'] as const) },
      { what: random.pick(['deploy-side', 'all-on'] as const) },
      { what: 'add' },
      { what: random.pick(['on', 'on', 'hold', 'lose'] as const), host: this.#host() },
      random.chance(0.7) ? { what: 'off', host: this.#host(), isClean } : { what: 'all-off', isClean, quietMs: 0 }
    ])
  }

  /** Any step may be cut short, or be followed by one that does not belong to the story. */
  #add(deed: ApplicationDeed, usualMs = this.#gap()): void {
    const thenMs = this.#random.chance(0.8) ? usualMs : this.#gap()
    if (this.#random.chance(0.8)) this.steps.push({ ...deed, thenMs })
    else this.steps.push({ ...deed, thenMs: this.#gap() }, { ...this.#anyDeed(), thenMs })
  }

  #gap(): number {
    return this.#random.below(this.#random.pick([1000, 10_000, 30_000, 90_000]))
  }

  #host(): number {
    return this.#random.below(this.hosts)
  }
}

export function drawApplicationEpisode(seed: number): ApplicationEpisode {
  const { hosts, steps } = new Stories(seed)
  return { seed, hosts, steps }
}
