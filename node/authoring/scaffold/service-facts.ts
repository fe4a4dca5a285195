/**
 * What can be found out about a service that runs already (SPEC C31): from its process and the files in its directory. Facts of the last
 * kind are guesses, which a user has to confirm.
 */
import { existsSync } from 'node:fs'
import { readdir, readFile, readlink, stat } from 'node:fs/promises'
import { basename, dirname, isAbsolute, join, relative, resolve } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { isInside } from '../pack/file-trees.ts'
import { findStarted, isInterpreter, wordsOf } from '../pack/started-program.ts'
import { interpreterNote } from './interpreter.ts'
import { commandOf, quoted } from './service-command.ts'
import type { UnitStop } from './stop-settings.ts'

export interface ServiceFacts {
  /** Absolute path. */
  directory?: string
  /** As in a shell. */
  command?: string
  /** The process has overwritten its command line with a title, as Redis and nginx do, so `command` is not what started it. */
  isRetitled?: boolean
  /** The directory in which its process runs. */
  runsIn?: string
  /** The lowest of `ports`. */
  port?: number
  ports?: readonly number[]
  stop?: UnitStop
  /** Variables that the command needs. */
  environment: Readonly<Record<string, string>>
  /** The only environment file of its unit, and the variables that a peer would read from it. */
  variablesFile?: { path: string; values: Readonly<Record<string, string>> }
  /** Absolute paths of what it writes. */
  writes: readonly string[]
  /** The name of its unit in systemd. */
  unit?: string
  /** What its author has to know. */
  notes: readonly string[]
}

export const NO_FACTS: ServiceFacts = { environment: {}, writes: [], notes: [] }

/** Files come and go while a service runs, and some belong to other users. */
const unlessHidden =
  <T>(instead: T) =>
  (error: NodeJS.ErrnoException): T => {
    if (['ENOENT', 'EACCES', 'EPERM', 'EISDIR', 'ENOTDIR', 'ESRCH', 'ENAMETOOLONG'].includes(error.code ?? ''))
      return instead
    throw error
  }
const textOf = (path: string): Promise<string | null> => readFile(path, 'utf8').catch(unlessHidden(null))

const PROC = '/proc'
/** Flags of an open file that is written to, in octal. */
const WRITING = 0o3
const LISTENING = '0A'

/**
 * Reads what Linux says of a running process.
 *
 * @param code directory with its code. @default the one in which it runs, unless that is the root directory
 */
export async function factsOfProcess(pid: number, code?: string): Promise<ServiceFacts> {
  const of = join(PROC, String(pid))
  const line = await textOf(join(of, 'cmdline'))
  const place = await readlink(join(of, 'cwd')).catch(unlessHidden(null))
  if (line === null || place === null)
    throw new Refusal('Usage', `--pid ${pid}: ${PROC} does not show this process`, {
      fix: 'run the command as its user, on its host'
    })
  if (line === '')
    throw new Refusal('Usage', `--pid ${pid}: it has no command line: it is starting, or belongs to the kernel`, {
      fix: 'name the process of the service when that runs'
    })
  const directory = code ?? (place === '/' ? undefined : place)
  const ports = await listPorts(of)
  const [port] = ports
  const begun = (await stat(of)).mtimeMs
  const open = await writtenFiles(of)
  const changed = directory === undefined ? [] : await changedSince(directory, begun)
  const packages = join(directory ?? place, 'node_modules')
  const words = line.replace(/\0$/, '').split('\0')
  const { text: command, secrets } = commandOf(words, false)
  const program = await readlink(join(of, 'exe')).catch(unlessHidden(null))
  const note = program === null ? undefined : await interpreterNote(pid, program, words[0] ?? '', directory)
  return {
    ...(directory === undefined ? {} : { directory }),
    command,
    isRetitled: (words[0] ?? '').includes(' ') && words.slice(1).every((word) => word === ''),
    ...(place === '/' ? {} : { runsIn: place }),
    ...(port === undefined ? {} : { port, ports }),
    environment: { ...(await ownVariables(of, pid, port, directory)), ...secrets },
    writes: [...new Set([...open, ...changed])].filter((path) => !path.startsWith(packages)),
    notes: note === undefined ? [] : [note]
  }
}

