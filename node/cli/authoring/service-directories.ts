/**
 * Finds the directories of services, each of which has one subdirectory per version. The services of a fleet share one sequence
 * of versions, so each directory has only some of them.
 */
import { existsSync, readdirSync, statSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { unlessCode } from '../../../src/error-codes.ts'
import { Refusal, toRefusal } from '../../../src/errors.ts'
import { option, type RemedyCommand, step } from '../../../src/remedy.ts'
import type { UpgradeDefinition } from '../../../src/upgrade/define.ts'
import { findUpgrade, readDefinition } from '../../authoring/pack/modules/author-modules.ts'
import type { Hashed } from '../../peer/bundles/rollback.ts'
import { readEntry } from '../../peer/bundles/upgrade-file.ts'

/** How many levels of subdirectories are searched. Two levels cover layouts such as `services/shop`. */
const MAX_DEPTH = 2

export const isVersionDirectory = (directory: string): boolean =>
  ['ts', 'js'].some((type) => existsSync(join(directory, `upgrade.${type}`)))

const listEntries = (directory: string) =>
  unlessCode(() => readdirSync(directory, { withFileTypes: true }), [], 'ENOENT', 'ENOTDIR', 'EACCES')

/** Returns the highest version whose sources are in a directory, or 0 if there is none. */
export function findNewestVersion(service: string): number {
  const versions = listEntries(service).filter(
    ({ name }) => /^v\d+$/.test(name) && isVersionDirectory(join(service, name))
  )
  return Math.max(0, ...versions.map(({ name }) => Number(name.slice(1))))
}

/** Reading a definition runs its code, so the search skips directories that another user may have put into a shared place. */
function search(directory: string, depth: number, isService: (directory: string) => boolean): string[] {
  const own = isService(directory) ? [directory] : []
  if (depth === 0) return own
  const owners = [0, process.getuid?.(), statSync(directory).uid]
  const below = listEntries(directory)
    .filter((one) => one.isDirectory() && !/^(\.|node_modules$|v\d+$)/.test(one.name))
    .map(({ name }) => join(directory, name))
    .filter((path) => owners.includes(statSync(path, { throwIfNoEntry: false })?.uid ?? -1))
  return [...own, ...below.flatMap((path) => search(path, depth - 1, isService))]
}

/** Lists the directories of services in and below the current directory and the directory of the context file. */
export function listServices(
  contextFile: string | undefined,
  isService = (directory: string): boolean => findNewestVersion(directory) > 0
): string[] {
  const roots = new Set([resolve('.'), resolve(dirname(contextFile ?? '.'))])
  return [...new Set([...roots].flatMap((root) => search(root, MAX_DEPTH, isService)))].map(
    (one) => relative('.', one) || '.'
  )
}

/** Returns the only candidate, or the current directory if it is a candidate or if there is none. @throws Refusal if there are several */
export function chooseService(candidates: readonly string[], commandFor: (service: string) => RemedyCommand): string {
  if (candidates.length === 0 || candidates.includes('.')) return '.'
  if (candidates.length === 1) return candidates[0]!
  throw new Refusal('Usage', `the command could mean any of the services in ${candidates.join(', ')}`, {
    fix: candidates.map((one) => option('repair', `for ${one}`, step('name the directory', commandFor(one))))
  })
}

/** A version of a class, with the name that the class has in that version. */
export interface NamedVersion {
  version: number
  name: string
}

/** The sources of earlier versions on this machine. Each definition is read at most once, because that starts a process. */
export class ServiceDirectories {
  readonly #all: readonly string[]
  readonly #definitions = new Map<string, Promise<UpgradeDefinition>>()

  /** @param named the directory on the command line, if there is one */
  constructor(named: string | undefined, contextFile: string | undefined) {
    const others = listServices(contextFile).filter((one) => named === undefined || resolve(one) !== resolve(named))
    this.#all = named === undefined ? others : [named, ...others]
  }

  readDefinition(directory: string): Promise<UpgradeDefinition> {
    return this.#definitions.getOrInsertComputed(directory, () => findUpgrade(directory).then(readDefinition))
  }

  /** Lists the services that have the sources of a version of a class. A draft of another service may have the same number. */
  async #listHolders({ version, name }: NamedVersion): Promise<string[]> {
    const candidates = this.#all.filter((service) => isVersionDirectory(join(service, `v${version}`)))
    if (candidates.length < 2) return candidates
    const holders: string[] = []
    for (const service of candidates) {
      const definition = await this.readDefinition(join(service, `v${version}`)).catch(toRefusal)
      // A definition that cannot be read may be the right one, and its error is reported if the definition is needed.
      if (definition instanceof Refusal || definition.classes.some(({ to }) => to === name)) holders.push(service)
    }
    return holders
  }

  /**
   * Lists the services to which a class belongs. Its oldest sources decide, because a replacement for a version of another
   * service may contain the class too.
   * @param versions the versions of the class, oldest first
   */
  async findHomes(versions: readonly NamedVersion[]): Promise<string[]> {
    for (const one of versions) {
      const holders = await this.#listHolders(one)
      if (holders.length > 0) return holders
    }
    return []
  }

  /** Finds the sources of a class in an upgrade. A directory other than `own` must also have the upgrade's file, as evidence. */
  async findSources({ hash, content }: Hashed, name: string, own: string | undefined): Promise<string | undefined> {
    const { version, replaces } = content
    const holders = await this.#listHolders({ version, name })
    if (own !== undefined && holders.includes(own)) return join(own, `v${version}`)
    for (const service of holders) {
      const entry = await readEntry(join(service, `v${version}.upgrade`)).catch(toRefusal)
      if (!(entry instanceof Refusal) && entry.hash === hash) return join(service, `v${version}`)
    }
    if (own === undefined) return undefined
    const writtenRollback = join(own, `v${version - 1}`, 'undo')
    return replaces !== undefined && isVersionDirectory(writtenRollback) ? writtenRollback : undefined
  }
}
