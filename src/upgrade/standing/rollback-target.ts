/**
 * Chooses the release to which a rollback returns (SPEC U41). The choice is made when the rollback is signed, from plain data. `undo`,
 * the remedies and `history` all ask `chooseRollback`, and `deploy` packs the rollback that the same rule is expected to choose.
 */
import type { ServiceEvidence } from './evidence.ts'
import { judgeVersion, type Standing } from './standing.ts'

/** What decides whether a plain rollback returns to a version. */
interface Candidate {
  readonly version: number
  /** The release whose code this version has. It differs from `version` only for a rollback. */
  readonly origin: number
  /** It is false for a version with a hand-written definition, and for all versions before that one. */
  readonly isOfApplication: boolean
  readonly standing: Standing
  readonly isServed: boolean
  /** Whether it has a smoke test that it has not passed. */
  readonly awaitsSmokeTest: boolean
}

export interface RollbackVersion extends Candidate {
  /** Two versions have the same number here if they have the same API. */
  readonly api: number
  readonly hasCode: boolean
  readonly mayHaveChangedData: boolean
  /** Whether a rehearsal has shown that older code fails on the data or the schema that this version has left. */
  readonly breaksOldCode: boolean
  /** Whether its migration has removed a name from a shared database. Only the code before it was tried on that. @default false */
  readonly removesNames?: boolean
}

export interface RollbackEvidence {
  /** The versions of one service, oldest first. A rollback takes back at least the last one. */
  readonly versions: readonly RollbackVersion[]
  /** The version of each known host that has one, whether or not the host is online. */
  readonly installed: readonly number[]
  /** The version that the rollback in the bundle of the last version restores, if that rollback can be used. */
  readonly packed: number | undefined
  /** Whether a rehearsal has run the packed rollback to its end. */
  readonly isPackedRehearsed: boolean
  /** The newest version whose code has failed on a host after a later migration, or 0. */
  readonly failedOnSchema: number
  /** Whether the last version will not reach all hosts, because it is aborted or a host has failed to install it. */
  readonly isLastStuck: boolean
}

/** A reason for which a rollback needs `--force`. */
export type RollbackObjection =
  | { readonly cause: 'faulty' | 'withdrawn' | 'failed on schema' }
  | { readonly cause: 'failed in rehearsal'; readonly after: number }

export interface ChosenRollback {
  readonly outcome: 'chosen'
  /** The newest sound version with the code, or else the newest one that has served. */
  readonly target: RollbackVersion
  /** Only the packed rollback can run `revert`, or cross a breaking change of the API. */
  readonly isPacked: boolean
  readonly objections: readonly RollbackObjection[]
  /** The later versions that may have changed the data, unless the target was tried on that data. */
  readonly untried: readonly number[]
  /** The installed versions whose hosts would move forward. */
  readonly behind: readonly number[]
}

export type RollbackChoice =
  | ChosenRollback
  /** `repeated` refuses a second plain rollback. `no target` means that no earlier release qualifies. */
  | { readonly outcome: 'repeated' | 'no target' | 'unknown version' }
  /** `is newest` is about the last release, and `is restored` about the code of the last rollback. */
  | {
      readonly outcome: 'is newest' | 'is restored' | 'never served' | 'hand-written' | 'other API' | 'code gone'
      readonly target: RollbackVersion
    }

const isSound = ({ isServed, standing }: Candidate): boolean =>
  isServed && (standing === 'good' || standing === 'on trial')

/** Lists the installed versions that have older code than the target. */
function listBehind(versions: readonly Candidate[], installed: readonly number[], target: Candidate): number[] {
  const originOf = (held: number): number => versions.find(({ version }) => version === held)?.origin ?? held
  return [...new Set(installed)].filter((held) => originOf(held) < target.origin)
}

/**
 * Suppose that a release is one minute into a soak of a day, and the release after it is undone. A rollback has no canaries, so
 * returning to the soaking release would put it on every host at once. It is the target only if all hosts have had it anyway.
 */
function findPlainTarget<One extends Candidate>(
  versions: readonly One[],
  installed: readonly number[],
  below: number
): One | undefined {
  const isProven = (one: One): boolean => {
    if (one.standing === 'good') return true
    return !one.awaitsSmokeTest && listBehind(versions, installed, one).length === 0
  }
  const earlier = versions.filter((one) => one.isOfApplication && one.version < below)
  return earlier.findLast((one) => isSound(one) && isProven(one))
}

