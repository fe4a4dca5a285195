/**
 * Draws an episode in the life of an application: its releases, the operator's commands, and hosts that come and go. An episode
 * consists of a few short stories, with random steps in between. Purely random steps would seldom leave a host two releases behind.
 */
import { Generator } from '../../src/prng.ts'
import type { MigrationPlan } from '../scenario.ts'

/** The number of hosts that an episode can add to its first ones. */
export const SPARE_HOSTS = 2

/** `pinned` names the first host as its canary, `long-soak` keeps its canary alone for five minutes, and `pair` has two. */
export type ScheduleName = 'default' | 'manual' | 'window' | 'gradual' | 'immediate' | 'pinned' | 'long-soak' | 'pair'

/**
 * - `broken`: the release fails its health check on every host, and `fragile` on about half of them.
 * - `errors`: it passes its health check, and fails every request.
 * - `route`: it fails one route, whose requests are too few to move the error rate.
 * - `refuses`: it refuses every request of one route that writes, with status 403.
 * - `flaky`: it fails every third request.
 * - `late`: it works for two minutes, and then fails every request on every host.
 * - `crashes`: it exits a few seconds after each start, and `leaks` after 90 s.
 * - `loses-data`: its migration loses rows on every host.
 * - `destructive`: its `migrateOnce` loses rows, which only the rehearsal of a declared database finds.
 * - `silent`: its responses are wrong but have status 200, so only a smoke test notices.
 */
export type ReleaseFault =
  | 'broken'
  | 'fragile'
  | 'errors'
  | 'route'
  | 'refuses'
  | 'flaky'
  | 'late'
  | 'crashes'
  | 'leaks'
  | 'loses-data'
  | 'destructive'
  | 'silent'

export interface ReleasePlan {
  schedule: ScheduleName
  fault?: ReleaseFault | undefined
  migrateOnce?: MigrationPlan | undefined
  /** How long its smoke test takes, if it has one. */
  smokeTestMs?: number | undefined
  /** Whether its download takes a while. A rollback to it then refers to its bundle. */
  isLarge?: boolean
  /** Whether its packed rollback runs a reverse migration. */
  hasRevert?: boolean | undefined
  /** Whether it declares its database, so that its `migrateOnce` is rehearsed on a copy. */
  hasDatabase?: boolean | undefined
}

/**
 * - `errors`: every request fails.
 * - `partial`: a dependency fails a third of the orders.
 * - `visitor`: somebody repeats a request that fails in every release, and a `scanner` does so with hundreds of paths.
 */
export type RequestTrouble = 'errors' | 'partial' | 'visitor' | 'scanner'

/**
 * The faults that a host, or something that all hosts share, can cause in any release. A `no-copy` of the database leaves its rehearsal incomplete.
 * A host with `duplicates` has rows that no rehearsal sees, and that every migration drops. A `slow-disk` cannot compare its data in time.
 * A host with `no-secrets` keeps its running process, and can start no other release.
 */
export type TroubleKind =
  | Extract<ReleaseFault, 'broken' | 'crashes' | 'leaks'>
  | RequestTrouble
  | 'no-copy'
  | 'duplicates'
  | 'slow-disk'
  | 'no-secrets'

/** The `reporter` is the canary, or the host that last began to try a faulty release. A `bystander` is another host. */
export type HostChoice = number | 'reporter' | 'bystander'

/** A change in the standing of the newest release, or the first rehearsal of its database, or a comparison of its data. It is `proven` once it is good, and has worked on every running host. */
export type Moment = 'rehearsing' | 'comparing' | 'served' | 'halted' | 'cleared' | 'proven'

/** What is killed when a command of a recovery begins or ends. */
export interface RecoveryAmbush {
  kills: 'peer' | 'process'
  step: 'copy' | 'warm' | 'drain' | 'transform' | 'prove' | 'serve'
  side: 'begins' | 'ends'
}

