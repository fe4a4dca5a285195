/**
 * Packs an upgrade together with its rollback (SPEC U12). The rollback is the next version. `pack` derives it, unless the
 * author has written it in the directory `undo` next to `upgrade.ts`. The rollback is stored in the bundle, so it is covered by
 * the signatures of the upgrade and is available on every peer.
 *
 * A derived rollback contains the previous code exactly as peers have it, the reverse transform, and the upgrade's simulation
 * objects with their roles swapped (`derived-rollback.ts`). A class with a form needs nothing from the author. Any other class
 * needs a reverse transform if it converts its state, and a future simulation object unless it is a subtype or a plain service
 * (`rollback-plan.ts`).
 *
 * If the rollback cannot be derived, the upgrade is packed without a rollback and with a warning. An error in a rollback or a
 * reverse migration that the author has written makes packing fail.
 */
import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { Refusal } from '../../../../src/errors.ts'
import type { Envelope } from '../../../../src/trust/signed-metadata.ts'
import { MAX_BUNDLE_BYTES, type Manifest } from '../../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import { withScratchDirectory } from '../../../base/files/temporary-directories.ts'
import { findUpgrade, readDefinition } from '../modules/author-modules.ts'
import type { BuiltUpgrade } from '../modules/built-upgrade.ts'
import { draftOptions, type Packed, type PackOptions, pack, packBuilt } from '../pack.ts'
import { deriveRollback } from './derived-rollback.ts'
import { classesInForce } from './former-code.ts'
import {
  canRestoreReplaced,
  findMissingPart,
  finishRollback,
  forbidsRollback,
  planCorrectionRollback,
  planRollback,
  type RollbackPlan
} from './rollback-plan.ts'
import { storeRollback } from './stored-rollback.ts'

const DIRECTORY = 'undo'

interface WrittenRollback {
  /** The directory of the rollback's sources. */
  source: string
  /** Why the rollback is not packed, or undefined if it is complete. */
  lack: string | undefined
}

/** Finds the hand-written rollback of an upgrade. Returns undefined if there is none. */
async function findWrittenRollback(source: string): Promise<WrittenRollback | undefined> {
  const upgrade = await findUpgrade(source)
  const directory = join(dirname(upgrade), DIRECTORY)
  if (!['upgrade.ts', 'upgrade.js'].some((name) => existsSync(join(directory, name)))) return undefined
  const there = await readDefinition(upgrade)
  const back = await readDefinition(await findUpgrade(directory))
  if (forbidsRollback(there.classes))
    throw new Refusal('Malformed', `version ${there.version} has undo: 'never', but ${directory} has a rollback`, {
      fix: 'remove either that setting or the rollback'
    })
  const converted = there.classes.find(
    ({ from, to, transform }) =>
      from !== null && transform !== null && back.classes.find((one) => one.from === to)?.transform === null
  )
  if (converted === undefined) return { source: directory, lack: undefined }
  const lack = `version ${there.version} converts the state of ${converted.to}, but ${directory} does not convert it back, so "upstart undo" will be refused. Add a "transform" to the rollback`
  return { source: directory, lack }
}

/** Packs an upgrade together with its rollback, hand-written or derived. */
export async function packWithRollback(options: PackOptions): Promise<Packed> {
  const found = options.given === undefined ? await findWrittenRollback(options.source) : undefined
  if (found === undefined) return await packWithDerived(options)
  const { source, lack } = found
  const untried: string[] = []
  const written = async (init: PackOptions): Promise<Packed> => {
    try {
      const packed = await pack({ ...init, source })
      const { files = [], parents } = options
      if (files.length > 0) {
        const { tryRollback } = await import('./rollback-trial.ts')
        // Servers are never test-started, because a second copy could join the real cluster.
        const before = new Map(
          [...classesInForce(parents)].filter(([, one]) => decodeVersion(one.upgrade).server === undefined)
        )
        const classes = packed.manifest.classes.filter((one) => decodeVersion(one).server === undefined)
        const manifest = { ...packed.manifest, classes }
        untried.push(...(await tryRollback({ path: packed.path, manifest, before, files })))
      }
      return packed
    } catch (error) {
      throw asRollbackError(source, error)
    }
  }
  // The rollback is the version after the upgrade, so it may need the upgrade's code as well as the code of earlier versions.
  const beside: PackOptions['beside'] = (upgrade, built, writeTo) =>
    withScratchDirectory('undo', async (work) => {
      const own = join(work, 'this.upgrade')
      await writeTo(own)
      const packIt = (init: PackOptions) => written({ ...init, retired: options.retired })
      return await packRollback(packIt, upgrade, built, { ...options, files: [...(options.files ?? []), own] }, source)
    })
  if (lack === undefined) {
    const packed = await pack({ ...options, beside, readsDraft: true })
    return { ...packed, warnings: [...packed.warnings, ...untried] }
  }
  const packed = await pack(options)
  return { ...packed, lack, warnings: [...packed.warnings, lack] }
}

