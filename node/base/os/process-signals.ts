/** Tells what a signal would do to a process, and sends it. Linux only. */
import { constants } from 'node:os'
import { basename } from 'node:path'
import { unlessCode } from '../../../src/error-codes.ts'
import { childrenOf, readProcessFile, signal } from './processes.ts'

const SHELL = /^-?(a|ba|da|k|mk|z)?sh$/

/** The kernel names a process after its script, but the first argument is the interpreter. */
export const isShell = (pid: number): boolean =>
  SHELL.test(basename(readProcessFile(pid, 'cmdline').split('\0', 1)[0]!))

/** These patterns match command lines. npm replaces its own with a title, such as "npm run jobs". */
const SCRIPT_RUNNERS: readonly RegExp[] = [
  /^npm[ \0]/,
  /^([^\0]*\/)?php[\d.]*\0([^\0]*\/)?composer\.phar\0/,
  /^([^\0]*\/)?(pnpm|uvx?|node\0--run|deno\0task)[\0=]/,
  /^([^\0]*\/)?(node|nodejs|php|python)[\d.]*\0(-[^\0]*\0)*[^\0]*\b(bin|releases)\/(np[mx]|pnp[mx]|yarn|yarnpkg|corepack|composer|pdm)(-cli|-[\d.]+)?(\.[cm]?js)?\0/
]
const BUN = /^([^\0]*\/)?bun\0/

/** @param line the contents of /proc/PID/cmdline */
export const namesScriptRunner = (line: string): boolean => SCRIPT_RUNNERS.some((pattern) => pattern.test(line))

const readScriptName = (pid: number): string | undefined =>
  /(?:^|\0)npm_lifecycle_event=([^\0]*)/.exec(readProcessFile(pid, 'environ'))?.[1]

/** Whether a process is a package manager, which only waits for the command that it has started. */
export function isScriptRunner(pid: number): boolean {
  const line = readProcessFile(pid, 'cmdline')
  if (!BUN.test(line)) return namesScriptRunner(line)
  // `bun run` may also be the application itself, whose children are its jobs.
  const own = readScriptName(pid)
  return childrenOf(pid).some((child) => (readScriptName(child) ?? own) !== own)
}

export const isLauncher = (pid: number): boolean => isShell(pid) || isScriptRunner(pid)

function isInMask(pid: number, field: string, name: NodeJS.Signals): boolean {
  const [, mask = '0'] = new RegExp(`^${field}:\\s+([\\da-f]+)`, 'm').exec(readProcessFile(pid, 'status')) ?? []
  return ((BigInt(`0x${mask}`) >> BigInt(constants.signals[name] - 1)) & 1n) === 1n
}

export const ignores = (pid: number, name: NodeJS.Signals): boolean => isInMask(pid, 'SigIgn', name)
export const catches = (pid: number, name: NodeJS.Signals): boolean => isInMask(pid, 'SigCgt', name)
export const isPending = (pid: number, name: NodeJS.Signals): boolean => isInMask(pid, 'ShdPnd', name)

/** A process of another user cannot be signalled. The daemon reports such a process when the hosted process exits. */
export const signalIfPermitted = (pid: number, name: NodeJS.Signals): void =>
  unlessCode(() => signal(pid, name), undefined, 'EPERM')