/** The ports on which the process listens, ascending. */
async function listPorts(of: string): Promise<number[]> {
  const sockets = new Set<string>()
  for (const name of await readdir(join(of, 'fd'))) {
    const target = await readlink(join(of, 'fd', name)).catch(unlessHidden(''))
    const inode = /^socket:\[(\d+)\]$/.exec(target)?.[1]
    if (inode !== undefined) sockets.add(inode)
  }
  const ports: number[] = []
  for (const table of ['net/tcp', 'net/tcp6'])
    for (const line of ((await textOf(join(of, table))) ?? '').split('\n').slice(1)) {
      const [, local = '', , state, , , , , , inode = ''] = line.trim().split(/\s+/)
      if (state === LISTENING && sockets.has(inode)) ports.push(Number.parseInt(local.split(':')[1]!, 16))
    }
  return [...new Set(ports)].sort((a, b) => a - b)
}

async function writtenFiles(of: string): Promise<string[]> {
  const found: string[] = []
  for (const name of await readdir(join(of, 'fd'))) {
    const target = await readlink(join(of, 'fd', name)).catch(unlessHidden(''))
    const flags = /^flags:\s*(\d+)/m.exec((await textOf(join(of, 'fdinfo', name))) ?? '')?.[1] ?? '0'
    if (!isAbsolute(target) || /^\/(dev|proc|sys|run|tmp)\//.test(target) || target.endsWith(' (deleted)')) continue
    if ((Number.parseInt(flags, 8) & WRITING) !== 0) found.push(target.replace(/-(wal|shm|journal)$/, ''))
  }
  return found
}

/** Entries of the directory that are newer than the process, which therefore wrote them, or files in them. */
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

/** Variables of sessions, of systemd and of npm, which say nothing of the service. */
const OF_SESSION =
  /^(PATH|HOME|USER|LOGNAME|SHELL|TERM\w*|COLORTERM|LANG|LANGUAGE|LC_\w+|PWD|OLDPWD|SHLVL|_|MAIL|HOSTNAME|EDITOR|VISUAL|PAGER|LS_COLORS|LESS\w*|DISPLAY|WAYLAND_DISPLAY|DBUS_\w+|XDG_\w+|SSH_\w+|INVOCATION_ID|JOURNAL_STREAM|NOTIFY_SOCKET|WATCHDOG_\w+|LISTEN_\w+|SYSTEMD_\w+|MEMORY_PRESSURE_\w+|MANAGERPID|\w+_DIRECTORY|npm_\w+|INIT_CWD|TMPDIR|PS1)$/

/** Variables of the process that its service uses. In a session they are those that its code names. */
async function ownVariables(
  of: string,
  pid: number,
  port: number | undefined,
  directory: string | undefined
): Promise<Record<string, string>> {
  const text = (await textOf(join(of, 'environ'))) ?? ''
  const all = text
    .split('\0')
    .filter((one) => one.includes('='))
    .map((one) => [one.slice(0, one.indexOf('=')), one.slice(one.indexOf('=') + 1)] as const)
  const pairs = all.filter(([name]) => !OF_SESSION.test(name))
  // systemd gives a service only what its unit names.
  if (all.some(([name, value]) => name === 'SYSTEMD_EXEC_PID' && value === String(pid)))
    return Object.fromEntries(pairs)
  const used = directory === undefined ? new Set() : await namesInCode(directory, new Set(pairs.map(([name]) => name)))
  return Object.fromEntries(
    pairs.filter(([name, value]) => name === 'NODE_ENV' || value === String(port) || used.has(name))
  )
}

const MAX_CODE_BYTES = 1024 * 1024
const NOT_OWN_CODE = /^(node_modules|site-packages|__pycache__|\..*)$/

/** Those of these names that the service's own code or settings contain. */
export async function namesInCode(directory: string, names: ReadonlySet<string>): Promise<Set<string>> {
  const found = new Set<string>()
  for (const entry of await readdir(directory, { withFileTypes: true }).catch(unlessHidden([]))) {
    if (found.size === names.size) break
    const path = join(directory, entry.name)
    if (NOT_OWN_CODE.test(entry.name)) continue
    if (entry.isDirectory()) for (const name of await namesInCode(path, names)) found.add(name)
    if (!entry.isFile() || (await stat(path).catch(unlessHidden(null)))!.size > MAX_CODE_BYTES) continue
    for (const [word] of ((await textOf(path)) ?? '').matchAll(/\b[A-Za-z_]\w+\b/g))
      if (names.has(word)) found.add(word)
  }
  return found
}

/** Directories that hold code, settings, logs or sockets. */
const NOT_DATA = /^\/(usr|bin|sbin|lib|lib64|etc|opt|run|dev|proc|sys|var\/(log|run))(\/|$)/

/** Where a service may keep data that it does not have open: paths that its command or variables name, and its usual directory in /var/lib. */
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

/** Guesses by the files in the directory of a service. */
export async function guessFacts(directory: string): Promise<ServiceFacts> {
  const names = await readdir(directory)
  const command = (await scriptOf(directory)) ?? (await entryOf(directory, names))
  const port = command === undefined ? undefined : await guessPort(directory, command)
  return {
    directory,
    ...(command === undefined ? {} : { command }),
    ...(port === undefined ? {} : { port }),
    ...NO_FACTS,
    writes: names.filter((name) => DATA.test(name)).map((name) => join(directory, name))
  }
}

async function manifestOf(directory: string): Promise<{ main?: string; scripts?: Record<string, string> }> {
  const path = join(directory, 'package.json')
  try {
    return JSON.parse((await textOf(path)) ?? '{}')
  } catch (cause) {
    throw new Refusal('Malformed', `${path} is no JSON (${(cause as Error).message})`, { fix: 'correct it', cause })
  }
}

/** The command behind "npm start" or the web process of a Procfile. */
async function scriptOf(directory: string, name = 'start'): Promise<string | undefined> {
  const script = (await manifestOf(directory)).scripts?.[name]
  if (script !== undefined) return script
  return /^web:\s*(.+)$/m.exec((await textOf(join(directory, 'Procfile'))) ?? '')?.[1]
}

async function entryOf(directory: string, names: readonly string[]): Promise<string | undefined> {
  const { main } = await manifestOf(directory)
  const entry = main ?? ENTRY_FILES.find((name) => names.includes(name))
  if (entry === undefined) return undefined
  return `${entry.endsWith('.py') ? 'python3' : 'node'} ${quoted(entry)}`
}

async function guessPort(directory: string, command: string): Promise<number | undefined> {
  const given = /(?:--?p(?:ort)?[= ]?|:)(\d{2,5})\b/.exec(command)?.[1]
  if (given !== undefined) return Number(given)
  const file = command.split(' ').find((word) => /\.(m?[jt]s|cjs|py)$/.test(word))
  const source = file === undefined ? null : await textOf(resolve(directory, file))
  const found = /(?:\bport\b|listen\(|server\()[^\n]{0,60}?\b(\d{4,5})\b/i.exec(source ?? '')
  return found === null ? undefined : Number(found[1])
}

/** The command itself in place of npm, which hosts need not have, and which hides how its child ended. */
export async function withoutNpm(directory: string, command: string): Promise<string> {
  const name = /^(?:npm|yarn|pnpm)\s+(?:run\s+)?([\w:-]+)\s*$/.exec(command.trim())?.[1]
  const script = name === undefined ? command : ((await scriptOf(directory, name)) ?? command)
  const [first = '', ...others] = script.split(' ')
  const installed = join('node_modules/.bin', first)
  const isInstalled =
    /^[\w.-]+$/.test(first) && (await stat(join(directory, installed)).catch(unlessHidden(null))) !== null
  return isInstalled ? [installed, ...others].join(' ') : script
}

/** Scripts of a Python environment name its interpreter by the path that it had here, and are started with it by its new one. */
export async function withInterpreter(directory: string, command: string): Promise<string> {
  const [script] = command.split(' ', 1)
  const text = script === undefined || script === '' ? null : await textOf(resolve(directory, script))
  const interpreter = /^#!(\/\S+)/.exec(text ?? '')?.[1]
  if (interpreter === undefined || !isInside(directory, interpreter)) return command
  return `${relative(directory, interpreter)} ${command}`
}

/** 'notes-server' → 'NotesServer'. */
export function classNameOf(directory: string): string {
  const name = basename(directory)
    .split(/[^A-Za-z0-9]+/)
    .map((word) => word.slice(0, 1).toUpperCase() + word.slice(1))
    .join('')
    .replace(/^\d+/, '')
  return name === '' ? 'Service' : name.slice(0, 40)
}
