/**
 * Predicts whether the kernel can start a program, by following its `#!` line or its ELF interpreter (SPEC X2). Where the
 * outcome is not certain, it reports nothing.
 */
import { accessSync, closeSync, constants, existsSync, openSync, readSync } from 'node:fs'
import { basename, delimiter, dirname, isAbsolute, join, resolve } from 'node:path'
import { unlessCode } from '../../../src/error-codes.ts'
import { isExecutable } from './processes.ts'

export interface Lookup {
  /** The value of PATH. */
  path: string
  /** Returns the files that a path may refer to, best first. The path is absolute, or relative to the working directory. */
  locate(path: string): string[]
  /** Whether a file that is missing now may be created before the command runs. */
  mayAppear(path: string): boolean
}

/** Linux reads this many bytes of a `#!` line. */
const HEAD_BYTES = 256
/** Linux follows this many interpreters that are scripts themselves. */
const MAX_DEPTH = 4
const SHELLS: ReadonlySet<string> = new Set(['sh', 'bash', 'dash', 'ash', 'ksh', 'zsh'])

export const CRLF_PROBLEM = 'has Windows line ends (CRLF), so its "#!" line does not name a usable interpreter'
export const CRLF_FIX = 'convert the file to Unix line ends (LF), for example with dos2unix'

/** Returns why the program cannot be started and how to fix that, as a relative clause, or undefined if no reason is known. */
export function findObstacle(name: string, lookup: Lookup, depth = 0): string | undefined {
  const paths = name.includes('/') ? [name] : lookup.path.split(delimiter).map((directory) => join(directory, name))
  const files = paths.flatMap((path) => lookup.locate(path).find(isExecutable) ?? [])
  if (files.length === 0)
    return paths.some((path) => lookup.mayAppear(path))
      ? undefined
      : 'which is missing or not executable; correct the name, make the file executable, or list it in "needs.files" if it is installed on the host'
  if (depth > MAX_DEPTH) return undefined
  // A search of PATH goes on to the next directory if a file cannot be started.
  const obstacles = files.map((file) => findObstacleIn(file, lookup, depth))
  return obstacles.includes(undefined) ? undefined : obstacles[0]
}

/**
 * Whether a service could create a missing file itself, in its working directory or in /tmp. Software that happens to be installed
 * under /tmp does not count. The directory of Node is on every PATH, so it would otherwise excuse every missing program.
 */
export function isCreatable(path: string): boolean {
  if (!isAbsolute(path)) return true
  const file = resolve(path)
  if (!file.startsWith('/tmp/') || dirname(file) === dirname(process.execPath)) return false
  let directory = dirname(file)
  while (!existsSync(directory)) directory = dirname(directory)
  return unlessCode(() => accessSync(directory, constants.W_OK), null, 'EACCES', 'EPERM', 'EROFS') !== null
}

/** Like `findObstacle`, for a command that is to start now in `cwd`. */
export const explainUnrunnable = (name: string, cwd: string, path: string): string | undefined =>
  findObstacle(name, { path, locate: (file) => [resolve(cwd, file)], mayAppear: () => false })

/** Like `findObstacle`, for a file that exists and will be executable. */
export function findObstacleIn(file: string, lookup: Lookup, depth = 0): string | undefined {
  const head = readPart(file, 0, HEAD_BYTES)
  if (hasCrlfShebang(head)) return `which ${CRLF_PROBLEM}; ${CRLF_FIX}`
  for (const interpreter of interpretersOf(file, head)) {
    const obstacle = findObstacle(interpreter, lookup, depth + 1)
    if (obstacle !== undefined) return `which needs the interpreter ${interpreter}, ${obstacle}`
  }
  return undefined
}

/** Returns the interpreter, followed by the program that it looks up if the interpreter is `env`. */
function interpretersOf(file: string, head: Buffer): string[] {
  const shebang = parseShebang(head)
  if (shebang === undefined) return loaderOf(file, head)
  const { interpreter, argument } = shebang
  // The kernel does not search PATH for an interpreter.
  const first = interpreter.includes('/') ? interpreter : `./${interpreter}`
  if (basename(interpreter) !== 'env') return [first]
  const [, split] = /^-S\s*([\w./+][\w./+-]*)(?:\s|$)/.exec(argument) ?? []
  const isName = argument !== '' && !argument.startsWith('-') && !argument.includes('=')
  // Linux passes the rest of the line as one argument, but other systems split it.
  const named = process.platform === 'linux' ? argument : argument.split(/\s/)[0]!
  return split !== undefined ? [first, split] : isName ? [first, named] : [first]
}

function parseShebang(head: Buffer): { interpreter: string; argument: string } | undefined {
  const [, interpreter, argument = ''] = /^#![ \t]*([^ \t\n]+)[ \t]*([^\n]*?)[ \t]*\n/.exec(head.toString()) ?? []
  return interpreter === undefined ? undefined : { interpreter, argument }
}

/**
 * Whether a carriage return breaks the `#!` line at the start of a file. Some interpreters, such as Perl, accept one after
 * their options.
 */
export function hasCrlfShebang(contents: Buffer): boolean {
  const { interpreter = '', argument = '' } = parseShebang(contents.subarray(0, HEAD_BYTES)) ?? {}
  if (interpreter.endsWith('\r')) return true
  const name = basename(interpreter)
  return argument.endsWith('\r') && (SHELLS.has(name) || (name === 'env' && !argument.startsWith('-')))
}

export const isCrlfScript = (file: string): boolean => hasCrlfShebang(readPart(file, 0, HEAD_BYTES))

/** The first bytes of a 64-bit, little-endian ELF file. */
const ELF = Buffer.from('\x7fELF\x02\x01', 'latin1')
const ELF_HEADER_BYTES = 64
const PROGRAM_HEADER_BYTES = 56
const PT_INTERP = 3
/** The ELF machine numbers of Node's architectures. An emulator finds the loader of a foreign binary in a place of its own. */
const MACHINES: Readonly<Record<string, number>> = { x64: 62, arm64: 183 }

/** Returns the dynamic loader that a native binary names, if any. A binary for another C library names a loader that is missing. */
function loaderOf(file: string, head: Buffer): string[] {
  if (head.length < ELF_HEADER_BYTES || !head.subarray(0, ELF.length).equals(ELF)) return []
  if (head.readUInt16LE(18) !== MACHINES[process.arch]) return []
  const table = readPart(file, Number(head.readBigUInt64LE(32)), head.readUInt16LE(56) * PROGRAM_HEADER_BYTES)
  for (let at = 0; at + PROGRAM_HEADER_BYTES <= table.length; at += PROGRAM_HEADER_BYTES) {
    if (table.readUInt32LE(at) !== PT_INTERP) continue
    const [loader, rest] = readPart(file, Number(table.readBigUInt64LE(at + 8)), HEAD_BYTES)
      .toString()
      .split('\0')
    return rest !== undefined && isAbsolute(loader!) ? [loader!] : []
  }
  return []
}

/** Reads up to `length` bytes. It returns none of a file that may be executed but not read. */
function readPart(file: string, position: number, length: number): Buffer {
  const buffer = Buffer.alloc(length)
  const fd = Number.isSafeInteger(position) ? unlessCode(() => openSync(file, 'r'), null, 'EACCES') : null
  if (fd === null) return buffer.subarray(0, 0)
  try {
    return buffer.subarray(0, readSync(fd, buffer, 0, length, position))
  } finally {
    closeSync(fd)
  }
}
