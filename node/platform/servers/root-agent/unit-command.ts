/** Finds out, while the old server still runs, whether a unit would execute the command of a bundle (SPEC X32). */
import {
  accessSync,
  closeSync,
  constants,
  existsSync,
  openSync,
  readFileSync,
  readSync,
  realpathSync,
  statSync
} from 'node:fs'
import { basename, join } from 'node:path'
import type { System } from './system.ts'
import { DROP_IN, show } from './systemd.ts'

/** The properties that decide which command a unit runs, and which files it can execute. */
export const COMMAND_SETTINGS = [
  ...['DropInPaths', 'NoExecPaths', 'ExecPaths', 'InaccessiblePaths', 'TemporaryFileSystem'],
  ...['RootDirectory', 'RootImage', 'BindPaths', 'BindReadOnlyPaths', 'ProtectHome']
]
export type Settings = Readonly<Record<string, string>>

/** The version cannot run in this unit, however long the peer waits. */
export class UnusableCommand extends Error {}

/** The kernel reads this much of a script to find its interpreter. */
const HEADER_BYTES = 256

/** systemctl quotes an item of a list as a shell would. */
const itemsOf = (list = ''): string[] =>
  [...list.matchAll(/"((?:\\.|[^"\\])*)"|\S+/g)].map(([word, quoted]) => quoted?.replace(/\\(.)/g, '$1') ?? word)

/** systemd applies drop-ins in the order of their names, whatever their directories are. */
function describeOverride(system: System, unit: string, settings: Settings): string | undefined {
  const overrides = (path: string): boolean =>
    basename(path) > DROP_IN && existsSync(path) && /^\s*ExecStart\s*=/m.test(readFileSync(path, 'utf8'))
  const path = itemsOf(settings['DropInPaths']).find((one) => overrides(join(system.root, one)))
  return path && `${path} overrides the command of ${unit}`
}

/** Says why a unit does not run the program of its drop-in. Returns undefined if it does. */
export async function describeOtherCommand(system: System, unit: string, program: string): Promise<string | undefined> {
  const settings = await show(system, unit, ['ExecStart', 'DropInPaths'])
  const isUsed = settings['ExecStart']!.startsWith(`{ path=${program} ;`)
  return (
    describeOverride(system, unit, settings) ??
    (isUsed ? undefined : `${unit} does not use the command in its drop-in ${DROP_IN}`)
  )
}

/** Returns the length of the longest listed path that contains a file, or 0. systemd lets that path decide. */
function depthOf(file: string, paths: readonly string[]): number {
  const present = paths.map((path) => path.replace(/^[-+]+/, '')).filter((path) => existsSync(path))
  const prefixes = present.map((path) => join(realpathSync(path), '/'))
  return Math.max(0, ...prefixes.filter((prefix) => `${file}/`.startsWith(prefix)).map(({ length }) => length))
}

const findRootSetting = (settings: Settings): string | undefined =>
  ['RootDirectory', 'RootImage'].find((name) => !['', '/'].includes(settings[name]!))

/** Returns the setting that hides a file from the unit. */
function findHidingSetting(file: string, settings: Settings): string | undefined {
  const fields = (name: string): string[][] => itemsOf(settings[name]).map((item) => item.split(':'))
  const bound = depthOf(
    file,
    [...fields('BindPaths'), ...fields('BindReadOnlyPaths')].map(([from, to = from!]) => to)
  )
  if (depthOf(file, itemsOf(settings['InaccessiblePaths'])) > 0) return 'InaccessiblePaths'
  if (
    depthOf(
      file,
      fields('TemporaryFileSystem').map(([path]) => path!)
    ) > bound
  )
    return 'TemporaryFileSystem'
  const homes = ['yes', 'tmpfs'].includes(settings['ProtectHome']!) ? ['/home', '/root', '/run/user'] : []
  if (depthOf(file, homes) > bound) return 'ProtectHome'
  return bound > 0 ? undefined : findRootSetting(settings)
}

function findInterpreter(program: string): string[] {
  const header = Buffer.alloc(HEADER_BYTES)
  const descriptor = openSync(program, 'r')
  try {
    return /^#![ \t]*(\/[^ \t\n\0]*)/.exec(header.toString('utf8', 0, readSync(descriptor, header)))?.slice(1) ?? []
  } finally {
    closeSync(descriptor)
  }
}

/** The kernel also denies this permission on a file system that is mounted with `noexec`. */
function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK)
    return statSync(path).isFile()
  } catch {
    return false
  }
}

/**
 * @param program a program that has passed `checkProgram`
 * @param directory the version's directory, in which the drop-in allows execution
 * @throws UnusableCommand if the unit would run another command, or could not execute the program
 */
export function checkCommand(
  system: System,
  unit: string,
  program: string,
  directory: string,
  settings: Settings
): void {
  const override = describeOverride(system, unit, settings)
  if (override !== undefined) throw new UnusableCommand(`${override}; remove ExecStart from that file`)
  const checkVisible = (path: string): void => {
    const hiding = findHidingSetting(realpathSync(path), settings)
    if (hiding !== undefined) throw new UnusableCommand(`${hiding} of ${unit} hides ${path}; change that setting`)
  }
  checkVisible(directory)
  // The host's programs say nothing about a unit with a root of its own.
  if (findRootSetting(settings) !== undefined) return
  // Root reads no file that the peer names, other than the peer's own upload. The peer may redirect a symlink at any time.
  const target = isExecutable(program) ? realpathSync(program) : undefined
  const isUploaded = target !== undefined && depthOf(target, [directory]) > 0
  for (const path of [program, ...(isUploaded ? findInterpreter(target) : [])]) {
    if (!isExecutable(path))
      throw new UnusableCommand(
        `${path} cannot be executed; check that it exists, and that it is not mounted with noexec`
      )
    const file = realpathSync(path)
    const allowed = [directory, ...itemsOf(settings['ExecPaths'])]
    checkVisible(path)
    if (depthOf(file, itemsOf(settings['NoExecPaths'])) > depthOf(file, allowed))
      throw new UnusableCommand(`NoExecPaths of ${unit} forbids ${path}; add that program to the unit's ExecPaths`)
  }
}
