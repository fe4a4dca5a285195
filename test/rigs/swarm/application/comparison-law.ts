/**
 * Gives the hosts different data, plays their comparisons, and judges law 19: no host commits a version that has lost some of its data
 * unless an operator has accepted that, no host halts for anything else, and none keeps repeating a comparison that cannot run (SPEC L55).
 * What an attempt has lost is decided when its version starts, so the law holds whether or not the peer asks for a comparison.
 */
import type { Machine } from '../../../../sim/machine/machine.ts'
import type { Peer } from '../../../../src/overlay/peer.ts'
import { failedComparisonId, type HaltingFinding, uncomparedDataId } from '../../../../src/upgrade/peer-rehearsal.ts'
import { FINDING_IDS } from '../daemon.ts'
import { OBJECT, type ShippedRelease } from './chronicle.ts'
import type { Observations } from './observations.ts'

const lossOf = (id: string): HaltingFinding => ({ id, rank: 'data', level: 'data', text: 'rows went missing' })

const ITEMS = lossOf(FINDING_IDS.data)
const DUPLICATES = lossOf(`${OBJECT}:lost:table:notes`)
const SESSIONS = lossOf(`${OBJECT}:lost:table:sessions`)
const AT_LIMIT: HaltingFinding = {
  id: failedComparisonId(OBJECT, 'time'),
  rank: 'unknown',
  level: 'data',
  text: 'the comparison ran out of time'
}

/** Each try stops the service. A host may try again when a `retry` arrives late, and when an earlier release becomes current. */
const MAX_TRIES_IN_VAIN = 3

/** The versions whose migrations an attempt has run, and what they have lost. */
interface Attempt {
  readonly releases: readonly ShippedRelease[]
  readonly losses: readonly HaltingFinding[]
  hasBeenUnreadable?: true
}

const isAccepted = ({ releases }: Attempt, { id }: HaltingFinding): boolean =>
  releases.some(({ accepted }) => accepted.has(id))

export class HostData {
  readonly #seen: Observations
  readonly #clearsSessions: boolean
  readonly #attempts = new Map<Machine, Attempt>()
  /** The hosts that have seen their old version clear its sessions. A real one stores that. */
  readonly #learned = new Set<Machine>()
  /** How often a process has failed to compare a version since the operator last signed something. */
  readonly #triesInVain = new Map<string, number>()

  constructor(seen: Observations, clearsSessions: boolean) {
    this.#seen = seen
    this.#clearsSessions = clearsSessions
  }

  /** A version has started on a host's migrated data. Rollbacks and first installations have their own rules. */
  onStarted(machine: Machine, release: ShippedRelease): void {
    const { chronicle, troubles } = this.#seen
    const held = chronicle.installed.get(machine.index) ?? 0
    this.#attempts.delete(machine)
    if (held === 0 || release.origin !== release.version) return
    const releases = chronicle.releases.filter(({ version }) => held < version && version <= release.version)
    const attempt = { releases, losses: [] as HaltingFinding[] }
    // A migration whose loss the operator has accepted stays in the later releases. Any other is fixed by the next one.
    const hasItsFault = (one: ShippedRelease): boolean => one === release || one.accepted.has(ITEMS.id)
    if (releases.filter(hasItsFault).some(({ version }) => chronicle.faultOf(version) === 'loses-data'))
      attempt.losses.push(ITEMS)
    const dropsDuplicates = troubles.find('duplicates', machine) !== undefined
    if (dropsDuplicates) attempt.losses.push(DUPLICATES)
    if (dropsDuplicates) troubles.strike('duplicates', machine, release)
    this.#attempts.set(machine, attempt)
  }

  /** Returns what the comparison of the host's attempt will find. */
  compare(machine: Machine, release: ShippedRelease): HaltingFinding[] {
    const attempt = this.#attempts.get(machine)!
    release.wasCompared = true
    if (this.#seen.troubles.find('slow-disk', machine) !== undefined) {
      // That may hold the roll-out up, but it is no reason to suspect the release.
      release.wasTroubled = true
      attempt.hasBeenUnreadable = true
      this.#judgeRepetition(machine, release)
      return [AT_LIMIT]
    }
    return [...attempt.losses, ...(this.#clearsSessions && !this.#learned.has(machine) ? [SESSIONS] : [])]
  }

  #judgeRepetition(machine: Machine, { version }: ShippedRelease): void {
    const { chronicle, journal } = this.#seen
    const signed = chronicle.statements.length + chronicle.releases.length
    const key = [machine.init.annex!.startId, version, signed].join(' ')
    const tries = (this.#triesInVain.get(key) ?? 0) + 1
    this.#triesInVain.set(key, tries)
    if (tries > MAX_TRIES_IN_VAIN) journal.report('law 19', `${machine.id} keeps trying to compare version ${version}`)
  }

  /** Returns what remains of that after the old version has started again. */
  control(machine: Machine): readonly HaltingFinding[] {
    if (this.#clearsSessions) this.#seen.journal.meet('law 19: a host learns what the old version changes by starting')
    this.#learned.add(machine)
    return this.#attempts.get(machine)!.losses
  }

  judgeCommit(machine: Machine, release: ShippedRelease): void {
    const { journal } = this.#seen
    const attempt = this.#attempts.get(machine)
    this.#attempts.delete(machine)
    if (attempt === undefined) return
    const isWaived = release.accepted.has(uncomparedDataId(OBJECT)) || release.accepted.has(AT_LIMIT.id)
    if (isWaived) return
    const what = `${machine.id} commits version ${release.version}`
    if (attempt.hasBeenUnreadable) return journal.report('law 19', `${what} although its comparison could not run`)
    if (!attempt.losses.every((one) => isAccepted(attempt, one)))
      return journal.report('law 19', `${what} with a loss that nobody has accepted`)
    if (attempt.losses.length === 0) journal.meet('law 19: a host commits after a clean comparison')
    else journal.meet('law 19: a host commits a loss that was accepted')
  }

  /** A host has just reported that a release has failed there. */
  judgeHalt(machine: Machine): void {
    const { comparison, failures } = (machine.peer as Peer).queries.objects.get(OBJECT)!.state
    const attempt = this.#attempts.get(machine)
    const failure = failures.at(-1)
    if (attempt === undefined || failure?.finding === undefined || failure.entry !== comparison?.entry) return
    const { journal } = this.#seen
    const what = `${machine.id} halts version ${failure.version}`
    if (attempt.hasBeenUnreadable) return journal.report('law 19', `${what} although its comparison has seen nothing`)
    if (attempt.losses.length === 0) return journal.report('law 19', `${what} although it has lost nothing`)
    const known = (machine.peer as Peer).queries.acceptances.filter(({ body }) =>
      attempt.releases.some(({ entry }) => entry.hash === body.target)
    )
    if (attempt.losses.every(({ id }) => known.some(({ body }) => body.ids.includes(id))))
      return journal.report('law 19', `${what} for a loss that it knows to be accepted`)
    if (attempt.releases.at(-1)!.wasServed) journal.meet('law 19: a host finds a loss after others have committed')
  }
}
