/**
 * Replaces the process of an application without a stop (SPEC Y38). The new process starts in a directory of its own while the old
 * one serves, which is allowed only if the peer holds no data for the service. The core decides when the switch happens.
 */
import { formatSome } from '../../../src/format.ts'
import { decodeVersion } from '../../../src/upgrade/module-names.ts'
import { readDescription } from '../../bundles/description-file.ts'
import { currentLink } from '../../host/chain-plan.ts'
import type { Running } from '../calls/object-service.ts'
import type { OverlappedDirectories } from './overlapped-directories.ts'
import type { ProcessPlansInit } from './process-plans.ts'
import { asError, type UpgradeAttempt, type Versions } from './upgrade-attempt.ts'

export interface OverlapsInit extends Pick<ProcessPlansInit, 'schema' | 'bundlePath' | 'outward'> {
  /** Returns the name of the kept state on which an object has to take a version. @default it uses its current state */
  orderedCopy?(object: string, version: number): string | undefined
}

export class Overlaps {
  readonly #init: OverlapsInit
  readonly #directories: OverlappedDirectories
  /** For each object, its latest attempt for which an overlap is declared, and the attempt that it would replace. */
  readonly #declared = new Map<string, { attempt: number; from: number }>()

  constructor(init: OverlapsInit, directories: OverlappedDirectories) {
    this.#init = init
    this.#directories = directories
  }

  /** Finds out whether the service file asks for an overlap. That has to be known before the attempt can fail. */
  async consider(object: string, attempt: number, version: number, old: Running | undefined): Promise<void> {
    if (old !== undefined && (await this.#asksFor(object, version, old)))
      this.#declared.set(object, { attempt, from: old.attempt })
  }

  /** The newer code decides, for its release and for the rollback of that release, because only its author knows both versions. */
  async #asksFor(object: string, version: number, { process }: Running): Promise<boolean> {
    const { schema, bundlePath, orderedCopy } = this.#init
    const known = schema(object, version)
    const upgrade = known.at(object, version)?.upgrade
    const kind = upgrade && decodeVersion(upgrade).kind
    if (kind === 'rollback')
      return process.application?.overlap !== undefined && orderedCopy?.(object, version) === undefined
    if (kind !== 'release') return false
    const { module } = await currentLink(known, object, version, bundlePath)
    return readDescription(module!)?.overlap !== undefined
  }

  isDeclared(object: string, attempt: number): boolean {
    return this.#declared.get(object)?.attempt === attempt
  }

  /** Whether an attempt may overlap with the running process. If the overlap is only declared, the service's log says why. */
  async allowsUpgrade(object: string, attempt: number, old: Running | undefined): Promise<boolean> {
    if (old === undefined || !this.isDeclared(object, attempt)) return false
    return this.#isClear(object, old, await findHeldData(old))
  }

  /** An ordinary restart keeps stray files in place, so they count as data here. A release would have halted for them. */
  async allowsRestart(object: string, attempt: number, old: Running): Promise<boolean> {
    this.#declared.set(object, { attempt, from: old.attempt })
    return this.#isClear(object, old, (await findHeldData(old)) ?? (await this.#findStrays(object, old)))
  }

  async #findStrays(object: string, old: Running): Promise<string | undefined> {
    const strays = await this.#directories.listStrays(object, old).catch(asError)
    if (strays instanceof Error) return `its files could not be checked: ${strays.message}`
    return strays.length === 0 ? undefined : `it has written ${formatSome(strays)}`
  }

  #isClear(object: string, { version }: Running, obstacle: string | undefined): boolean {
    if (obstacle === undefined) return true
    this.#init.outward(object).log(`version ${version} stops first despite "overlap", because ${obstacle}`, {})
    return false
  }

  /** Starts the new process, and resolves when it is healthy. */
  async prove(
    object: string,
    attempt: UpgradeAttempt,
    old: Running,
    { past, current, future }: Versions
  ): Promise<void> {
    const scratch = [old.process, attempt.process].flatMap((one) => one?.application?.overlap?.scratch ?? [])
    const from = { attempt: old.attempt, version: old.version, future }
    const versions = { past, current, future: future.filter((one) => one > current) }
    await attempt.overlap(from, versions, () => this.#directories.mark(object, old, scratch))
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
