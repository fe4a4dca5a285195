/** Describes an existing service that becomes version 1 of a class, and maps its paths to their new locations. */

import { lstatSync, realpathSync } from 'node:fs'
import { basename, dirname, isAbsolute, join, relative, resolve } from 'node:path'
import { isFile, isInside, SYSTEM } from '../pack/programs/file-trees.ts'
import { isInterpreter, wordsOf } from '../pack/programs/started-program.ts'
import type { ServiceFacts } from './service-facts.ts'

export interface RunningService {
  /** The name of the class. */
  name: string
  /** The absolute path of the directory with the service's code. */
  directory: string
  /** Whether `directory` exists and has files that belong in the bundle. */
  hasFiles: boolean
  /**
   * A program that is installed on the host and is copied into the bundle. `from` is its absolute path, and `to` is its path in
   * the service's directory.
   */
  program?: { from: string; to: string }
  /** The working directory of a service without files of its own. */
  runsIn?: string | undefined
  /** The shell command that starts the service in its directory. */
  command: string
  port: number
  environment: Readonly<Record<string, string>>
  variablesFile?: ServiceFacts['variablesFile'] | undefined
  /** The variables whose values may be stored in the bundle, which is sent to every peer. */
  published: ReadonlySet<string>
  /** The files that are included although they may hold secrets, relative to `directory`. */
  included: ReadonlySet<string>
  /** The absolute paths of the files and directories that hold the service's data. */
  writes: readonly string[]
  /** Whether the service runs on a single host, rather than on every peer. */
  isOne: boolean
  /** Whether the service connects to other hosts. */
  needsNetwork: boolean
  /** The name of the service's systemd unit. */
  unit?: string | undefined
}

/** The settings that a host's peer needs to take over a service. */
export interface HostSetup {
  /** The name of the class. */
  name: string
  isServer: boolean
  /** The value of each of these `upstart-peer` flags. */
  settings: Record<'label' | 'allow' | 'adopt' | 'proxy', readonly string[]>
  /** The options for `upstart adopt`, or undefined if the service has no data. */
  adopt: string[] | undefined
  /** Whether nothing listens on the service's port on this machine. */
  isPortFree?: boolean
  /** What the operator has to know about these settings. */
  notes?: readonly string[]
}

type Places = Pick<RunningService, 'directory' | 'writes' | 'runsIn'>

/** The name for a data directory that becomes the state directory itself. */
export const WHOLE = '.'

/** A data file or directory of the service. `path` is its current location, and `name` is its path in the state directory. */
export interface ServiceData {
  path: string
  name: string
}

/**
 * Drops any path that lies inside another path in the list. A separate copy of the inner path would become stale, and would
 * overwrite the current data when the data is moved back.
 */
export const outermost = (paths: readonly string[]): string[] =>
  [...new Set(paths)].filter((path) => !paths.some((other) => isInside(other, path)))

/**
 * Assigns each data path a location in the state directory. Data inside the code directory keeps its relative path, and other
 * data gets an unused name.
 */
export function dataOf({ directory, writes, runsIn }: Places): ServiceData[] {
  // A service that runs in its data directory may use relative paths, so that directory becomes the state directory itself.
  if (writes.length === 1 && writes[0] === runsIn) return [{ path: runsIn!, name: WHOLE }]
  const taken = new Set<string>()
  return writes.map((path) => {
    if (isInside(directory, path)) return { path, name: relative(directory, path) }
    const last = basename(path)
    const above = basename(dirname(path))
    const names = [last, ...['', '-2', '-3', '-4', '-5'].map((end) => `${above}-${last}${end}`)]
    const name = names.find((one) => !taken.has(one) && isFree(join(directory, one), path)) ?? last
    taken.add(name)
    return { path, name }
  })
}

/** Returns whether the data can be put at `place` in the code directory. The place must be unused, or already be a symlink to the data. */
function isFree(place: string, data: string): boolean {
  const found = lstatSync(place, { throwIfNoEntry: false })
  return found === undefined || (found.isSymbolicLink() && leadsTo(place, data))
}

function leadsTo(link: string, path: string): boolean {
  try {
    return realpathSync(link) === realpathSync(path)
  } catch {
    // The symlink is dangling.
    return false
  }
}

/** Lists the data outside the service's directory. The service has to be told the new location of this data. */
export const dataElsewhere = (service: Places): ServiceData[] =>
  dataOf(service).filter(({ path }) => !isInside(service.directory, path))

/** Replaces the absolute paths in a string with the relative paths that apply when a peer runs the service. */
export function placed(service: Places, text: string): string {
  let changed = text
  for (const { path, name } of dataElsewhere(service)) changed = changed.replaceAll(path, name)
  return changed.replaceAll(`${service.directory}/`, '').replaceAll(service.directory, '.')
}

/**
 * Lists the host files that the command or its variables refer to but that would be invisible in the sandbox. A configuration
 * file is a typical example.
 */
export function listHostFiles(service: RunningService): string[] {
  const values = Object.values(service.environment)
  const words = [...wordsOf(service.command), ...values, ...values.flatMap(wordsOf)]
  const paths = words.map((word) => placed(service, word).replace(/^-[\w.-]+=/, ''))
  const isNeeded = (path: string): boolean => isAbsolute(path) && !SYSTEM.test(path) && !isInterpreter(path)
  return [...new Set(paths.filter((path) => isNeeded(path) && isFile(path)))]
}

/** The `--from` options of `upstart adopt`. */
export const listSources = (service: Places): string[] =>
  dataOf(service).flatMap(({ path, name }) => ['--from', name === WHOLE ? path : `${path}=${name}`])

/**
 * Returns the target that a symlink gets in the copy of the service's directory. A symlink to the service's code or data points
 * to the new location, and any other symlink keeps its target. Returns undefined if the data itself replaces the symlink.
 * @param link the absolute path of the symlink
 */
export function linkInCopy(service: RunningService, link: string, target: string): string | undefined {
  if (SYSTEM.test(target)) return target
  const { directory } = service
  const whole = resolve(dirname(link), target)
  const data = dataElsewhere(service).find(({ path }) => whole === path || isInside(path, whole))
  const place = data === undefined ? whole : join(directory, data.name, relative(data.path, whole))
  if (place === link) return undefined
  return isInside(directory, place) ? relative(dirname(link), place) : place
}
