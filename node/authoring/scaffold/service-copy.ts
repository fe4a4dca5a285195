/**
 * Copies an existing service's directory into the sources of version 1, leaving out data, version control history and secrets.
 */
import { constants, type Dirent, existsSync } from 'node:fs'
import { copyFile, mkdir, readdir, readFile, readlink, stat, symlink } from 'node:fs/promises'
import { dirname, join, relative, resolve } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { unwritable } from '../../base/os/system-errors.ts'
import { isInstalledCode, isPublished, secretIn } from '../pack/checks/secrets.ts'
import { NEVER_PACKED, NOT_UTF8 } from '../pack/programs/file-trees.ts'
import { dataElsewhere, dataOf, linkInCopy, type RunningService } from './running-service.ts'

/** The directory next to `upgrade.ts` that holds the files of the service. */
export const FILES = 'service'
/** The suffixes of the files that SQLite keeps next to a database. */
const COMPANIONS = /-(wal|shm|journal)$/
/** Matches the source directory of a version, or its upgrade file. */
const UPGRADE = /^v\d+(\.upgrade)?$/
/** Larger files are checked for secrets only by name here. `pack` scans their contents later. */
const MAX_SECRET_BYTES = 16 * 1024 * 1024

/**
 * Copies the service's directory, and returns notes for the author. It skips the service's data, and any upgrade sources that
 * are in the same directory.
 * @param upgrades the directory that holds the sources of all versions
 */
export async function copyService(service: RunningService, to: string, upgrades: string): Promise<string[]> {
  const { directory, included } = service
  const missing = [...included].find((path) => !existsSync(join(directory, path)))
  if (missing !== undefined)
    throw new Refusal('Usage', `--include ${missing}: there is no such file in ${directory}`, {
      fix: 'correct the path'
    })
  const data = new Set(service.writes)
  const left: string[] = []
  const inPackages: string[] = []
  const notes: string[] = []
  const isLeftOut = async (path: string, entry: Dirent): Promise<boolean> => {
    if (data.has(path.replace(COMPANIONS, '')) || NEVER_PACKED.has(entry.name)) return true
    if (dirname(path) === resolve(upgrades) && UPGRADE.test(entry.name)) return true
    const name = relative(directory, path)
    if (entry.name.includes(NOT_UTF8)) {
      left.push(`${name} (bundles only support UTF-8 file names)`)
      return true
    }
    // Test the relative path, because the service itself may be installed inside a `node_modules` directory.
    if (!entry.isFile() || (isPublished(name) && !isInstalledCode(name))) return false
    if (entry.name === 'pyvenv.cfg') notes.push(...(await environmentNotes(path)))
    if (included.has(name)) return false
    const { size } = await stat(path)
    const secret = secretIn(name, size > MAX_SECRET_BYTES ? new Uint8Array() : await readFile(path))
    if (isPublished(name)) {
      // Copy the file even if it contains a key, because omitting it would silently break the package. `pack` will report the
      // key later.
      if (secret?.kind === 'key') inPackages.push(name)
      return false
    }
    if (secret !== undefined) left.push(`${name} (${secret.what})`)
    return secret !== undefined
  }
  const copy = async (from: string, target: string): Promise<void> => {
    await mkdir(target, { recursive: true, mode: await modeOfCopy(from) }).catch(unwritable(target))
    for (const entry of await readdir(from, { withFileTypes: true })) {
      const path = join(from, entry.name)
      const place = join(target, entry.name)
      if (await isLeftOut(path, entry)) continue
      if (entry.isDirectory()) await copy(path, place)
      else if (entry.isSymbolicLink()) {
        const link = linkInCopy(service, path, await readlink(path))
        if (link !== undefined) await symlink(link, place)
      } else if (entry.isFile()) await copyFile(path, place, constants.COPYFILE_FICLONE).catch(unwritable(place))
    }
  }
  if (service.hasFiles) await copy(directory, join(to, FILES))
  if (service.program !== undefined) {
    const place = join(to, FILES, service.program.to)
    await mkdir(dirname(place), { recursive: true }).catch(unwritable(place))
    await copyFile(service.program.from, place).catch(unwritable(place))
  }
  for (const { path, name } of dataOf(service))
    if ((await stat(path)).isDirectory())
      await mkdir(join(to, FILES, name), { recursive: true, mode: await modeOfCopy(path) })
  if (left.length > 0)
    notes.push(
      `left out of the bundle, which every peer receives: ${left.join(', ')}. To include a file anyway, run the command again with --include FILE`
    )
  if (inPackages.length > 0)
    notes.push(
      `${inPackages.join(', ')}: contains a private key that every peer would receive, so "upstart pack" will refuse the file. If the key is not secret (for example, the test key of a published package), run the command again with --include FILE`
    )
  return notes
}

/**
 * Warns about a Python environment that does not use the system's interpreter. Sandboxed programs can only see the system's
 * interpreter.
 */
async function environmentNotes(settings: string): Promise<string[]> {
  const home = /^home *= *(.+)$/m.exec(await readFile(settings, 'utf8'))?.[1] ?? ''
  if (/^\/(usr\/)?bin$/.test(home)) return []
  return [
    `the Python environment ${dirname(settings)} needs ${home}, which sandboxed programs cannot access; recreate the environment with /usr/bin/python3`
  ]
}

/** Returns the data paths that lie outside the service's directory but are reached through symlinks inside it. */
export async function linkedData(service: RunningService): Promise<ReadonlySet<string>> {
  const elsewhere = dataElsewhere(service)
  const found = new Set<string>()
  if (elsewhere.length === 0 || !service.hasFiles) return found
  for (const entry of await readdir(service.directory, { withFileTypes: true, recursive: true })) {
    if (!entry.isSymbolicLink()) continue
    const link = join(entry.parentPath, entry.name)
    const whole = resolve(entry.parentPath, await readlink(link))
    for (const { path } of elsewhere) if (`${whole}/`.startsWith(`${path}/`)) found.add(path)
  }
  return found
}

/** Returns the permissions for the copy of a directory. Some servers refuse to start if other users can read their directories. */
const modeOfCopy = async (directory: string): Promise<number> => ((await stat(directory)).mode & 0o777) | 0o700
