/**
 * Finds what has changed on the host since the peer started a server (SPEC X26). An operator may update a program or a
 * configuration file there, and then ship an unchanged recipe in order to put it into service.
 */
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs'
import { lstat, readdir, readlink, realpath } from 'node:fs/promises'
import { dirname, isAbsolute, join, resolve } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import type { ServerProgram } from '../../../../src/upgrade/server-recipe.ts'
import { isWithin } from '../../../base/files/byte-paths.ts'
import { findProgram, readProcessFile, readProcessLink, unlessGone } from '../../../base/os/processes.ts'
import { findNeededPrograms } from '../../../base/os/shell-line.ts'
import { hostVariables } from '../../../library/program/host-variables.ts'
import { commandWords } from '../sandbox/hook.ts'

export interface StartedServer {
  recipe: Pick<ServerProgram, 'command' | 'environment' | 'variables'>
  /** The Unix time of the start in milliseconds, and the values that the environment file had then. */
  at: number
  values: Record<string, string>
  pids: readonly number[]
  /** The files and directories of the host that the version has asked for. */
  needed: readonly string[]
}

/** Where a sandbox shows the host's installed software. */
const SOFTWARE = ['/usr', '/lib', '/lib64', '/bin', '/sbin', '/opt']
/** Servers generate and unpack code in these places. */
const VOLATILE = ['/tmp/', '/var/tmp/', '/run/', '/dev/', '/proc/', '/memfd:']
const MAX_PATHS = 20_000
const DELETED = ' (deleted)'

/**
 * Returns why the server would not be the same after a restart, or undefined if no such change was found.
 * @param directory the server's own directory, in which it changes files all the time
 * @throws Error if something cannot be read
 */
export async function findHostChange(server: StartedServer, directory: string): Promise<string | undefined> {
  const { recipe, at, values, pids, needed } = server
  const { environment } = recipe
  if (!isDeepStrictEqual(hostVariables(environment), values)) return describe(environment!.file)
  const searchPath = values['PATH'] ?? recipe.variables?.['PATH']
  const programs = findNeededPrograms(commandWords(recipe.command)).flatMap(({ name }) =>
    isAbsolute(name) ? name : name.includes('/') ? [] : (findProgram(name, searchPath) ?? [])
  )
  const used = pids.flatMap(listUsedFiles)
  const paths = new Set([...programs, ...used, ...needed])
  const parents = new Set<string>()
  for (const path of paths) {
    if (path === environment?.file || isWithin(path, directory)) continue
    if (path.endsWith(DELETED)) return describe(path.slice(0, -DELETED.length))
    if (paths.size > MAX_PATHS) throw new Error(`the server can read more than ${MAX_PATHS} files of the host`)
    const status = await lstat(path)
    // A package manager sets the modification time to that of the build, but cannot set this time.
    if (status.ctimeMs >= at) return describe(path)
    // Switching a symlink such as `current` to a release that was unpacked earlier changes no file.
    for (let parent = dirname(path); !parents.has(parent); parent = dirname(parent)) {
      parents.add(parent)
      const link = await lstat(parent)
      if (link.isSymbolicLink() && link.ctimeMs >= at) return describe(parent)
    }
    if (status.isSymbolicLink()) paths.add(resolve(await realpath(dirname(path)), await readlink(path)))
    else if (status.isDirectory() && !used.includes(path))
      for (const name of await readdir(path)) paths.add(join(path, name))
  }
  return undefined
}

const describe = (path: string): string => `${path} has changed since the server started`

/** Returns the code that a process has mapped, the files in its arguments, and the installed software that it has open. */
function listUsedFiles(pid: number): string[] {
  const read = (): string[] => [
    ...[...readFileSync(`/proc/${pid}/maps`, 'utf8').matchAll(/^\S+ ..x[^/\n]*(\/.*)/gm)].map(([, path]) => path!),
    ...readProcessFile(pid, 'cmdline', 'utf8')
      .split(/[\0=:]/)
      .filter((word) => isAbsolute(word) && existsSync(word) && statSync(word).isFile()),
    ...readdirSync(`/proc/${pid}/fd`)
      .map((descriptor) => readProcessLink(pid, `fd/${descriptor}`))
      .filter((path) => SOFTWARE.some((root) => path.startsWith(`${root}/`)))
  ]
  // A child of the server may exit at any time.
  return (unlessGone(read) ?? []).filter((path) => !VOLATILE.some((prefix) => path.startsWith(prefix)))
}
