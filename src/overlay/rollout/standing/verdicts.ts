/** Stores that a version has worked, or that a host has left it while it was faulty, and exchanges that with other peers (SPEC L52). */
import { isBefore, OLDEST_SUPPORTED } from '../../../supported-releases.ts'
import { listApplications } from '../../../upgrade/application/standing-releases.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { type AnnexFields, changedFields } from '../../protocol/annex.ts'
import { hasWorkedBy, STEADY_REQUESTS } from '../../protocol/host-evidence.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { isWrittenOff, type PeerRecord } from '../../protocol/record.ts'
import {
  type LeftFault,
  MAX_LEFT_FAULTS,
  MAX_PUBLISHED_VERDICTS,
  MAX_STORED_VERDICTS,
  RELEASE_HASH_LENGTH,
  storedVerdictsSchema,
  type Verdict
} from '../../protocol/release-facts.ts'
import { STEADY_RELEASES } from '../../protocol/snapshot.ts'
import type { Standings } from './standings.ts'

type Finding = Partial<Omit<Verdict, 'version' | 'hash'>>

const FACTS = ['isSteady', 'hasServedRequests', 'hasPassedSmokeTest'] as const

const hasFault = ({ faults }: Verdict): boolean => faults !== undefined

/** Keeps each host's latest fault. Those that followed a retry come first, and the ids make all peers choose alike. */
function mergeFaults(faults: readonly LeftFault[]): LeftFault[] {
  const nameOf = ({ peer, cause }: LeftFault): string => `${peer} ${cause}`
  const sorted = faults.toSorted((a, b) => b.retries - a.retries || (nameOf(a) < nameOf(b) ? -1 : 1))
  const latest = sorted.filter((one) => sorted.find(({ peer }) => peer === one.peer) === one)
  // Keep one fault of each cause first, because it takes different evidence to overrule each cause.
  const ofEachCause = latest.filter((one) => latest.find(({ cause }) => cause === one.cause) === one)
  return [...new Set([...ofEachCause, ...latest])].slice(0, MAX_LEFT_FAULTS)
}

function combine({ version, entry }: LineageVersion, known: Finding, found: Finding): Verdict {
  // Release 0.8.0 has proven single routes, each with ten successful requests.
  const hasServedRequests = [known, found].some((one) => one.hasServedRequests ?? one.routes?.length)
  const hasPassedSmokeTest = known.hasPassedSmokeTest ?? found.hasPassedSmokeTest
  const faults = mergeFaults([...(known.faults ?? []), ...(found.faults ?? [])])
  return {
    version,
    hash: entry.hash.slice(0, RELEASE_HASH_LENGTH),
    isSteady: known.isSteady === true || found.isSteady === true,
    routes: [],
    ...(hasServedRequests && { hasServedRequests: true }),
    ...(hasPassedSmokeTest && { hasPassedSmokeTest }),
    ...(faults.length > 0 && { faults })
  }
}

/** Verdicts only gain facts, so peers agree once they have exchanged them in any order. Every peer repeats them, so they outlast their host. */
export class Verdicts {
  readonly #context: PeerContext
  readonly #standings: Standings
  #all: Readonly<Record<string, Verdict[]>>
  #isPublished = false

  /** @param stored it is ignored if it is damaged, because the other peers repeat it */
  constructor(context: PeerContext, standings: Standings, stored: unknown) {
    this.#context = context
    this.#standings = standings
    this.#all = storedVerdictsSchema.catch({}).parse(stored)
  }

  #list(object: string): Verdict[] {
    return Object.hasOwn(this.#all, object) ? this.#all[object]! : []
  }

  find(object: string, release: LineageVersion): Verdict | undefined {
    const { version, entry } = release
    const found = this.#list(object).find((one) => one.version === version && entry.hash.startsWith(one.hash))
    return found?.routes.length ? combine(release, found, {}) : found
  }

  /** Lists the stored faults of a version, except those that an operator has retried since, and a smoke test that is skipped. */
  listLeftFaults(object: string, release: LineageVersion): LeftFault[] {
    const { statements } = this.#context
    const faults = this.find(object, release)?.faults ?? []
    return faults
      .filter(({ peer, retries }) => statements.retries(release.entry.hash, peer) <= retries)
      .filter(({ cause }) => cause !== 'smoke test' || !statements.hastened(release.entry.hash))
  }