/**
 * Calls `use` with the sources of the hand-written rollback and a temporary upgrade file to check them against. Returns
 * undefined if there is no complete hand-written rollback.
 */
export async function withRollback<Result>(
  source: string,
  parents: readonly string[],
  use: (source: string, upgrade: string) => Promise<Result>,
  retired?: number
): Promise<Result | undefined> {
  const found = await findWrittenRollback(source)
  if (found === undefined || found.lack !== undefined) return undefined
  return await withScratchDirectory('undo', async (work) => {
    const out = join(work, 'this.upgrade')
    await pack({ ...(await draftOptions(source, parents, out)), retired })
    return await use(found.source, out)
  })
}

/** Packs an upgrade together with a derived rollback. If the rollback cannot be derived, the upgrade is packed without one. */
async function packWithDerived(options: PackOptions): Promise<Packed> {
  const notes: string[] = []
  let lack: string | undefined
  const packed = await pack({
    ...options,
    beside: async (upgrade, built) => {
      const { classes, replaces, version } = upgrade.content
      const { files = [], parents, corrected } = options
      const plan =
        corrected === undefined
          ? planRollback(upgrade.content, classesInForce(parents))
          : planCorrectionRollback(upgrade.content, corrected)
      const isDerivable =
        replaces === undefined ||
        corrected !== undefined ||
        plan.classes.every((one) => canRestoreReplaced(one, built, parents))
      const hasCode = files.length > 0 || plan.classes.every(({ replaced }) => replaced.entry.bundled !== undefined)
      if (!isDerivable || !hasCode || plan.classes.length === 0) return new Map()
      if (forbidsRollback(classes)) {
        lack = "it has undo: 'never'"
        return new Map()
      }
      const lacks = plan.classes.flatMap((one) => findMissingPart(one, built) ?? [])
      const found = lacks.length > 0 ? lacks.join('; ') : await derivedFiles(plan, upgrade, built, options)
      if (typeof found !== 'string') return found
      lack = found
      notes.push(
        `"upstart undo" will be refused for version ${version}, because its rollback cannot be derived: ${found}`
      )
      return new Map()
    }
  })
  return { ...packed, lack, warnings: [...packed.warnings, ...notes] }
}

/**
 * Builds the derived rollback. Returns its files, or the reason why it cannot be built.
 * @throws Refusal if it cannot be built and the author has written a reverse migration
 */
async function derivedFiles(
  plan: RollbackPlan,
  upgrade: Envelope<Manifest>,
  built: BuiltUpgrade,
  options: PackOptions
): Promise<ReadonlyMap<string, Uint8Array> | string> {
  try {
    const { definition, build } = await deriveRollback(plan, upgrade.hash, built, options.files ?? [])
    const packIt = (init: PackOptions) =>
      packBuilt({ ...init, isDerived: true, corrected: options.corrected }, definition, build)
    const files = await packRollback(packIt, upgrade, built, options, 'the derived rollback')
    const bytes = [...built.modules.values(), ...files.values()].reduce((sum, { length }) => sum + length, 0)
    return bytes < MAX_CONTENT_BYTES ? files : "including the previous version's code would make the bundle too large"
  } catch (error) {
    if (!(error instanceof Refusal)) throw error
    if (built.undo.size === 0) return error.message
    throw new Refusal(error.code, `the rollback: ${error.problem}`, { fix: error.remedy ?? error.fix, cause: error })
  }
}

/** The limit for the total size of the files. It leaves room for the archive's headers. */
const MAX_CONTENT_BYTES = 0.99 * MAX_BUNDLE_BYTES

/** Packs a rollback, and returns the files that store it in the upgrade's bundle. @param name the name of the rollback in error messages */
async function packRollback(
  packIt: (init: PackOptions) => Promise<Packed>,
  upgrade: Envelope<Manifest>,
  built: BuiltUpgrade,
  { source, fleet, parents, hasGaps = false, rivals = [], expiresMs, files = [] }: PackOptions,
  name: string
): Promise<ReadonlyMap<string, Uint8Array>> {
  return await withScratchDirectory('undo', async (work) => {
    const out = join(work, 'undo.upgrade')
    let bundle: Uint8Array | undefined
    const { manifest } = await packIt({
      source,
      fleet,
      parents: [...parents, upgrade],
      hasGaps,
      rivals,
      files,
      expiresMs,
      out,
      isRollback: true,
      verify: async (finished) => {
        bundle = finished.bundle
      }
    })
    const known = finishRollback(manifest, upgrade, parents, name)
    return await storeRollback(known, bundle!, built)
  })
}

/** Extends an error message to say that the error concerns the rollback, and to explain how to pack the upgrade without a rollback. */
function asRollbackError(source: string, error: unknown): unknown {
  if (!(error instanceof Refusal)) return error
  const fix = `this error is in the rollback that "upstart undo" uses. To pack the upgrade without a rollback, remove ${source}`
  return new Refusal(error.code, `${source}: ${error.message} (${fix})`, { cause: error })
}