/**
 * Returns the version whose code the rollback of a new release should contain. A release that is on trial now will probably have
 * been cleared by the time of that rollback, so neither its smoke test nor the hosts behind it count yet.
 */
export function foreseeRollbackTarget(service: ServiceEvidence): number | undefined {
  const candidates = service.versions.map(
    (one): Candidate => ({
      version: one.version,
      origin: one.origin,
      isOfApplication: one.isOfApplication,
      standing: judgeVersion(service, one).standing,
      isServed: one.mayBeServed,
      awaitsSmokeTest: false
    })
  )
  return findPlainTarget(candidates, [], Number.POSITIVE_INFINITY)?.version
}

/** @param named the version that the operator has named. A rollback stands for the release whose code it has. */
export function chooseRollback(evidence: RollbackEvidence, named?: number): RollbackChoice {
  return named === undefined ? choosePlain(evidence) : chooseNamed(evidence, named)
}

function choosePlain(evidence: RollbackEvidence): RollbackChoice {
  const { versions, installed, packed } = evidence
  const last = versions.at(-1)!
  // Two people may give the same command in one incident.
  if (last.origin !== last.version) return { outcome: 'repeated' }
  // The first release of a service file may have taken over from a hand-written version, which its packed rollback restores.
  const handWritten = versions.find((one) => one.version === packed && !one.isOfApplication)
  const target = findPlainTarget(versions, installed, last.version) ?? handWritten
  return target === undefined ? { outcome: 'no target' } : judgeTarget(evidence, target)
}

function chooseNamed(evidence: RollbackEvidence, named: number): RollbackChoice {
  const { versions, isLastStuck } = evidence
  const last = versions.at(-1)!
  const wanted = versions.find(({ version }) => version === named)
  if (wanted === undefined) return { outcome: 'unknown version' }
  if (wanted.origin === last.version) return { outcome: 'is newest', target: last }
  if (wanted.origin === last.origin && !isLastStuck) return { outcome: 'is restored', target: last }
  const served = versions.filter((one) => one !== last && one.origin === wanted.origin && one.isServed)
  const target = served.findLast(isSound) ?? served.at(-1)
  return target === undefined ? { outcome: 'never served', target: wanted } : judgeTarget(evidence, target)
}

function judgeTarget(evidence: RollbackEvidence, target: RollbackVersion): RollbackChoice {
  const { versions, installed, packed, isPackedRehearsed } = evidence
  const isPacked = versions.find(({ version }) => version === packed)?.origin === target.origin
  const obstacle = isPacked ? undefined : findObstacle(versions, target)
  if (obstacle !== undefined) return { outcome: obstacle, target }
  const later = versions.filter(({ version }) => version > target.version)
  const wasTried = isPacked && isPackedRehearsed
  const untried = wasTried ? [] : later.filter((one) => one.mayHaveChangedData).map(({ version }) => version)
  const objections = listObjections(evidence, target, later)
  return { outcome: 'chosen', target, isPacked, objections, untried, behind: listBehind(versions, installed, target) }
}

/** Returns why no rollback to a version can be built now. */
function findObstacle(versions: readonly RollbackVersion[], target: RollbackVersion) {
  const release = versions.find(({ version }) => version === target.origin)
  if (release?.isOfApplication !== true) return 'hand-written'
  if (target.api !== versions.at(-1)!.api) return 'other API'
  return release.hasCode ? undefined : 'code gone'
}

function listObjections(
  { failedOnSchema, versions }: RollbackEvidence,
  { version, origin, standing }: RollbackVersion,
  later: readonly RollbackVersion[]
): RollbackObjection[] {
  const objections: RollbackObjection[] = []
  const wasTriedOn = (removing: RollbackVersion): boolean =>
    versions.findLast((one) => one.version < removing.version && one.isServed)?.origin === origin
  const breaking = later.find((one) => one.breaksOldCode || (one.removesNames === true && !wasTriedOn(one)))
  if (breaking !== undefined) objections.push({ cause: 'failed in rehearsal', after: breaking.version })
  if (version <= failedOnSchema) objections.push({ cause: 'failed on schema' })
  if (standing === 'faulty' || standing === 'withdrawn') objections.push({ cause: standing })
  return objections
}
