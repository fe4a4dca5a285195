/** Finds the service file that `deploy` or `undo` means. Numbered directories are found by `service-directories.ts`. */
import { existsSync, lstatSync, statSync } from 'node:fs'
import { dirname, relative, resolve } from 'node:path'
import { attempt, Refusal, toRefusal, UsageRefusal } from '../../../src/errors.ts'
import { advise, option, step, upstart } from '../../../src/remedy.ts'
import {
  findServiceFile,
  hasServiceFile,
  readServiceFile,
  SERVICE_FILE,
  type ServiceFile
} from '../../authoring/application/service-file.ts'
import { isInside } from '../../authoring/pack/programs/file-trees.ts'
import { chooseService, findNewestVersion, isVersionDirectory, listServices } from '../authoring/service-directories.ts'
import { findUpwards } from '../fleet-selection.ts'

const isWithin = (directory: string, path: string): boolean =>
  resolve(directory) === resolve(path) || isInside(resolve(directory), resolve(path))

/** Whether a directory is outside of the git repository in which the command runs. */
function isInOtherProject(directory: string): boolean {
  const repository = findUpwards('.git', '.')
  return repository !== undefined && !isWithin(dirname(repository), directory)
}

/** Returns the nearest directory that has a service file, starting with the given one. */
function findEnclosing(directory: string): string | undefined {
  if (!hasServiceFile(directory))
    return dirname(directory) === directory ? undefined : findEnclosing(dirname(directory))
  // The file names a command that `deploy` runs, and anyone can put a file into a shared directory such as /tmp.
  const owners = [0, process.getuid?.(), statSync('.').uid]
  return owners.includes(lstatSync(findServiceFile(directory)!).uid) ? relative('.', directory) || '.' : undefined
}

/** Nobody who runs `deploy` in one directory expects it to release the unfinished work in another one. */
function refuseNeighbours(directories: readonly string[], name?: string): never {
  const missing = name === undefined ? SERVICE_FILE : `service file of ${name}`
  throw new UsageRefusal(
    'NoServiceFile',
    `there is no ${missing} here, and "deploy" releases another directory only if you name it`,
    {
      fix: [
        ...directories.map((one) =>
          option('repair', `to release ${one}`, step('name the directory', upstart`deploy ${one}`))
        ),
        option('repair', 'to release this directory', step('describe it', upstart`init --app`))
      ]
    }
  )
}

/** The file here comes first, then numbered directories here, then the file of an enclosing directory, and then those below. */
function listCandidates(contextFile: string | undefined): string[] {
  const enclosing = findEnclosing(resolve('.'))
  if (enclosing === '.') return [enclosing]
  if (isVersionDirectory('.') || findNewestVersion('.') > 0) return []
  if (enclosing !== undefined && !isInOtherProject(enclosing)) return [enclosing]
  const files = listServices(contextFile, hasServiceFile)
  const numbered = listServices(contextFile)
  const below = files.filter((one) => isWithin('.', one))
  if (below.length > 0 && numbered.length > 0) chooseService([...below, ...numbered], (one) => upstart`deploy ${one}`)
  if (below.length > 0 || numbered.some((one) => isWithin('.', one))) return below
  const neighbours = new Set([...(enclosing === undefined ? [] : [enclosing]), ...files])
  if (neighbours.size > 0 || numbered.some(isInOtherProject)) refuseNeighbours([...neighbours, ...numbered])
  return []
}

const readServiceIn = (directory: string): Promise<ServiceFile> => readServiceFile(findServiceFile(directory)!)

async function listAllNamed(name: string, contextFile: string | undefined): Promise<string[]> {
  const directories = new Set([findEnclosing(resolve('.')), ...listServices(contextFile, hasServiceFile)])
  const named: string[] = []
  for (const directory of directories)
    if (directory !== undefined && (await readServiceIn(directory)).settings.name === name) named.push(directory)
  return named
}

/** A name may select any service of the same repository. */
export const listOwnNamed = async (name: string, contextFile: string | undefined): Promise<string[]> =>
  (await listAllNamed(name, contextFile)).filter((one) => !isInOtherProject(one))

