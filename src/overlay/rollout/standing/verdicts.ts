/** Stores that a version has worked, or that a host has left it while it was faulty, and exchanges that with other peers (SPEC L52). */
import { listApplications } from '../../../upgrade/application/standing-releases.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { type AnnexFields, changedFields } from '../../protocol/annex.ts'
import { hasWorkedBy, STEADY_REQUESTS } from '../../protocol/host-evidence.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import {
  type LeftFault,
  MAX_PUBLISHED_VERDICTS,
  MAX_STORED_VERDICTS,
  RELEASE_HASH_LENGTH,
  storedVerdictsSchema,
  type Verdict
} from '../../protocol/release-facts.ts'
import { STEADY_RELEASES } from '../../protocol/snapshot.ts'
import type { Standings } from './standings.ts'

type Finding = Partial<Omit<Verdict, 'version' | 'hash'>>

const isBefore = (since: string, { release = since }: AnnexFields): boolean =>
  release.localeCompare(since, 'en', { numeric: true }) < 0

/** A fault that followed a retry takes the place of one that the retry has ended. The ids make all peers choose alike. */
function chooseFault(a: LeftFault | undefined, b: LeftFault | undefined): LeftFault | undefined {
  if (a === undefined || b === undefined) return a ?? b
  if (a.retries !== b.retries) return a.retries > b.retries ? a : b
  return `${a.peer} ${a.cause}` <= `${b.peer} ${b.cause}` ? a : b
}

function combine({ version, entry }: LineageVersion, known: Finding, found: Finding): Verdict {
  // Release 0.8.0 has proven single routes, each with ten successful requests.
  const hasServedRequests = [known, found].some((one) => one.hasServedRequests ?? one.routes?.length)
  const fault = chooseFault(known.fault, found.fault)
  return {
    version,
    hash: entry.hash.slice(0, RELEASE_HASH_LENGTH),
    isSteady: known.isSteady === true || found.isSteady === true,
    routes: [],
    ...(hasServedRequests && { hasServedRequests: true }),
    ...(fault && { fault })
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

  /** Returns the fault with which a host has left a version, unless an operator has retried that version since. */
  findLeftFault(object: string, release: LineageVersion): LeftFault | undefined {
    const fault = this.find(object, release)?.fault
    if (fault === undefined) return undefined
    return this.#context.statements.retries(release.entry.hash, fault.peer) > fault.retries ? undefined : fault
  }

  #findVersion(object: string, version: number, hash = ''): LineageVersion | undefined {
    const release = this.#context.log.schema.at(object, version)
    return release?.entry.hash.startsWith(hash) === true ? release : undefined
  }

  /** Takes in the annex of another peer. The facts that its release does not publish are derived from its figures. */
  read(annex: AnnexFields): void {
    for (const [object, verdicts] of Object.entries(annex.proven ?? {}))
      for (const one of verdicts) this.learn(object, this.#findVersion(object, one.version, one.hash), one)
    if (!isBefore('0.9', annex)) return
    for (const [object, traffic] of Object.entries(annex.traffic ?? {})) {
      const release = this.#findVersion(object, traffic.version)
      if (hasWorkedBy(traffic)) this.learn(object, release, { hasServedRequests: true })
      if (isBefore('0.8', annex) && traffic.served >= STEADY_REQUESTS) this.learn(object, release, { isSteady: true })
    }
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

  /** An annex is small, and no rollback of a class or a server is chosen by its standing, so only their newest version is repeated. */
  publish(): void {
    if (this.#isPublished) return
    this.#isPublished = true
    const applications = listApplications(this.#context.log.schema)
    const select = (object: string, verdicts: Verdict[]): Verdict[] =>
      verdicts
        .filter((one, at) => at === 0 || one.fault !== undefined || applications.includes(object))
        .slice(0, MAX_PUBLISHED_VERDICTS)
    const entries = Object.entries(this.#all).map(([object, verdicts]) => [object, select(object, verdicts)])
    if (entries.length > 0)
      this.#context.annex = changedFields(this.#context.annex, { proven: Object.fromEntries(entries) })
  }
}
