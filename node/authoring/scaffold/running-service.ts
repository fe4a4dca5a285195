/** A service that runs already, as version 1 of a class takes it over (SPEC C31). */
import { lstatSync, realpathSync } from 'node:fs'
import { basename, dirname, join, relative, resolve } from 'node:path'
import { isInside } from '../pack/file-trees.ts'

export interface RunningService {
  /** Name of its class. */
  name: string
  /** Absolute path. */
  directory: string
  /** As in a shell, in that directory. */
  command: string
  port: number
  environment: Readonly<Record<string, string>>
  /** The file that has them all, where hosts have one already. */
  variablesFile?: string | undefined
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

/** Data of the service, and its path in the state directory. */
export interface ServiceData {
  path: string
  name: string
}

/** Without those that lie in another one: a second copy of them would become old, and replace the first when the data returns. */
export const outermost = (paths: readonly string[]): string[] =>
  [...new Set(paths)].filter((path) => !paths.some((other) => isInside(other, path)))

/** Data beside the code stays where it is; what lies elsewhere gets a name there. */
export function dataOf({ directory, writes }: Pick<RunningService, 'directory' | 'writes'>): ServiceData[] {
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
export const dataElsewhere = (service: Pick<RunningService, 'directory' | 'writes'>): ServiceData[] =>
  dataOf(service).filter(({ path }) => !isInside(service.directory, path))

/** A text with the places that the service has under a peer, where it runs in its directory. */
export function placed(service: Pick<RunningService, 'directory' | 'writes'>, text: string): string {
  let changed = text
  for (const { path, name } of dataElsewhere(service)) changed = changed.replaceAll(path, name)
  return changed.replaceAll(`${service.directory}/`, '').replaceAll(service.directory, '.')
}

/** Links to programs of the system stay as they are. */
const SYSTEM = /^\/(usr|bin|sbin|lib|lib64)\//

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
