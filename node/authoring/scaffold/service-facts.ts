/**
 * Collects facts about an existing service from its process and from the files in its directory. Facts that come
 * from the files are guesses, which the user has to confirm.
 */
import { existsSync } from 'node:fs'
import { readdir, readFile, readlink, stat } from 'node:fs/promises'
import { basename, dirname, isAbsolute, join, relative, resolve } from 'node:path'
import { onCode } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { quoted } from '../../../src/shell-words.ts'
import { isInside } from '../pack/programs/file-trees.ts'
import { findStarted, isInterpreter, wordsOf } from '../pack/programs/started-program.ts'
import { interpreterNote } from './interpreter.ts'
import { formatCommand } from './service-command.ts'
import type { UnitStop } from './stop-settings.ts'

export interface ServiceFacts {
  /** The absolute path of the directory with the service's code. */
  directory?: string
  /** The shell command that starts the service. */
  command?: string
  /**
   * Whether the process has overwritten its command line with a title, as Redis and nginx do. If so, `command` is not the
   * command that started it.
   */
  isRetitled?: boolean
  /** The working directory of the process. */
  runsIn?: string
  /** The lowest of `ports`. */
  port?: number
  ports?: readonly number[]
  stop?: UnitStop
  /** The environment variables that the command needs. */
  environment: Readonly<Record<string, string>>
  /**
   * The unit's environment file and the variables that a peer would read from it. This is set only if the unit has exactly one
   * such file.
   */
  variablesFile?: { path: string; values: Readonly<Record<string, string>> }
  /** The absolute paths of the files and directories that the service writes. */
  writes: readonly string[]
  /** The name of the service's systemd unit. */
  unit?: string
  /** Notes for the author. */
  notes: readonly string[]
}

/** Whether a string was decoded from bytes that are not valid UTF-8, and therefore differs from the original. */
export const hasReplacements = (text: string): boolean => text.includes('\u{fffd}')

/** Leaves out the variables that could not be decoded, and adds a note about them. */
export function omitInvalid(variables: Readonly<Record<string, string>>, notes: string[]): Record<string, string> {
  const invalid = Object.keys(variables).filter((name) => hasReplacements(variables[name]!))
  if (invalid.length > 0)
    notes.push(
      `these variables are left out, because their values are not valid UTF-8: ${invalid.join(', ')}. If the service needs them, give them valid values`
    )
  return Object.fromEntries(Object.entries(variables).filter(([name]) => !invalid.includes(name)))
}

export const NO_FACTS: ServiceFacts = { environment: {}, writes: [], notes: [] }

/**
 * Returns an error handler that yields a fallback for a missing or unreadable file. Files are created and deleted while a
 * service runs, and some files belong to other users.
 */
const unlessHidden = <T>(instead: T) =>
  onCode(instead, 'ENOENT', 'EACCES', 'EPERM', 'EISDIR', 'ENOTDIR', 'ESRCH', 'ENAMETOOLONG')
const readText = (path: string): Promise<string | null> => readFile(path, 'utf8').catch(unlessHidden(null))

const PROC = '/proc'
/** The mask for O_WRONLY and O_RDWR in the flags of an open file. */
const WRITING = 0o3
const LISTENING = '0A'

/**
 * Reads the facts about a running process from /proc.
 * @param code the directory that holds the service's code. It defaults to the process's working directory, unless that is `/`.
 */