  #findVersion(object: string, version: number, hash = ''): LineageVersion | undefined {
    const release = this.#context.log.schema.at(object, version)
    return release?.entry.hash.startsWith(hash) === true ? release : undefined
  }

  /** Takes in the annex of another peer. The facts that its release does not publish are derived from its figures. */
  read(record: PeerRecord | undefined, annex: AnnexFields): void {
    // A former member cannot halt anything new.
    if (record === undefined || isWrittenOff(record, this.#context.statements)) return
    this.#readPublished(annex.proven)
    this.#readPublished(annex.earlierFaults)
    // Only a stored annex can be that old.
    const writer = annex.release ?? OLDEST_SUPPORTED.release
    if (annex.traffic === undefined || !isBefore(writer, '0.9')) return
    for (const [object, traffic] of Object.entries(annex.traffic)) {
      const release = this.#findVersion(object, traffic.version)
      if (hasWorkedBy(traffic)) this.learn(object, release, { hasServedRequests: true })
      if (isBefore(writer, '0.8') && traffic.served >= STEADY_REQUESTS) this.learn(object, release, { isSteady: true })
    }
  }

  #readPublished(published: AnnexFields['proven']): void {
    for (const object in published)
      for (const one of published[object]!)
        if (!this.#isRepeated(object, one)) this.learn(object, this.#findVersion(object, one.version, one.hash), one)
  }

  /** Whether a verdict adds nothing to a stored one, as is true of nearly every annex. */
  #isRepeated(object: string, found: Verdict): boolean {
    if (hasFault(found) || found.routes.length > 0) return false
    const known = this.#list(object).find(({ version, hash }) => version === found.version && hash === found.hash)
    return known !== undefined && FACTS.every((fact) => known[fact] === true || found[fact] !== true)
  }

  learn(object: string, release: LineageVersion | undefined, finding: Finding): void {
    if (release === undefined) return
    const known = this.find(object, release)
    const verdict = combine(release, known ?? {}, finding)
    if (known !== undefined && JSON.stringify(verdict) === JSON.stringify(combine(release, known, {}))) return
    const others = this.#list(object).filter(({ version }) => version !== release.version)
    const kept = this.#selectKept(object, [verdict, ...others])
    if (!kept.includes(verdict)) return
    this.#all = { ...this.#all, [object]: kept }
    this.#isPublished = false
    this.#context.outbox.persist(STEADY_RELEASES, this.#all)
    this.#context.report('conditions')
  }

  /** A series of failed canaries must push out neither the current release nor the target of its rollback. */
  #selectKept(object: string, verdicts: readonly Verdict[]): Verdict[] {
    const evidenceOf = (one: Verdict) => this.#standings.at(object, one)
    const standing = verdicts
      .filter(({ version, hash }) => this.#findVersion(object, version, hash) !== undefined)
      .filter((one) => !evidenceOf(one).isTakenBack)
      .sort((a, b) => b.version - a.version)
    const cleared = standing.filter((one) => evidenceOf(one).isOfApplication && evidenceOf(one).isCleared)
    return [...new Set([...cleared.slice(0, 2), ...standing])].slice(0, MAX_STORED_VERDICTS)
  }

  /**
   * An annex is small, and no rollback of a class or a server is chosen by its standing, so only their newest version is repeated.
   * Every fault is repeated, because a peer that lacks one would take its version for one on trial.
   */
  publish(): void {
    if (this.#isPublished) return
    this.#isPublished = true
    const applications = listApplications(this.#context.log.schema)
    const proven: [string, Verdict[]][] = []
    const earlier: [string, Verdict[]][] = []
    for (const [object, verdicts] of Object.entries(this.#all)) {
      if (this.#context.removed.has(object)) continue
      const repeated = verdicts.filter((one, at) => at === 0 || hasFault(one) || applications.includes(object))
      proven.push([object, repeated.slice(0, MAX_PUBLISHED_VERDICTS)])
      const faulty = repeated.slice(MAX_PUBLISHED_VERDICTS).filter(hasFault)
      if (faulty.length > 0) earlier.push([object, faulty])
    }
    if (proven.length === 0) return
    this.#context.annex = changedFields(this.#context.annex, {
      proven: Object.fromEntries(proven),
      earlierFaults: earlier.length === 0 ? undefined : Object.fromEntries(earlier)
    })
  }
}
