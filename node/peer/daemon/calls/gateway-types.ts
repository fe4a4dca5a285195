/** Supplies the gateways with the declared types of the versions that they serve (SPEC N34). */

import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { hasCode } from '../../../../src/error-codes.ts'
import type { Resolved } from '../../../../src/overlay/rollout/hosted-objects.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import { typesFile } from '../../../base/types/types-file.ts'
import type { Bundles } from '../../bundles/bundles.ts'
import { pin, pinnedOf } from '../../config/http-address.ts'
import type { Signatures } from '../../gateway/calls.ts'
import type { RunningCore } from '../running-core.ts'

export interface GatewayTypesInit extends Pick<RunningCore, 'core' | 'post'> {
  bundles: Pick<Bundles, 'path'>
  options: { log: Pick<Logger, 'warn'> }
}

const UNTYPED: Signatures = {}

/**
 * The types come from the declarations in a version's bundle, so bundles of earlier releases have them too. A peer would delete
 * that bundle after an upgrade, or never fetch it if it does not host the class, so this class asks the core to keep it.
 */
export class GatewayTypes {
  readonly #init: GatewayTypesInit
  readonly #known = new WeakMap<Resolved['upgrade'], Promise<Signatures | undefined>>()
  #seen: { gateways: readonly string[]; logSize: number } | undefined

  constructor(init: GatewayTypesInit) {
    this.#init = init
  }

  /** Tells the core which bundles are needed. @param gateways the values of `--gateway` */
  request(gateways: readonly string[]): void {
    const { core, post } = this.#init
    if (this.#seen?.gateways === gateways && this.#seen.logSize === core.log.size) return
    if (this.#seen === undefined && gateways.length === 0) return
    this.#seen = { gateways, logSize: core.log.size }
    const entries = gateways.flatMap((text) => {
      const pinned = pin(pinnedOf(text)!, (name) => core.log.schema.firstVersionOf(name))
      return this.#findDeclaring(pinned.class, pinned.version)?.entry.hash ?? []
    })
    post({ type: 'gateway-types', entries })
  }

  /** Returns undefined until this peer has the version and its bundle. */
  signaturesOf(className: string, version: number): Promise<Signatures | undefined> | Signatures | undefined {
    const found = this.#findDeclaring(className, version)
    if (found === undefined) return this.#init.core.resolve(className, version) && UNTYPED
    const known = this.#known.get(found.upgrade)
    if (known !== undefined) return known
    if (!this.#init.core.pieces.isReady(found.entry.manifest.bundle.sha256)) return undefined
    const read = this.#read(found).catch((error: unknown) => {
      this.#init.options.log.warn({ error, class: className, version }, 'could not read the types of a version')
      this.#known.delete(found.upgrade)
      return undefined
    })
    this.#known.set(found.upgrade, read)
    return read
  }

  /** Returns undefined unless this peer runs a version of the class that comes after the given one. */
  runningSignaturesOf(className: string, after: number): Promise<Signatures | undefined> | Signatures | undefined {
    const { core } = this.#init
    const object = core.resolve(className, after)?.object
    const version = object === undefined ? 0 : (core.versionVector[object]?.version ?? 0)
    return version > after ? this.signaturesOf(className, version) : undefined
  }

  /** A rollback has the types of the version that it restores, and a program has none. */
  #findDeclaring(className: string, version: number): Resolved | undefined {
    const { core } = this.#init
    const found = core.resolve(className, version)
    if (found === undefined) return undefined
    const { isProgram, repeats = version } = decodeVersion(found.upgrade)
    if (isProgram) return undefined
    const restored = repeats < version ? this.#findDeclaring(className, repeats) : undefined
    // A correction also names the version that it repeats, but has sources of its own.
    return restored === undefined || core.log.schema.replaced.has(restored.entry.hash) ? found : restored
  }

  async #read({ entry, upgrade }: Resolved): Promise<Signatures> {
    // The parser is large, and only a gateway that receives JSON needs it.
    const { signatureGraphsIn } = await import('../../../base/types/type-graph.ts')
    const directory = await this.#init.bundles.path(entry.manifest.bundle.sha256)
    try {
      return signatureGraphsIn(await readFile(join(directory, typesFile(upgrade.to)), 'utf8'), upgrade.to)
    } catch (error) {
      if (hasCode(error, 'ENOENT')) return UNTYPED
      throw error
    }
  }
}