export type ApplicationDeed =
  | ({ what: 'deploy' } & ReleasePlan)
  /** `back` counts the releases from the newest one. */
  | { what: 'approve' | 'abort' | 'retry' | 'hasten' | 'pause-release'; back: number }
  /** `skip-rehearsal` is `hasten --skip-database-rehearsal`, and `skip-comparison` is `hasten --skip-data-comparison`. */
  | { what: 'accept' | 'skip-rehearsal' | 'skip-comparison' | 'migrate-again'; back: number }
  | { what: 'undo' | 'pause' | 'resume' | 'deploy-side' | 'add' | 'all-on' | 'back-up' }
  /** `undo --to`. */
  | { what: 'undo-to'; back: number; isForced: boolean }
  /** The operator wants working code again, and follows what the status and `undo` print. */
  | { what: 'go-back' }
  /** The end of `deploy --undo-on-failure`, whose last line the operator follows. */
  | { what: 'undo-on-failure' }
  /** The cause of all faults so far goes away, as if it had been a dependency. */
  | { what: 'mend' }
  /** The operator waits until a remedy says to deploy a correction, spends `fixingMs` on the code, and follows the remedy. */
  | { what: 'correct'; fixingMs: number }
  | { what: 'on' | 'hold' | 'lose'; host: HostChoice }
  /** `remove` loses a host and tells the fleet so. `restore` restarts it from the last `back-up`, and `damage` with unreadable reports. */
  | { what: 'remove' | 'restore' | 'damage'; host: HostChoice }
  /** `back` counts the host's earlier states from the newest one. */
  | { what: 'recover'; host: HostChoice; back: number; ambush?: RecoveryAmbush }
  | { what: 'trouble'; kind: TroubleKind; host: HostChoice | 'all'; lastsMs: number }
  | { what: 'off'; host: HostChoice; isClean: boolean }
  /** No request arrives for `quietMs`, so the hosts that return have nothing to report at first. */
  | { what: 'all-off'; isClean: boolean; quietMs: number }

/**
 * `thenMs` passes before the next step, unless the moment `until` comes first. `sideAtMs` is the time after the deed at which another
 * service is deployed. An episode that has it is also played without it, and must end alike (law 11).
 */
export type ApplicationStep = ApplicationDeed & { thenMs: number; until?: Moment; sideAtMs?: number | undefined }

export interface ApplicationEpisode {
  seed: number
  hosts: number
  steps: ApplicationStep[]
  /** The hosts without a sandbox. @default none */
  unconfined?: number[]
  /** Whether every start of the application empties a table. @default false */
  clearsSessions?: boolean
  /** Leaves out the release that follows the recovery, to save CPU time. */
  endsWhenHealthy?: boolean
}

/** One seed in this many is a history for law 11. */
const COMPARED_EVERY = 5
/** One of this many other seeds ends with a migration that loses data. */
const LOSING_EVERY = 2
/** One of this many other seeds has a rollback with `revert`. */
const REVERTED_EVERY = 7
/** This is long enough for a roll-out, and for the laws that judge a fleet at rest. */
const LONG_MS = 200_000
const SCHEDULES: readonly ScheduleName[] = ['default', 'default', 'manual', 'window', 'gradual', 'immediate']
const FAULTS: readonly ReleaseFault[] = ['broken', 'fragile', 'errors', 'errors', 'crashes', 'loses-data']
/** A release with one of these faults gets onto its canaries, and breaks them. */
const SERVING_FAULTS: readonly ReleaseFault[] = ['errors', 'crashes', 'silent', 'silent']
const PARTIAL_TROUBLES: readonly TroubleKind[] = ['partial', 'visitor', 'scanner', 'leaks']
const TROUBLES: readonly TroubleKind[] = [
  'broken',
  'broken',
  'errors',
  'errors',
  'crashes',
  'crashes',
  ...PARTIAL_TROUBLES
]
const ROLL_OUT_MS: Record<ScheduleName, number> = {
  default: 130_000,
  manual: 2000,
  window: 600_000,
  gradual: 100_000,
  immediate: 50_000,
  pinned: 130_000,
  'long-soak': 370_000,
  pair: 130_000
}
const MOMENTS: readonly Moment[] = ['served', 'halted', 'cleared']
/** The longest test outlasts the usual soak. */
const SMOKE_TESTS_MS = [500, 20_000, 80_000]
const MIGRATION: MigrationPlan = { durationMs: 3000, ending: 'succeeds' }
const ENDINGS: readonly MigrationPlan['ending'][] = ['fails', 'fails', 'hangs']

class Stories {
  hosts: number
  readonly steps: ApplicationStep[] = []
  readonly #random: Generator
  readonly #usual: ScheduleName
  readonly #migratingShare: number
  /** The chance that a step is cut short, and also that a step from outside the story follows it. */
  #noise: number