export async function factsOfProcess(pid: number, code?: string): Promise<ServiceFacts> {
  const of = join(PROC, String(pid))
  const line = await readText(join(of, 'cmdline'))
  const place = await readlink(join(of, 'cwd')).catch(unlessHidden(null))
  if (line === null || place === null)
    throw new Refusal('Usage', `--pid ${pid}: ${PROC} does not show this process`, {
      fix: "run the command on the service's host, under the account that the service runs as"
    })
  if (line === '')
    throw new Refusal(
      'Usage',
      `--pid ${pid}: the process has no command line, so it is still starting or is a kernel thread`,
      {
        fix: 'wait until the service is running, then pass its process id'
      }
    )
  if (hasReplacements(line))
    throw new Refusal('Usage', `--pid ${pid}: the command line of the process is not valid UTF-8`, {
      fix: 'omit --pid, and describe the service with --command'
    })
  const directory = code ?? (place === '/' ? undefined : place)
  const ports = await listPorts(of)
  const [port] = ports
  const begun = (await stat(of)).mtimeMs
  const open = await writtenFiles(of)
  const changed = directory === undefined ? [] : await changedSince(directory, begun)
  const packages = join(directory ?? place, 'node_modules')
  const words = line.replace(/\0$/, '').split('\0')
  const { text: command, secrets } = formatCommand(words, false)
  const program = await readlink(join(of, 'exe')).catch(unlessHidden(null))
  const note = program === null ? undefined : await interpreterNote(pid, program, words[0] ?? '', directory)
  const notes = note === undefined ? [] : [note]
  return {
    ...(directory === undefined ? {} : { directory }),
    command,
    isRetitled: (words[0] ?? '').includes(' ') && words.slice(1).every((word) => word === ''),
    ...(place === '/' ? {} : { runsIn: place }),
    ...(port === undefined ? {} : { port, ports }),
    environment: omitInvalid({ ...(await ownVariables(of, pid, port, directory)), ...secrets }, notes),
    writes: [...new Set([...open, ...changed])].filter((path) => !path.startsWith(packages)),
    notes
  }
}

/** Maps each file descriptor of a process to the file or socket that it refers to. @param of the directory of the process in /proc */
async function listDescriptors(of: string): Promise<Map<string, string>> {
  const read = async (name: string) => [name, await readlink(join(of, 'fd', name)).catch(unlessHidden(''))] as const
  return new Map(await Promise.all((await readdir(join(of, 'fd'))).map(read)))
}

/** Lists the ports on which the process listens, in ascending order. */
async function listPorts(of: string): Promise<number[]> {
  const open = new Set((await listDescriptors(of)).values())
  const ports: number[] = []
  for (const table of ['net/tcp', 'net/tcp6'])
    for (const line of ((await readText(join(of, table))) ?? '').split('\n').slice(1)) {
      const [, local = '', , state, , , , , , inode = ''] = line.trim().split(/\s+/)
      if (state === LISTENING && open.has(`socket:[${inode}]`)) ports.push(Number.parseInt(local.split(':')[1]!, 16))
    }
  return [...new Set(ports)].sort((a, b) => a - b)
}

