/**
 * Recovers a program or a server from its upgrade file, and compares it with sources on this machine. The next version has to start
 * from the code that the fleet runs, and those sources may be missing, or be a version that the fleet has refused.
 */

import { hash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { cp, readFile } from 'node:fs/promises'
import { join, relative } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import type { ClassUpgrade } from '../../../src/upgrade/manifest.ts'
import type { Program } from '../../../src/upgrade/program.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { makeDirectories } from '../../base/files/directories.ts'
import { withScratchDirectory } from '../../base/files/temporary-directories.ts'
import { type PackedFiles, unpack } from '../../library/program/installation.ts'
import { programIn, recipeIn } from '../../peer/bundles/packed-program.ts'
import { RECORD_FILE } from '../../peer/bundles/release-record.ts'
import { listEditedFiles } from '../pack/checks/edited-sources.ts'
import { bundledPath } from '../pack/modules/build.ts'
import { type Parent, unpackUpgrade } from '../pack/parent-files.ts'
import { packPrograms } from '../pack/programs/programs.ts'
import { listArchive } from '../pack/shared-files.ts'

export interface PackedSources {
  /** The definition as an author would write it. */
  program: Program
  /** Whether `deploy` has packed this code. For a rollback, that is the code that it restores. */
  hasReleaseRecord: boolean
  /** Writes the program's files. @param root the directory that becomes its `directory`, or else that of its upgrade.ts */
  writeTo(root: string): Promise<void>
  /** Lists the files that a definition on this machine would pack differently. */
  compare(sources: string, local: Program): Promise<string[]>
}

/** A program as `pack` has written it. `files` are the paths of its plain files in the directory `bundle`. */
interface Unpacked {
  program: Program
  packed: PackedFiles | undefined
  bundle: string
}

function describe(module: string, upgrade: ClassUpgrade): Unpacked | undefined {
  if (decodeVersion(upgrade).server === undefined) {
    const found = programIn(module)
    return found && { ...found, program: { ...found.program, role: 'object' } }
  }
  const { bundle, recipe, packed } = recipeIn(module)
  const { packed: _, ...fields } = recipe as typeof recipe & { packed?: unknown }
  const program = { ...fields, role: 'unit' in recipe ? 'unit' : 'server' } as Program
  return { program, packed: packed as PackedFiles | undefined, bundle }
}

/** Returns the hash of each file, by its path relative to upgrade.ts. */
async function hashFiles(
  { program, packed }: Omit<Unpacked, 'bundle'>,
  read: (path: string) => Promise<Uint8Array | undefined>
): Promise<Map<string, string>> {
  const hashes = new Map<string, string>()
  for (const path of program.files) hashes.set(path, hash('sha256', (await read(path)) ?? ''))
  if (packed === undefined) return hashes
  const archive = (await read(packed.archive))!
  const below = ('directory' in program && program.directory) || '.'
  for (const { name, offset, length } of await listArchive(archive, 0))
    hashes.set(join(below, name), hash('sha256', archive.subarray(offset, offset + length)))
  return hashes
}

async function compare(fleet: Unpacked, module: string, sources: string, local: Program): Promise<string[]> {
  const shipped = await packPrograms(sources, { [module]: local })
  const { packed, ...program } = shipped.programs[module]!
  const theirs = await hashFiles(fleet, (path) => readFile(join(fleet.bundle, path)))
  const ours = await hashFiles({ program, packed }, async (path) => shipped.files.get(path))
  const built = [...shipped.sources, ...shipped.linked]
  const isBuilt = (path: string): boolean => theirs.has(path) && built.some((one) => bundledPath(one) === path)
  const differing = [...new Set([...theirs.keys(), ...ours.keys()])].filter(
    (path) => !isBuilt(path) && theirs.get(path) !== ours.get(path)
  )
  for (const source of built.filter((one) => isBuilt(bundledPath(one))))
    differing.push(...(await listEditedFiles(sources, source, await readFile(join(fleet.bundle, bundledPath(source))))))
  // A field that only the local definition has may be a default of a later release, and takes nothing back.
  const isSame = Object.entries(fleet.program).every(
    ([field, value]) => field === 'files' || isDeepStrictEqual(value, Reflect.get(program, field))
  )
  return [...differing.sort(), ...(isSame ? [] : ['upgrade.ts'])]
}

/** Lists what a program without a `directory` has to name, so that all of its files are packed again. */
async function listFiles({ program, packed, bundle }: Unpacked): Promise<string[]> {
  const hasDirectory = 'directory' in program && program.directory !== undefined
  const archived = hasDirectory || !packed ? [] : await listArchive(await readFile(join(bundle, packed.archive)), 0)
  const names = [...program.files, ...archived.map(({ name }) => name.split('/')[0]!)]
  return [...new Set(names)].map((name) => `./${relative('.', name)}`)
}

async function write({ program, packed, bundle }: Unpacked, root: string): Promise<void> {
  makeDirectories(root)
  for (const path of program.files) await cp(join(bundle, path), join(root, path))
  if (packed !== undefined) await unpack(bundle, packed.archive, root)
}

/**
 * @param path an upgrade file
 * @param earlier the files of the earlier versions, which may hold some of the program's files
 * @returns undefined if the class is neither a program nor a server
 */
export async function readPackedSources(
  path: string,
  upgrade: ClassUpgrade,
  earlier: readonly Parent[] = []
): Promise<PackedSources | undefined> {
  const withUnpacked = <Result>(
    use: (unpacked: Unpacked | undefined) => Promise<Result>,
    shared: readonly Parent[] = []
  ): Promise<Result> =>
    withScratchDirectory('init', async (work) => {
      await unpackUpgrade(path, join(work, 'bundle'))
      for (const one of shared) await unpackUpgrade(one.path, join(work, one.content.bundle.sha256))
      return await use(describe(join(work, 'bundle', upgrade.object), upgrade))
    })
  const found = await withUnpacked(
    async (one) =>
      one && {
        program: { ...one.program, files: await listFiles(one) },
        hasReleaseRecord: existsSync(join(one.bundle, RECORD_FILE))
      }
  )
  if (found === undefined) return undefined
  return {
    ...found,
    writeTo: (root) =>
      withUnpacked(
        (one) => write(one!, root),
        earlier.filter(({ hash }) => decodeVersion(upgrade).sharedCode.files.includes(hash))
      ),
    compare: (sources, local) => withUnpacked((one) => compare(one!, `./${upgrade.object}`, sources, local))
  }
}