  /** @param turn selects the first story */
  constructor(seed: number, turn: number) {
    const random = new Generator(seed, 90)
    this.#random = random
    this.hosts = random.pick([1, 2, 2, 2, 3, 3, 3, 3, 3, 3, 4, 4])
    this.#usual = random.pick(SCHEDULES)
    this.#migratingShare = random.pick([0, 0, 0.6, 1])
    this.steps.push({ what: 'deploy', ...this.#plan(), thenMs: random.chance(0.9) ? 60_000 : this.#gap() })
    const stories = [
      this.#jumble,
      this.#haltedNight,
      this.#haltedSoak,
      this.#troubledHost,
      this.#removedReporter,
      this.#waitingRun,
      this.#restoredReporter,
      this.#lateHost,
      this.#outage,
      this.#overtaking,
      this.#newHost,
      this.#outdatedHost,
      this.#failingEverywhere,
      this.#partialOutage,
      this.#slowCrashes,
      this.#laterWave,
      this.#overtakenFault,
      this.#failedSmokeTest,
      this.#rehearsedMigrations,
      this.#badStreak,
      this.#hiddenFault,
      this.#distantReturn,
      this.#undoneSoak
    ]
    // Consecutive seeds take the stories in turn, and disturb them little, so that a small batch meets the premise of every law.
    this.#noise = 0.04
    // These two need a sound fleet, which another story seldom leaves behind.
    if (turn % 5 < 2) this.#badStreak()
    if (turn % 5 === 2) this.#strandedHost()
    stories[turn % stories.length]!.call(this)
    this.#noise = 0.2
    if (random.chance(0.6)) random.pick(stories).call(this)
    for (const step of this.steps)
      if (step.what === 'deploy' && step.fault === 'errors' && random.chance(0.4))
        step.fault = random.pick(['route', 'route', 'route', 'refuses', 'refuses', 'flaky'] as const)
    if (random.chance(0.25))
      for (const step of this.steps) if (step.what === 'deploy') step.smokeTestMs ??= random.pick(SMOKE_TESTS_MS)
    if (random.chance(0.3)) for (const step of this.steps) if (step.what === 'deploy') step.hasDatabase = true
    if (random.chance(0.3)) for (const step of this.steps) if (step.what === 'deploy') step.isLarge = random.chance(0.6)
    if (turn % 7 === 0) this.#skippedLargeRelease()
    if (turn % 11 === 0) this.#strandedHost()
    if (turn % 6 === 1) this.#missingSecrets()
    if (turn % 8 === 2) this.#visitedCanary()
    if (turn % 5 === 3) this.#watchedRelease()
  }

  /**
   * A migration loses data on all hosts or on one, or a host cannot compare it. The comparison may be interrupted, and a host may
   * miss the release and the operator's decision.
   */
  addComparedMigration(): void {
    const random = this.#random
    const cause = random.pick(['loses-data', 'duplicates', 'duplicates', 'slow-disk'] as const)
    const schedule = random.pick(['default', 'pinned', 'immediate'] as const)
    const isMissed = this.hosts > 1 && random.chance(0.3)
    this.#add({ what: 'all-on' }, 20_000)
    if (isMissed) this.#add({ what: 'off', host: 1, isClean: true }, 20_000)
    if (cause !== 'loses-data') {
      const host = random.chance(0.3) ? 'all' : this.hosts - 1
      this.#add({ what: 'trouble', kind: cause, host, lastsMs: random.pick([LONG_MS, 5 * LONG_MS]) }, 0)
    }
    this.#add({ what: 'deploy', schedule, fault: cause === 'loses-data' ? cause : undefined }, 60_000, 'comparing')
    if (random.chance(0.3)) {
      this.#add({ what: 'off', host: 'reporter', isClean: random.chance(0.3) }, 1000)
      this.#add({ what: 'on', host: 'reporter' }, 0)
    } else if (random.chance(0.5))
      this.#add({ what: random.pick(['hasten', 'hasten', 'skip-comparison', 'abort'] as const), back: 0 }, 1000)
    this.#add({ what: 'resume' }, ROLL_OUT_MS[schedule])
    this.#add({ what: random.pick(['accept', 'accept', 'accept', 'retry'] as const), back: 0 }, 90_000)
    if (isMissed) this.#add({ what: 'deploy', schedule: 'immediate' }, 60_000)
    this.#add({ what: 'all-on' }, 60_000)
  }

  /** A host misses a rollback with `revert` and the release after it, and may return while that release still waits. */
  addMissedRevert(): void {
    this.#needSecondHost()
    const random = this.#random
    const host = this.#host()
    this.#add({ what: 'all-on' }, 20_000)
    this.#add({ what: 'deploy', schedule: 'immediate', hasRevert: true }, 60_000)
    this.#add({ what: 'off', host, isClean: random.chance(0.5) }, 0)
    this.#add({ what: 'undo' }, 60_000)
    const fault = random.chance(0.2) ? random.pick(FAULTS) : undefined
    this.#add({ what: 'deploy', schedule: random.pick(SCHEDULES), fault }, random.below(90_000))
    this.#add({ what: 'on', host }, LONG_MS)
  }

  /** A host returns after a large release and its fix, and may restart or be rolled back before it has the large one. */
  #skippedLargeRelease(): void {
    this.#needSecondHost()
    const random = this.#random
    const host = this.#host()
    this.#add({ what: 'off', host, isClean: true }, 0)
    this.#add({ what: 'deploy', schedule: 'immediate', isLarge: true }, LONG_MS, 'cleared')
    this.#add({ what: 'deploy', schedule: random.pick(['immediate', 'gradual'] as const) }, LONG_MS, 'served')
    this.#add({ what: 'on', host }, random.below(30_000))
    if (random.chance(0.4)) this.#night()
    if (random.chance(0.6)) this.#add({ what: 'undo' })
    this.#add({ what: 'all-on' }, LONG_MS)
  }

  #halt(fault = this.#random.pick(FAULTS)): void {
    this.#add({ what: 'deploy', ...this.#plan(), schedule: 'default', fault }, 90_000, 'halted')
  }