/** Like `listOwnNamed`, but tells the user of `deploy` if only another repository has the service. */
async function listNamed(name: string, contextFile: string | undefined): Promise<string[]> {
  const named = await listAllNamed(name, contextFile)
  if (named.length > 0 && named.every(isInOtherProject)) refuseNeighbours(named, name)
  return named.filter((one) => !isInOtherProject(one))
}

/**
 * @param path the argument of `deploy`
 * @param name the value of `--service`
 * @returns undefined if the command means numbered directories
 */
export async function selectServiceFile(
  path: string | undefined,
  name: string | undefined,
  contextFile: string | undefined
): Promise<ServiceFile | undefined> {
  if (path !== undefined) {
    const file = findServiceFile(path)
    const service = file === undefined ? undefined : await readServiceFile(file)
    if (service === undefined || (name ?? service.settings.name) === service.settings.name) return service
    throw new Refusal('UnknownClass', `${file} describes ${service.settings.name}, and not ${name}`, {
      fix: 'omit --service'
    })
  }
  const meant = name === undefined ? listCandidates(contextFile) : await listNamed(name, contextFile)
  if (meant.length === 0) return undefined
  return await readServiceIn(chooseService(meant, (directory) => upstart`deploy ${directory}`))
}

/** Lists the directories of the service files that the current directory belongs to, or that its repository has below it. */
export function listOwn(): string[] {
  const enclosing = findEnclosing(resolve('.'))
  if (enclosing === '.') return [enclosing]
  if (isVersionDirectory('.') || findNewestVersion('.') > 0) return []
  if (enclosing !== undefined && !isInOtherProject(enclosing)) return [enclosing]
  const isInRepository = findUpwards('.git', '.') !== undefined
  return isInRepository && listServices(undefined).length === 0 ? listServices(undefined, hasServiceFile) : []
}

/** A service that a command would not find by itself in the working directory. */
export interface NamedService {
  name: string
  /** The service file or its directory, if the operator has named that. */
  path?: string
}

/**
 * Returns the service that a word of the command line names, unless it is the one that the working directory means anyway. A file
 * that cannot be read is left to the command, which reports it.
 * @param mayBePath whether the word can be a service file or its directory
 */
export async function findOtherService(word: string, mayBePath: boolean): Promise<NamedService | undefined> {
  const read = async (path: string): Promise<ServiceFile | undefined> => {
    const file = attempt(() => findServiceFile(path))
    const service = typeof file === 'string' ? await readServiceFile(file).catch(toRefusal) : undefined
    return service instanceof Refusal ? undefined : service
  }
  const directories = attempt(listOwn)
  if (directories instanceof Refusal) return undefined
  const own = directories.length === 1 ? await read(directories[0]!) : undefined
  const named = mayBePath ? await read(word) : undefined
  if (named !== undefined)
    return own !== undefined && resolve(own.path) === resolve(named.path)
      ? undefined
      : { name: named.settings.name, path: word }
  const isName = !mayBePath || !existsSync(word)
  return isName && directories.length > 0 && own?.settings.name !== word ? { name: word } : undefined
}

async function readName(directory: string): Promise<string> {
  const service = await readServiceIn(directory).catch(toRefusal)
  if (!(service instanceof Refusal)) return service.settings.name
  throw new Refusal(service.code, service.problem, {
    fix: advise('roll-back', 'to roll back without reading that file, name the service', upstart`undo SERVICE`)
  })
}

/**
 * Returns the service that `undo` means without a name, or undefined if it means the newest version of the fleet.
 * @throws Refusal if the directory does not say which service that is. The newest version may belong to another team.
 */
export async function findOwnService(): Promise<string | undefined> {
  const names = [...new Set(await Promise.all(listOwn().map(readName)))]
  if (names.length <= 1) return names[0]
  throw new UsageRefusal(
    'SeveralServices',
    'this repository has several services, so the command could mean any of them',
    {
      fix: names.map((name) => option('roll-back', `for ${name}`, step('name the service', upstart`undo ${name}`)))
    }
  )
}