async function writtenFiles(of: string): Promise<string[]> {
  const found: string[] = []
  for (const [name, target] of await listDescriptors(of)) {
    const flags = /^flags:\s*(\d+)/m.exec((await readText(join(of, 'fdinfo', name))) ?? '')?.[1] ?? '0'
    if (!isAbsolute(target) || /^\/(dev|proc|sys|run|tmp)\//.test(target) || target.endsWith(' (deleted)')) continue
    if ((Number.parseInt(flags, 8) & WRITING) !== 0) found.push(target.replace(/-(wal|shm|journal)$/, ''))
  }
  return found
}

/**
 * Lists the entries of a directory that have changed since the process started. The process probably wrote these entries. A
 * subdirectory counts if a file in it has changed.
 */
async function changedSince(directory: string, timeMs: number): Promise<string[]> {
  const found: string[] = []
  for (const entry of await readdir(directory, { withFileTypes: true })) {
    if (entry.name.startsWith('.') || entry.name === 'node_modules' || entry.name === '__pycache__') continue
    const path = join(directory, entry.name)
    if (await isNewer(path, timeMs, entry.isDirectory() ? 3 : 0)) found.push(path.replace(/-(wal|shm|journal)$/, ''))
  }
  return found
}

async function isNewer(path: string, timeMs: number, depth: number): Promise<boolean> {
  const status = await stat(path).catch(unlessHidden(null))
  if (status !== null && status.mtimeMs > timeMs) return true
  if (depth === 0) return false
  const below = await readdir(path, { withFileTypes: true }).catch(unlessHidden([]))
  for (const entry of below)
    if (await isNewer(join(path, entry.name), timeMs, entry.isDirectory() ? depth - 1 : 0)) return true
  return false
}

/** Splits each `NAME=value` into its name and value. Words without an equals sign are dropped. */
export const splitAssignments = (words: readonly string[]): [name: string, value: string][] =>
  words
    .filter((one) => one.includes('='))
    .map((one) => [one.slice(0, one.indexOf('=')), one.slice(one.indexOf('=') + 1)])

/** Matches the variables that are set by a login session, systemd or npm. They are not specific to the service. */
const SESSION_VARIABLE =
  /^(PATH|HOME|USER|LOGNAME|SHELL|TERM\w*|COLORTERM|LANG|LANGUAGE|LC_\w+|PWD|OLDPWD|SHLVL|_|MAIL|HOSTNAME|EDITOR|VISUAL|PAGER|LS_COLORS|LESS\w*|DISPLAY|WAYLAND_DISPLAY|DBUS_\w+|XDG_\w+|SSH_\w+|INVOCATION_ID|JOURNAL_STREAM|NOTIFY_SOCKET|WATCHDOG_\w+|LISTEN_\w+|SYSTEMD_\w+|MEMORY_PRESSURE_\w+|MANAGERPID|\w+_DIRECTORY|npm_\w+|INIT_CWD|TMPDIR|PS1)$/

/**
 * Returns the environment variables of the process that are used by the service. If the service does not run under systemd,
 * these are mainly the variables that its code mentions.
 */
async function ownVariables(
  of: string,
  pid: number,
  port: number | undefined,
  directory: string | undefined
): Promise<Record<string, string>> {
  const text = (await readText(join(of, 'environ'))) ?? ''
  const all = splitAssignments(text.split('\0'))
  const pairs = all.filter(([name]) => !SESSION_VARIABLE.test(name))
  // systemd passes only the variables that are listed in the unit, so keep all variables.
  if (all.some(([name, value]) => name === 'SYSTEMD_EXEC_PID' && value === String(pid)))
    return Object.fromEntries(pairs)
  const used = directory === undefined ? new Set() : await namesInCode(directory, new Set(pairs.map(([name]) => name)))
  return Object.fromEntries(
    pairs.filter(([name, value]) => name === 'NODE_ENV' || value === String(port) || used.has(name))
  )
}

const MAX_CODE_BYTES = 1024 * 1024
const NOT_OWN_CODE = /^(node_modules|site-packages|__pycache__|\..*)$/

/** Returns the subset of `names` that appears in the service's own code or configuration files. */
export async function namesInCode(directory: string, names: ReadonlySet<string>): Promise<Set<string>> {
  const found = new Set<string>()
  for (const entry of await readdir(directory, { withFileTypes: true }).catch(unlessHidden([]))) {
    if (found.size === names.size) break
    const path = join(directory, entry.name)
    if (NOT_OWN_CODE.test(entry.name)) continue
    if (entry.isDirectory()) for (const name of await namesInCode(path, names)) found.add(name)
    if (!entry.isFile() || ((await stat(path).catch(unlessHidden(null)))?.size ?? Infinity) > MAX_CODE_BYTES) continue
    for (const [word] of ((await readText(path)) ?? '').matchAll(/\b[A-Za-z_]\w+\b/g))
      if (names.has(word)) found.add(word)
  }
  return found
}

/** Directories that hold code, settings, logs or sockets. */
const NOT_DATA = /^\/(usr|bin|sbin|lib|lib64|etc|opt|run|dev|proc|sys|var\/(log|run))(\/|$)/

/**
 * Guesses where a service stores data when the files are not currently open. The candidates are the paths in the service's
 * command and variables, and the service's usual directory in /var/lib.
 */
export function guessData({ environment, unit }: ServiceFacts, command: string, code: string | undefined): string[] {
  const isCode = (path: string): boolean =>
    code !== undefined && (path === code || isInside(code, path) || isInside(path, code))
  const words = [command, ...Object.values(environment)].flatMap(wordsOf).map((word) => word.replace(/^[\w.-]+=/, ''))
  const usual = unit === undefined ? [] : [`/var/lib/${unit.replace(/(@.*)?\.service$/, '')}`]
  return [
    ...words.filter(
      (word) => /^\/[^/]+\/[^/]/.test(word) && !isInterpreter(word) && word !== findStarted(command)?.code
    ),
    ...usual
  ]
    .map((path) => (!existsSync(path) && /^\/var\/lib\/[^/]+\/[^/]/.test(path) ? dirname(path) : resolve(path)))
    .filter((path) => existsSync(path) && !NOT_DATA.test(path) && !isCode(path))
}

const ENTRY_FILES = ['server.js', 'index.js', 'app.js', 'main.js', 'server.ts', 'server.py', 'app.py', 'main.py']
const DATA = /^(data|db|database|storage|uploads|state)$|\.(db|sqlite3?)$|^db\.json$/i

/** Guesses the command, port and data of a service from the files in its directory. */
export async function guessFacts(directory: string): Promise<ServiceFacts> {
  const names = await readdir(directory)
  const command = (await findScript(directory)) ?? (await guessEntryCommand(directory, names))
  const port = command === undefined ? undefined : await guessPort(directory, command)
  return {
    directory,
    ...(command === undefined ? {} : { command }),
    ...(port === undefined ? {} : { port }),
    ...NO_FACTS,
    writes: names.filter((name) => DATA.test(name)).map((name) => join(directory, name))
  }
}

async function readPackageJson(directory: string): Promise<{ main?: string; scripts?: Record<string, string> }> {
  const path = join(directory, 'package.json')
  try {
    return JSON.parse((await readText(path)) ?? '{}')
  } catch (cause) {
    throw new Refusal('Malformed', `${path} is not valid JSON (${(cause as Error).message})`, {
      fix: 'correct the file',
      cause
    })
  }
}

/** Returns the command of an npm script, or else the web process of a Procfile. */
async function findScript(directory: string, name = 'start'): Promise<string | undefined> {
  const script = (await readPackageJson(directory)).scripts?.[name]
  if (script !== undefined) return script
  return /^web:\s*(.+)$/m.exec((await readText(join(directory, 'Procfile'))) ?? '')?.[1]
}

async function guessEntryCommand(directory: string, names: readonly string[]): Promise<string | undefined> {
  const { main } = await readPackageJson(directory)
  const entry = main ?? ENTRY_FILES.find((name) => names.includes(name))
  if (entry === undefined) return undefined
  return `${entry.endsWith('.py') ? 'python3' : 'node'} ${quoted(entry)}`
}

async function guessPort(directory: string, command: string): Promise<number | undefined> {
  const given = /(?:--?p(?:ort)?[= ]?|:)(\d{2,5})\b/.exec(command)?.[1]
  if (given !== undefined) return Number(given)
  const file = command.split(' ').find((word) => /\.(m?[jt]s|cjs|py)$/.test(word))
  const source = file === undefined ? null : await readText(resolve(directory, file))
  const found = /(?:\bport\b|listen\(|server\()[^\n]{0,60}?\b(\d{4,5})\b/i.exec(source ?? '')
  return found === null ? undefined : Number(found[1])
}

/**
 * Replaces an npm command with the script that the command runs. Hosts may not have npm, and npm hides the exit status of its
 * child process.
 */
export async function withoutNpm(directory: string, command: string): Promise<string> {
  const name = /^(?:npm|yarn|pnpm)\s+(?:run\s+)?([\w:-]+)\s*$/.exec(command.trim())?.[1]
  const script = name === undefined ? command : ((await findScript(directory, name)) ?? command)
  const [first = '', ...others] = script.split(' ')
  const installed = join('node_modules/.bin', first)
  const isInstalled =
    /^[\w.-]+$/.test(first) && (await stat(join(directory, installed)).catch(unlessHidden(null))) !== null
  return isInstalled ? [installed, ...others].join(' ') : script
}

/**
 * If the command starts a script in a Python environment, this function prepends the relative path of that environment's
 * interpreter. The script's shebang line cannot be used, because its absolute path will not exist when a peer runs the service.
 */
export async function withInterpreter(directory: string, command: string): Promise<string> {
  const [script] = command.split(' ', 1)
  const text = script === undefined || script === '' ? null : await readText(resolve(directory, script))
  const interpreter = /^#!(\/\S+)/.exec(text ?? '')?.[1]
  if (interpreter === undefined || !isInside(directory, interpreter)) return command
  return `${relative(directory, interpreter)} ${command}`
}

/** Derives a class name from a directory name, for example 'NotesServer' from 'notes-server'. */
export function classNameOf(directory: string): string {
  const name = basename(directory)
    .split(/[^A-Za-z0-9]+/)
    .map((word) => word.slice(0, 1).toUpperCase() + word.slice(1))
    .join('')
    .replace(/^\d+/, '')
  return name === '' ? 'Service' : name.slice(0, 40)
}
