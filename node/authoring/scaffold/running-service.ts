/** A service that runs already, as version 1 of a class takes it over (SPEC C31). */

import { existsSync, lstatSync, realpathSync, statSync } from 'node:fs'
import { basename, dirname, isAbsolute, join, relative, resolve } from 'node:path'
import { isInside } from '../pack/file-trees.ts'
import { isInterpreter, wordsOf } from '../pack/started-program.ts'
import { quoted } from './service-command.ts'
import type { ServiceFacts } from './service-facts.ts'

export interface RunningService {
  /** Name of its class. */
  name: string
  /** Absolute path. */
  directory: string
  /** Whether `directory` exists and has files that belong into the bundle. */
  hasFiles: boolean
  /** A program of the host that is copied into the bundle: its absolute path, and its path in the directory. */
  program?: { from: string; to: string }
  /** The working directory of a service without files of its own. */
  runsIn?: string | undefined
  /** As in a shell, in that directory. */
  command: string
  port: number
  environment: Readonly<Record<string, string>>
  variablesFile?: ServiceFacts['variablesFile'] | undefined
  /** Variables whose values may be in the bundle, which every peer gets. */
  published: ReadonlySet<string>
  /** Files that travel although they may hold secrets, relative to the directory. */
  included: ReadonlySet<string>
  /** Absolute paths of the files and directories with its data. */
  writes: readonly string[]
  /** There is one of it, in place of one on each peer. */
  isOne: boolean
  /** It connects to other hosts. */
  needsNetwork: boolean
  /** The name of its unit in systemd. */
  unit?: string | undefined
}

/** What the peer of a host needs to take a service over. */
export interface HostSetup {
  /** The class. */
  name: string
  isServer: boolean
  /** The values of these flags of `upstart-peer`. */
  settings: Record<'label' | 'allow' | 'adopt' | 'proxy', readonly string[]>
  /** The options of `upstart adopt`. A service without data has none. */
  adopt: string | undefined
  /** What the operator has to know about these settings. */
  notes?: readonly string[]
}

type Places = Pick<RunningService, 'directory' | 'writes' | 'runsIn'>

/** The name of data that is the whole state directory. */
export const WHOLE = '.'

/** Data of the service, and its path in the state directory. */
export interface ServiceData {
  path: string
  name: string
}

/** Without those that lie in another one: a second copy of them would become old, and replace the first when the data returns. */
export const outermost = (paths: readonly string[]): string[] =>
  [...new Set(paths)].filter((path) => !paths.some((other) => isInside(other, path)))

/** Data beside the code stays where it is; what lies elsewhere gets a name there. */
export function dataOf({ directory, writes, runsIn }: Places): ServiceData[] {
  // A service that runs in the directory of its data may name its files by relative paths.
  if (writes.length === 1 && writes[0] === runsIn) return [{ path: runsIn!, name: WHOLE }]
  const taken = new Set<string>()
  return writes.map((path) => {
    if (isInside(directory, path)) return { path, name: relative(directory, path) }
    const [last, above] = [basename(path), basename(dirname(path))]
    const names = [last, ...['', '-2', '-3', '-4', '-5'].map((end) => `${above}-${last}${end}`)]
    const name = names.find((one) => !taken.has(one) && isFree(join(directory, one), path)) ?? last
    taken.add(name)
    return { path, name }
  })
}

/** Whether the data can lie at this place beside the code. A link to it already does. */
function isFree(place: string, data: string): boolean {
  const found = lstatSync(place, { throwIfNoEntry: false })
  return found === undefined || (found.isSymbolicLink() && leadsTo(place, data))
}

function leadsTo(link: string, path: string): boolean {
  try {
    return realpathSync(link) === realpathSync(path)
  } catch {
    // It leads nowhere.
    return false
  }
}

/** Data outside of its directory, which the service has to be told the new place of. */
export const dataElsewhere = (service: Places): ServiceData[] =>
  dataOf(service).filter(({ path }) => !isInside(service.directory, path))

/** A text with the places that the service has under a peer, where it runs in its directory. */
export function placed(service: Places, text: string): string {
  let changed = text
  for (const { path, name } of dataElsewhere(service)) changed = changed.replaceAll(path, name)
  return changed.replaceAll(`${service.directory}/`, '').replaceAll(service.directory, '.')
}

/** Confined programs see these directories of the host. */
const SYSTEM = /^\/(usr|bin|sbin|lib|lib64)\//

/** Files that the command names, such as its configuration, which confined code would not see. */
export function listHostFiles(service: RunningService): string[] {
  const values = Object.values(service.environment)
  const words = [...wordsOf(service.command), ...values, ...values.flatMap(wordsOf)]
  const paths = words.map((word) => placed(service, word).replace(/^-[\w.-]+=/, ''))
  const isFile = (path: string): boolean => existsSync(path) && statSync(path).isFile()
  const isNeeded = (path: string): boolean => isAbsolute(path) && !SYSTEM.test(path) && !isInterpreter(path)
  return [...new Set(paths.filter((path) => isNeeded(path) && isFile(path)))]
}

/** The `--from` options of `upstart adopt`. */
export const listSources = (service: Places): string[] =>
  dataOf(service).map(({ path, name }) => `--from ${quoted(name === WHOLE ? path : `${path}=${name}`)}`)

/**
 * The target of a link in the copy of the directory. Links to its code and its data follow these; others lead where they did. Undefined
 * if the data itself takes the place of the link.
 *
 * @param link absolute path of the link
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
