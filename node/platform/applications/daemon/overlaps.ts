/**
 * Replaces the process of an application without a stop (SPEC Y38). The new process starts in a directory of its own while the old
 * one serves, which is allowed only if the peer holds no data for the service. The core decides when the switch happens.
 */

import { formatSome } from '../../../../src/format.ts'
import { listAddedVolumes } from '../../../../src/upgrade/application/volumes.ts'
import { asksForOverlap } from '../../../../src/upgrade/bundle-facts.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import { readDescription } from '../../../peer/bundles/description-file.ts'
import type { Running } from '../../../peer/daemon/calls/object-service.ts'
import type { Declined, OverlappingAttempt, Versions } from '../../../peer/daemon/objects/extension.ts'
import type { ProcessPlansInit } from '../../../peer/daemon/objects/process-plans.ts'
import { asError } from '../../../peer/daemon/objects/upgrade-attempt.ts'
import { currentLink } from '../../../peer/processes/chain-plan.ts'
import type { FrontPages } from './front-pages.ts'
import type { OverlappedDirectories } from './overlapped-directories.ts'

const EXITED = 'the running version has exited'

export interface OverlapsInit extends Pick<ProcessPlansInit, 'schema' | 'bundlePath' | 'outward'> {
  /** Returns the name of the kept state on which an object has to take a version, or undefined if it uses its current state. */
  orderedCopy(object: string, version: number): string | undefined
  frontPages: Pick<FrontPages, 'beforeTakeOver'>
}

/** An attempt for which the service file asks for an overlap. */
interface Declared {
  attempt: number
  version: number
  /** The attempt that it would replace. */
  from: number
  /** Set if the running process has to stop first. `isLate` means that this was found only after the new one had started. */
  obstacle?: { isLate: boolean }
}

const decline = (reason: string): Declined => ({ ok: false, declined: true, interrupted: true, reason })

/**
 * Remembers the latest attempt of each object for which the service file asks for an overlap. Such an attempt is proved next to the
 * old process only while that process has no data. Otherwise it is declined, and the object stops first.
 */
export class Overlaps {
  readonly #init: OverlapsInit
  readonly #directories: OverlappedDirectories
  /** The latest such attempt of each object. */
  readonly #declared = new Map<string, Declared>()

  constructor(init: OverlapsInit, directories: OverlappedDirectories) {
    this.#init = init
    this.#directories = directories
  }

  /** Finds out whether the service file asks for an overlap. That has to be known before the attempt can fail. */
  async consider(object: string, attempt: number, version: number, old: Running | undefined): Promise<void> {
    const earlier = this.#declared.get(object)
    this.#declared.delete(object)
    if (old === undefined || !(await this.#asksFor(object, version, old))) return
    // A service that writes during every start would otherwise never get the version.
    const wasLate = earlier?.version === version && earlier.obstacle?.isLate === true
    this.#declared.set(object, { attempt, version, from: old.attempt, ...(wasLate && { obstacle: { isLate: false } }) })
  }

  async #asksFor(object: string, version: number, { process }: Running): Promise<boolean> {
    const { schema, bundlePath, orderedCopy } = this.#init
    const known = schema(object, version)
    const upgrade = known.at(object, version)?.upgrade
    const kind = upgrade && decodeVersion(upgrade).kind
    if (kind === 'rollback' && orderedCopy(object, version) !== undefined) return false
    const link = kind === 'release' ? await currentLink(known, object, version, bundlePath) : undefined
    return asksForOverlap(kind, link && readDescription(link.module!), process.application)
  }

  isDeclared(object: string, attempt: number): boolean {
    return this.#declared.get(object)?.attempt === attempt
  }

  /** Whether an attempt may overlap with the running process. Its migration has already looked for stray files. */
  async allowsUpgrade(object: string, attempt: number, old: Running | undefined): Promise<boolean> {
    const declared = this.#declared.get(object)
    if (old === undefined || declared?.attempt !== attempt || declared.obstacle !== undefined) return false
    const held = await findHeldData(old)
    if (held !== undefined) this.#refuse(object, old, held, false)
    return held === undefined
  }

  /** Whether the stop that has just happened came first despite `overlap`. Each such stop is reported once. */
  takeObstacle(object: string): boolean {
    return this.#declared.get(object)?.obstacle !== undefined && this.#declared.delete(object)
  }

  /**
   * Starts the new process, and resolves when it is healthy and the old one still has no data.
   * @param serving returns the process that serves, which changes if the old version crashes
   */
  async prove(
    object: string,
    attempt: OverlappingAttempt,
    { past, current, future }: Versions,
    serving: () => Running | undefined
  ): Promise<Declined | undefined> {
    const old = serving()
    if (old === undefined) return decline(EXITED)
    if (old.version === current) {
      this.#declared.set(object, { attempt: attempt.number, version: current, from: old.attempt })
      // An ordinary restart keeps stray files in place, so they count as data.
      const found = await this.#findData(object, old)
      if (found !== undefined) return this.#refuse(object, old, found, false)
    }
    // A version that adds a volume lists the old directory as scratch, but a late upload there must be kept (Y60).
    const added = listAddedVolumes(attempt.process?.application?.volumes, old.process.application?.volumes)
    const dropping = added.length > 0 ? [old.process] : [old.process, attempt.process]
    const scratch = dropping.flatMap((one) => one?.application?.overlap?.scratch ?? [])
    const from = { attempt: old.attempt, version: old.version, future }
    const versions = { past, current, future: future.filter((one) => one > current) }
    await attempt.overlap(from, versions, () => this.#directories.mark(object, old, scratch))
    await this.#init.frontPages.beforeTakeOver(object, { version: current, process: attempt.process! }, serving)
    const still = serving()
    if (still === undefined) return decline(EXITED)
    const late = await this.#findData(object, still)
    if (late !== undefined) return this.#refuse(object, still, late, true)
    // The search takes time, and a process that has died since must not displace one that serves.
    await attempt.process!.health()
    return undefined
  }

  async #findData(object: string, old: Running): Promise<string | undefined> {
    const strays = await this.#directories.listStrays(object, old).catch(asError)
    if (strays instanceof Error) return `its files could not be checked: ${strays.message}`
    return strays.length > 0 ? `it has written ${formatSome(strays)}` : await findHeldData(old)
  }

  #refuse(object: string, { version }: Running, why: string, isLate: boolean): Declined {
    const reason = `version ${version} has to stop first despite "overlap", because ${why}`
    const declared = this.#declared.get(object)
    if (declared !== undefined) declared.obstacle = { isLate }
    this.#init.outward(object).log(reason, {})
    return decline(reason)
  }

  /** Called when the processes of an abandoned attempt have exited. */
  onAbandoned(object: string, attempt: number): void {
    const declared = this.#declared.get(object)
    if (declared?.attempt === attempt) this.#directories.unmark(object, declared.from)
  }
}

async function findHeldData({ process }: Running): Promise<string | undefined> {
  const holds = await process.holdsData?.().catch(asError)
  if (holds instanceof Error) return `it is unknown whether it has data: ${holds.message}`
  return holds === false ? undefined : 'it or one of its adapters has data on this host'
}
