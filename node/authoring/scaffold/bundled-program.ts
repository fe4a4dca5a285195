/**
 * Rewrites the command of an existing service so that it starts the bundled program instead of the one that is installed on the
 * host.
 */
import { closeSync, openSync, readSync, realpathSync } from 'node:fs'
import { basename, dirname, isAbsolute, join, relative } from 'node:path'
import { quoted } from '../../../src/shell-words.ts'
import { isFile, isInside } from '../pack/programs/file-trees.ts'
import { adviseOnHostCode, findStarted } from '../pack/programs/started-program.ts'
import type { RunningService } from './running-service.ts'

/**
 * Only programs in these directories are copied. Programs elsewhere often locate their files relative to their own path, so a
 * copy would not work.
 */
const SYSTEM_DIRECTORIES = ['/usr/local/sbin', '/usr/local/bin', '/usr/sbin', '/usr/bin', '/sbin', '/bin']

/** Returns the path of the program that a command starts, if the program is in a system directory. */
export function findSystemProgram(command: string): string | undefined {
  const { code, kind } = findStarted(command) ?? {}
  if (code === undefined || (kind !== 'program' && !isAbsolute(code))) return undefined
  const path = code.includes('/') ? code : SYSTEM_DIRECTORIES.map((one) => join(one, code)).find(isFile)
  if (path === undefined || !isAbsolute(path) || !isFile(path)) return undefined
  return SYSTEM_DIRECTORIES.includes(dirname(realpathSync(path))) ? path : undefined
}

function isScript(path: string): boolean {
  const descriptor = openSync(path, 'r')
  const start = Buffer.alloc(2)
  try {
    readSync(descriptor, start)
  } finally {
    closeSync(descriptor)
  }
  return start.toString('latin1') === '#!'
}

/** Looks for a copy of a program in the usual places inside `directory`. A symlink to the host's program does not count as a copy. */
function findCopy(directory: string, code: string): string | undefined {
  const name = basename(code)
  return [name, `bin/${name}`, code.replace(/^\//, ''), `usr/bin/${name}`, `usr/sbin/${name}`].find((path) => {
    const file = join(directory, path)
    return isFile(file) && isInside(realpathSync(directory), realpathSync(file))
  })
}

export interface Bundled {
  service: RunningService
  notes: string[]
}

/**
 * Rewrites the service's command to start a bundled program where possible.
 * @param isRunning whether the service is running on this host. If so, the program that is installed here is the right one to
 * bundle in the first version.
 */
export function bundleProgram(service: RunningService, isRunning: boolean): Bundled {
  const { command, directory, hasFiles } = service
  const { code, kind } = findStarted(command) ?? {}
  const isRelative = code === undefined || (!isAbsolute(code) && (kind !== 'program' || code.includes('/')))
  if (isRelative) return { service, notes: [] }
  const spellings = [quoted(code), code].map((text) => text.replace(/[^\w/]/g, String.raw`\$&`))
  const word = new RegExp(`(?<=^|[\\s'"])(${spellings.join('|')})(?=[\\s'"]|$)`)
  const naming = (path: string): RunningService => ({
    ...service,
    command: command.replace(word, () => quoted(`./${path}`))
  })
  if (isAbsolute(code) && isInside(directory, code)) {
    // A name without a slash would be looked up in the host's PATH.
    const path = relative(directory, code)
    return { service: kind === 'program' && !path.includes('/') ? naming(path) : service, notes: [] }
  }
  const copy = hasFiles ? findCopy(directory, code) : undefined
  if (copy !== undefined) return { service: naming(copy), notes: [`the command starts ./${copy} instead of ${code}`] }
  const from = isRunning ? findSystemProgram(command) : undefined
  // If the service has its own code, a script on the host is just a launcher such as gunicorn, and copying it would not help.
  if (from === undefined || (hasFiles && isScript(from)))
    return { service, notes: [adviseOnHostCode(command, [])].filter((note) => note !== undefined) }
  const to = `bin/${basename(from)}`
  const rest = isScript(from) ? 'its interpreter and the modules that it imports' : 'its shared libraries'
  const note = `${from} is copied into the bundle as ./${to}, so that later versions can replace it. The program still depends on the host for ${rest}, and for any files that it reads in /usr`
  return { service: { ...naming(to), program: { from, to } }, notes: [note] }
}
