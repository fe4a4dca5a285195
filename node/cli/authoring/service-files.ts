/** Finds the service file that `deploy` means. Numbered directories are found by `service-directories.ts`. */
import { existsSync, lstatSync, statSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { upstart } from '../../../src/remedy.ts'
import {
  findServiceFile,
  readServiceFile,
  SERVICE_FILE,
  type ServiceFile
} from '../../authoring/application/service-file.ts'
import { findUpwards } from '../fleet-selection.ts'
import { chooseService, findNewestVersion, isVersionDirectory, listServices } from './service-directories.ts'

/** The file here comes first, then numbered directories here, then the file of an enclosing directory, and then those below. */
function listCandidates(contextFile: string | undefined, isNamed: boolean): string[] {
  const below = (): string[] => listServices(contextFile, (directory) => existsSync(join(directory, SERVICE_FILE)))
  const above = findUpwards(SERVICE_FILE, '.')
  // The file names a command that `deploy` runs, and anyone can put a file into a shared directory such as /tmp.
  const owners = [0, process.getuid?.(), statSync('.').uid]
  const nearest =
    above !== undefined && owners.includes(lstatSync(above).uid) ? [relative('.', dirname(above)) || '.'] : []
  if (isNamed) return [...new Set([...nearest, ...below()])]
  if (nearest[0] === '.') return nearest
  if (isVersionDirectory('.') || findNewestVersion('.') > 0) return []
  if (nearest.length > 0) return nearest
  const [files, numbered] = [below(), listServices(contextFile)]
  if (files.length > 0 && numbered.length > 0) chooseService([...files, ...numbered], (one) => upstart`deploy ${one}`)
  return files
}

/**
 * @param path the argument of `deploy`
 * @param name the value of `--class`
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
      fix: 'omit --class'
    })
  }
  const meant: string[] = []
  for (const directory of listCandidates(contextFile, name !== undefined))
    if (name === undefined || (await readServiceFile(join(directory, SERVICE_FILE))).settings.name === name)
      meant.push(directory)
  if (meant.length === 0) return undefined
  const chosen = chooseService(meant, (directory) => upstart`deploy ${directory}`)
  return await readServiceFile(join(chosen, SERVICE_FILE))
}