  #haltedNight(): void {
    const random = this.#random
    this.#halt()
    if (random.chance(0.4)) this.#add({ what: 'lose', host: 'reporter' })
    this.#night('bystander')
    this.#add({ what: 'damage', host: 'bystander' }, 40_000)
  }

  /** The canary keeps serving a halted release, a host that has not heard of it arrives, and the fault may go away. */
  #haltedSoak(): void {
    const random = this.#random
    this.#halt('errors')
    this.#add({ what: 'add' }, 80_000)
    if (random.chance(0.5)) this.#add({ what: 'damage', host: 'bystander' })
    if (random.chance(0.6)) this.#add({ what: 'mend' }, LONG_MS)
    else this.#add({ what: 'correct', fixingMs: 0 })
  }

  #removedReporter(): void {
    this.#needSecondHost()
    const random = this.#random
    this.#add({ what: 'back-up' }, 0)
    this.#halt()
    this.#add({ what: 'remove', host: 'reporter' }, 30_000)
    if (random.chance(0.3)) this.#add({ what: 'restore', host: 'bystander' }, 30_000)
    if (random.chance(0.5)) this.#add({ what: 'add' }, 30_000)
    if (random.chance(0.3)) this.#night()
    this.#retry()
  }

  #restoredReporter(): void {
    this.#needSecondHost()
    const random = this.#random
    this.#add({ what: 'back-up' }, 0)
    this.#halt()
    this.#add({ what: 'restore', host: 'reporter' }, 40_000)
    if (random.chance(0.3)) this.#night()
    if (random.chance(0.6)) this.#add({ what: random.pick(['lose', 'remove'] as const), host: 'reporter' }, 20_000)
    if (random.chance(0.7)) this.#retry()
  }

  #needSecondHost(): void {
    this.hosts = Math.max(2, this.hosts)
  }

  #retry(): void {
    if (this.#random.chance(0.6)) this.#add({ what: 'mend' }, 0)
    this.#add({ what: 'retry', back: 0 }, 60_000)
  }

  /** A release without a soak is cleared before its fault shows. */
  #failingEverywhere(): void {
    const random = this.#random
    this.#add({ what: 'back-up' }, 0)
    this.#add(
      { what: 'deploy', schedule: 'gradual', fault: random.pick(['errors', 'crashes'] as const) },
      90_000,
      'halted'
    )
    this.#add({ what: 'add' }, 30_000)
    this.#add({ what: random.pick(['lose', 'remove', 'restore'] as const), host: 'reporter' })
    if (random.chance(0.5)) this.#night()
  }

  /** A good release fails on one host. */
  #troubledHost(): void {
    const random = this.#random
    const host = this.#host()
    const kind = random.pick(TROUBLES)
    const isLate = kind === 'broken' || random.chance(0.2)
    if (isLate) this.#add({ what: 'off', host, isClean: true })
    this.#prove()
    this.#add({ what: 'trouble', kind, host, lastsMs: 2 * LONG_MS }, isLate ? 0 : 50_000)
    if (isLate) this.#add({ what: 'on', host }, 70_000)
    if (random.chance(0.4)) this.#add({ what: 'lose', host })
    this.#relyOnRelease()
  }

  /** One host cannot install a good release, so the next migration would wait for that host. */
  #strandedHost(): void {
    this.#needSecondHost()
    const host = this.hosts - 1
    this.#add({ what: 'off', host, isClean: true })
    this.#add({ what: 'deploy', schedule: 'default', migrateOnce: MIGRATION }, 2 * LONG_MS, 'proven')
    this.#add({ what: 'trouble', kind: 'broken', host, lastsMs: 60_000 }, 0)
    this.#add({ what: 'on', host }, 70_000)
    if (this.#random.chance(0.4)) this.#dropMigration()
    this.#add({ what: 'correct', fixingMs: 0 })
  }

  /** A release without a migration builds on one whose migration is still waiting. */
  #dropMigration(): void {
    this.#add({ what: 'deploy', schedule: 'default', migrateOnce: MIGRATION }, 20_000)
    this.#add({ what: 'deploy', schedule: 'default' }, 20_000)
    if (this.#random.chance(0.7)) this.#add({ what: 'abort', back: 0 }, 20_000)
  }

  /** A visitor requests a URL that fails in every release, while a release is on its canary. */
  #visitedCanary(): void {
    this.#needSecondHost()
    const random = this.#random
    const host = random.pick(['all', 'all', 'all', 'reporter'] as const)
    this.#add({ what: 'all-on' }, 20_000)
    this.#add({ what: 'deploy', schedule: 'default' }, 90_000, 'served')
    this.#add({ what: 'trouble', kind: 'visitor', host, lastsMs: random.pick([20_000, 60_000]) }, 2 * LONG_MS)
  }

  /** A new or restored host gets its secrets only after a release has arrived, and must then catch up by itself. */
  #missingSecrets(): void {
    const random = this.#random
    const host = this.#host()
    this.#add({ what: 'all-on' }, 20_000)
    this.#add({ what: 'back-up' }, 0)
    this.#add({ what: 'trouble', kind: 'no-secrets', host, lastsMs: random.pick([60_000, LONG_MS]) }, 0)
    this.#add({ what: 'deploy', ...this.#plan() }, 50_000)
    if (random.chance(0.5)) this.#add({ what: 'restore', host }, 30_000)
    this.#add({ what: 'all-on' }, 2 * LONG_MS)
  }

  #outage(): void {
    const random = this.#random
    const kind = random.pick(['errors', 'crashes'] as const)
    this.#prove()
    this.#add({ what: 'trouble', kind, host: 'all', lastsMs: 60_000 }, 60_000)
    this.#relyOnRelease()
  }

  /** Some requests of a good release fail, or its processes crash now and then. */
  #partialOutage(): void {
    const random = this.#random
    const host = random.pick(['all', 'all', this.#host()] as const)
    const kind = random.pick(PARTIAL_TROUBLES)
    this.#prove()
    this.#add({ what: 'trouble', kind, host, lastsMs: LONG_MS }, kind === 'leaks' ? 150_000 : 70_000)
    this.#relyOnRelease()
  }

  /** A canary crashes every 90 s of its soak. */
  #slowCrashes(): void {
    this.#needSecondHost()
    const random = this.#random
    const migrateOnce = random.chance(0.8) ? MIGRATION : undefined
    this.#add(
      { what: 'deploy', schedule: 'long-soak', fault: 'leaks', migrateOnce },
      random.pick([LONG_MS, 2 * LONG_MS])
    )
    if (random.chance(0.2)) this.#night()
    this.#add({ what: 'correct', fixingMs: random.below(90_000) })
  }

  /** A release with a migration begins to fail after it is cleared, while a host still lacks it. */
  #laterWave(): void {
    this.hosts = Math.max(3, this.hosts)
    const random = this.#random
    const fault = random.chance(0.7) ? 'late' : undefined
    this.#add({ what: 'hold', host: this.hosts - 1 }, 1000)
    this.#add({ what: 'deploy', schedule: 'pinned', fault, migrateOnce: MIGRATION }, LONG_MS)
    if (fault === undefined)
      this.#add(
        { what: 'trouble', kind: random.pick(['errors', 'crashes'] as const), host: 1, lastsMs: 2 * LONG_MS },
        60_000
      )
    this.#add({ what: 'resume' }, 20_000)
    this.#add({ what: 'correct', fixingMs: random.below(30_000) })
  }

  /** A release turns out to be faulty after the next one has been packed, or has reached the hosts. */
  #overtakenFault(): void {
    this.#needSecondHost()
    this.#add({ what: 'deploy', schedule: 'long-soak', fault: 'late' }, 90_000, 'served')
    this.#add({ what: 'deploy', schedule: 'manual' }, LONG_MS)
    this.#add({ what: 'approve', back: 0 }, 100_000)
    if (this.#random.chance(0.5)) {
      this.#rollOut()
      this.#add({ what: 'abort', back: 1 }, 20_000)
      this.#rollOut()
    }
    this.#add({ what: 'undo' })
  }

  /** Only its smoke test shows that a release is broken, and its first host may then disappear or move on. */
  #failedSmokeTest(): void {
    this.#needSecondHost()
    const random = this.#random
    const plan = { ...this.#plan(), smokeTestMs: random.pick(SMOKE_TESTS_MS) }
    const schedule = random.pick(['default', 'gradual', 'immediate'] as const)
    this.#add({ what: 'back-up' }, 0)
    this.#add({ what: 'deploy', ...plan, schedule, fault: 'silent' }, LONG_MS)
    if (random.chance(0.5)) this.#add({ what: random.pick(['remove', 'restore'] as const), host: 'reporter' }, 30_000)
    if (random.chance(0.4)) this.#night('bystander')
    if (random.chance(0.3)) this.#add({ what: 'add' }, 30_000)
    this.#retry()
    this.#add(
      random.pick<ApplicationDeed>([{ what: 'hasten', back: 0 }, { what: 'undo' }, { what: 'deploy', ...plan }])
    )
  }

  /** The fixes of a bad release are bad too. One may arrive before the release before it has been judged. */
  #badStreak(): void {
    this.#needSecondHost()
    const random = this.#random
    if (random.chance(0.3)) this.#prove()
    const schedule = random.pick(['default', 'default', 'default', 'pair'] as const)
    for (let left = random.pick([2, 3, 3]); left > 0; left--) {
      const fault = random.pick(SERVING_FAULTS)
      const smokeTestMs = fault === 'silent' ? random.pick(SMOKE_TESTS_MS) : undefined
      const until = random.pick(['served', 'halted'] as const)
      this.#add({ what: 'deploy', ...this.#plan(), schedule, fault, smokeTestMs }, 60_000, until)
      if (random.chance(0.15)) this.#add({ what: 'deploy-side' })
      if (random.chance(0.1)) this.#add({ what: 'hold', host: 'reporter' })
      if (random.chance(0.1)) this.#add({ what: 'off', host: 'reporter', isClean: true })
    }
    this.#add(random.chance(0.75) ? { what: 'go-back' } : { what: 'correct', fixingMs: 0 })
  }

  /** A bad release is deployed with `--undo-on-failure`. */
  #watchedRelease(): void {
    this.#add({ what: 'all-on' }, 20_000)
    this.#halt(this.#random.pick(['errors', 'crashes', 'broken'] as const))
    this.#add({ what: 'undo-on-failure' }, 60_000)
  }

  /** No peer sees the fault of a release, and its hasty fix is bad too. */
  #hiddenFault(): void {
    const random = this.#random
    if (random.chance(0.4)) this.#prove()
    this.#rollOut({ ...this.#plan(), schedule: 'immediate', fault: 'silent' })
    if (random.chance(0.25)) this.#add({ what: 'deploy-side' })
    this.#halt()
    this.#add({ what: 'go-back' })
    if (random.chance(0.5)) this.#rollOut()
  }

  /** The operator names a release far back, while one host is offline and another one has yet to be added. */
  #distantReturn(): void {
    this.#needSecondHost()
    const random = this.#random
    const releases = random.pick([2, 3, 4])
    const offAt = random.below(releases + 1)
    for (let at = 0; at < releases; at++) {
      if (at === offAt) this.#add({ what: 'off', host: this.hosts - 1, isClean: true })
      this.#rollOut({ ...this.#plan(), schedule: random.pick(['immediate', 'gradual'] as const) })
      if (random.chance(0.15)) this.#add({ what: 'deploy-side' })
    }
    if (random.chance(0.3)) this.#stall()
    this.#add({ what: 'undo-to', back: 2 + random.below(releases - 1), isForced: false })
    if (random.chance(0.5)) this.#add({ what: 'add' })
    this.#add({ what: 'all-on' }, LONG_MS)
    if (random.chance(0.3)) this.#add(this.#anyReturn())
    this.#rollOut()
  }

  /** The release after one that is still soaking is undone. A host may be held while the canary is chosen. */
  #undoneSoak(): void {
    this.#needSecondHost()
    const random = this.#random
    const isHeld = random.chance(0.7)
    if (isHeld) this.#add({ what: 'hold', host: this.#host() }, 1000)
    this.#add({ what: 'deploy', schedule: 'long-soak' }, LONG_MS, 'served')
    this.#add({ what: isHeld ? 'resume' : 'all-on' }, random.pick([30_000, 90_000]))
    if (random.chance(0.3)) this.#add({ what: 'off', host: 'bystander', isClean: true }, 30_000)
    this.#stall()
    this.#add({ what: 'undo' }, 60_000)
  }

  #anyReturn(): ApplicationDeed {
    return { what: 'undo-to', back: 1 + this.#random.below(4), isForced: this.#random.chance(0.3) }
  }

  #rehearsedMigrations(): void {
    const acts = [this.#abandonedMigration, this.#acceptedMigration, this.#repeatedMigration]
    for (const act of this.#random.shuffle(acts)) act.call(this)
    // This comes last, because a restart can leave a run unknown, and no later release is rehearsed then.
    this.#interruptedRehearsal()
  }

  /** The next release takes the place of one that its rehearsal has halted. */
  #abandonedMigration(): void {
    const random = this.#random
    this.#haltMigration()
    if (random.chance(0.5)) this.#add({ what: random.pick(['hasten', 'retry'] as const), back: 0 }, 40_000)
    if (random.chance(0.3)) this.#add(random.pick<ApplicationDeed>([{ what: 'abort', back: 0 }, { what: 'undo' }]))
    if (random.chance(0.3)) this.#add({ what: 'correct', fixingMs: 0 }, 40_000)
    else this.#add({ what: 'deploy', ...this.#planRehearsed() }, 60_000)
    if (random.chance(0.3)) this.#add({ what: random.pick(['accept', 'skip-rehearsal'] as const), back: 1 })
  }

  #acceptedMigration(): void {
    const random = this.#random
    this.#haltMigration()
    if (random.chance(0.3)) this.#add({ what: 'skip-rehearsal', back: 0 }, 20_000)
    this.#add({ what: 'accept', back: 0 }, 90_000, 'cleared')
    if (random.chance(0.3)) this.#add({ what: 'undo' })
  }

  /** A run that has failed may have changed the schema, so its earlier rehearsal no longer counts. */
  #repeatedMigration(): void {
    this.#add({ what: 'deploy', ...this.#planRehearsed(), migrateOnce: { ...MIGRATION, ending: 'fails' } }, 90_000)
    this.#add({ what: 'migrate-again', back: 0 }, 90_000, 'cleared')
  }

  #haltMigration(): void {
    this.#beginRehearsal()
    this.#add(this.#random.pick<ApplicationDeed>([{ what: 'hasten', back: 0 }, { what: 'all-on' }]), 40_000)
  }

  /** Ships a release whose rehearsal will find lost rows, or be incomplete. */
  #beginRehearsal(): void {
    const random = this.#random
    const fault = random.chance(0.6) ? 'destructive' : undefined
    // The first host has the runs, unless the operator has moved them.
    if (fault === undefined || random.chance(0.2))
      this.#add({ what: 'trouble', kind: 'no-copy', host: 0, lastsMs: random.pick([60_000, LONG_MS]) }, 0)
    this.#add({ what: 'deploy', ...this.#planRehearsed(), fault }, 90_000, 'rehearsing')
  }

  #interruptedRehearsal(): void {
    const random = this.#random
    this.#beginRehearsal()
    if (random.chance(0.4)) this.#add({ what: random.pick(['hasten', 'skip-rehearsal'] as const), back: 0 })
    const host = random.pick(['reporter', 'reporter', 'bystander'] as const)
    this.#add({ what: 'off', host, isClean: random.chance(0.7) })
    this.#add({ what: 'all-on' }, 50_000)
    if (random.chance(0.2)) this.#night()
    if (random.chance(0.5)) this.#retry()
    if (random.chance(0.5)) this.#add({ what: 'accept', back: 0 })
  }

  #planRehearsed(): ReleasePlan {
    const schedule = this.#random.pick(['default', 'gradual', 'immediate', 'immediate'] as const)
    return { schedule, migrateOnce: MIGRATION, hasDatabase: true }
  }

  #prove(): void {
    const schedule = this.#random.pick(['default', 'default', 'gradual'] as const)
    this.#add({ what: 'deploy', ...this.#plan(), schedule }, 2 * LONG_MS, 'proven')
  }

  /** A new host and a rollback both need the good release. */
  #relyOnRelease(): void {
    const random = this.#random
    if (random.chance(0.3)) this.#night()
    if (random.chance(0.8)) this.#add({ what: 'add' }, random.pick([10_000, LONG_MS]))
    this.#add({ what: 'deploy', ...this.#plan() })
    if (random.chance(0.5)) this.#add({ what: 'undo' })
  }

  /** A migration waits for a host that lacks the preceding release, which then fails. */
  #waitingRun(): void {
    this.#needSecondHost()
    const random = this.#random
    this.#add({ what: 'deploy', ...this.#plan(), schedule: 'default' }, 90_000, 'served')
    this.#add({ what: 'hold', host: 'bystander' }, random.pick([0, 100_000]))
    this.#add({ what: 'deploy-side' }, 2000)
    this.#add({ what: 'deploy', schedule: 'default', migrateOnce: MIGRATION }, 10_000)
    const kind = random.pick(['errors', 'crashes'] as const)
    this.#add({ what: 'trouble', kind, host: random.pick(['reporter', 'all'] as const), lastsMs: 60_000 }, 80_000)
  }

  /** A host returns after the database has moved on by two releases. */
  #outdatedHost(): void {
    this.#needSecondHost()
    const host = this.#host()
    this.#add({ what: 'hold', host }, 1000)
    this.#add({ what: 'off', host, isClean: true })
    this.#add({ what: 'deploy', schedule: 'immediate' }, 50_000)
    this.#rollOut({ ...this.#plan(), migrateOnce: MIGRATION })
    this.#add({ what: 'on', host }, LONG_MS)
    this.#stall()
    this.#add({ what: 'resume' })
  }

  #night(first: HostChoice = this.#host()): void {
    const random = this.#random
    this.#add({ what: 'all-off', isClean: random.chance(0.5), quietMs: random.pick([0, 2 * LONG_MS]) })
    this.#add({ what: 'on', host: first }, 100_000)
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
    const isHeld = this.#random.chance(0.25)
    this.#add(isHeld ? { what: 'hold', host } : { what: 'off', host, isClean: this.#random.chance(0.5) })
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

  #jumble(): void {
    for (let left = 6; left > 0; left--) this.#add(this.#anyDeed())
  }

  /** Ships a healthy release, and usually gives it the time to reach the hosts. */
  #rollOut(plan = this.#plan()): void {
    this.#add({ what: 'deploy', ...plan }, ROLL_OUT_MS[plan.schedule])
    if (plan.schedule === 'manual') this.#add({ what: 'approve', back: 0 }, ROLL_OUT_MS.immediate)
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
      { what: random.pick(['deploy-side', 'all-on', 'back-up'] as const) },
      random.chance(0.6) ? this.#anyReturn() : { what: 'go-back' },
      { what: 'add' },
      { what: random.pick(['remove', 'restore', 'damage'] as const), host: this.#host() },
      {
        what: 'trouble',
        kind: random.pick(TROUBLES),
        host: random.pick([this.#host(), 'all'] as const),
        lastsMs: 60_000
      },
      { what: random.pick(['on', 'on', 'hold', 'lose'] as const), host: this.#host() },
      random.chance(0.7) ? { what: 'off', host: this.#host(), isClean } : { what: 'all-off', isClean, quietMs: 0 }
    ])
  }

  /** Any step may be cut short, or be followed by one that does not belong to the story. */
  #add(deed: ApplicationDeed, usualMs = this.#gap(), until?: Moment): void {
    const random = this.#random
    const wait = random.chance(this.#noise) ? this.#interruption(deed) : { thenMs: usualMs, ...(until && { until }) }
    if (random.chance(this.#noise))
      this.steps.push({ ...deed, ...this.#interruption(deed) }, { ...this.#anyDeed(), ...wait })
    else this.steps.push({ ...deed, ...wait })
  }

  /** A roll-out is usually interrupted just when its release changes its standing. */
  #interruption({ what }: ApplicationDeed): Pick<ApplicationStep, 'thenMs' | 'until'> {
    const isAimed = what === 'deploy' && this.#random.chance(0.7)
    return isAimed ? { thenMs: 90_000, until: this.#random.pick(MOMENTS) } : { thenMs: this.#gap() }
  }

  #gap(): number {
    return this.#random.below(this.#random.pick([1000, 10_000, 30_000, 90_000]))
  }

  #host(): number {
    return this.#random.below(this.hosts)
  }
}

const RESTING_MS = 180_000
const EVEN_FAULTS: readonly ReleaseFault[] = ['flaky', 'flaky', 'errors', 'route', 'crashes', 'broken', 'loses-data']

/**
 * Draws a history that is played with and without another service. That service changes every hash and every random delay, so the
 * history leaves nothing to chance: it names its canary, its faults strike every host alike, and the fleet comes to rest after each step.
 */
function drawComparedHistory(seed: number): ApplicationEpisode {
  const random = new Generator(seed, 93)
  const hosts = random.pick([2, 2, 3])
  const release = {
    what: 'deploy',
    schedule: 'pinned',
    migrateOnce: random.chance(0.3) ? MIGRATION : undefined
  } as const
  const faulty = { ...release, fault: random.pick(EVEN_FAULTS) }
  const abort = { what: 'abort', back: 0 } as const
  const undo = { what: 'undo' } as const
  const stories: ApplicationDeed[][] = [
    [faulty, faulty],
    [faulty, faulty, release, undo],
    [faulty, release, undo],
    [release, faulty, undo],
    [release, faulty, abort, undo],
    [release, release, abort, undo],
    [release, abort, release, undo],
    [release, undo, release],
    [{ ...release, schedule: 'manual' }, release, undo],
    [{ ...faulty, schedule: 'immediate' }, release, undo]
  ]
  const story = random.pick(stories).map((deed): ApplicationStep => ({ ...deed, thenMs: RESTING_MS }))
  for (let left = random.pick([1, 2, 2]); left > 0; left--)
    random.pick(story.slice(0, -1)).sideAtMs = random.below(random.pick([1000, 20_000, 120_000]))
  if (random.chance(0.6)) {
    const host = hosts - 1
    story.splice(random.below(2), 0, { what: 'off', host, isClean: true, thenMs: 30_000 })
    story.push({ what: 'on', host, thenMs: RESTING_MS })
  }
  if (random.chance(0.4)) story.push({ what: 'add', thenMs: RESTING_MS })
  return { seed, hosts, steps: [{ ...release, thenMs: 90_000 }, ...story], endsWhenHealthy: true }
}

export function drawApplicationEpisode(seed: number): ApplicationEpisode {
  if (seed % COMPARED_EVERY === 0) return drawComparedHistory(seed)
  const stories = new Stories(seed, seed - Math.ceil(seed / COMPARED_EVERY))
  if (seed % REVERTED_EVERY === 0) stories.addMissedRevert()
  const random = new Generator(seed, 92)
  const episode = { seed, hosts: stories.hosts, steps: stories.steps, endsWhenHealthy: random.chance(0.5) }
  if (seed % LOSING_EVERY !== 0) return episode
  stories.addComparedMigration()
  const share = random.pick([0, 0, 0.5, 1])
  const all = Array.from({ length: stories.hosts + SPARE_HOSTS }, (_, at) => at)
  return { ...episode, unconfined: all.filter(() => random.chance(share)), clearsSessions: random.chance(0.4) }
}
