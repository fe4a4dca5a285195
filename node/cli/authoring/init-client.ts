/**
 * Implements `upstart init --client`, which generates client modules for external programs that call the fleet
 * through a gateway.
 */

import { existsSync } from 'node:fs'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { didYouMean } from '../../../src/did-you-mean.ts'
import { Refusal } from '../../../src/errors.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { type Parent, readParents, unpackUpgrade } from '../../authoring/pack/parent-files.ts'
import { type ClassInForce, classesInForce } from '../../authoring/pack/rollback/former-code.ts'
import {
  type ClientPlan,
  gatewayCommand,
  methodsForClients,
  WRITTEN_BY,
  words
} from '../../authoring/types/client-plan.ts'
import { pythonClient } from '../../authoring/types/python-client.ts'
import { pythonModuleName } from '../../authoring/types/python-names.ts'
import { typescriptClient } from '../../authoring/types/typescript-client.ts'
import { withScratchDirectory } from '../../base/files/temporary-directories.ts'
import { unwritable } from '../../base/os/system-errors.ts'
import { typesFile } from '../../base/types/types-file.ts'
import { type Answer, noteLines } from '../command-output.ts'
import { type HistoryOptions, historyOfFleet, type InitRun } from './init-history.ts'

type ClientOptions = HistoryOptions & { class?: string[] }

export async function initClient(run: InitRun<ClientOptions>, directory: string): Promise<Answer> {
  const { parent, running, class: wanted } = run.options
  if (parent === undefined && running !== true)
    throw new Refusal(
      'Usage',
      '--client needs the service definitions: add --running to read them from the fleet, or --parent with an upgrade file'
    )
  return await withScratchDirectory('client', async (work) => {
    const paths = parent ?? (await historyOfFleet(run, work)).paths
    return await writeClients(await readParents(paths), wanted, directory, work)
  })
}

async function writeClients(files: readonly Parent[], wanted: string[] | undefined, directory: string, work: string) {
  const classes = classesInForce(files)
  const texts = new Map<string, string>()
  const notes: string[] = []
  const plans: ClientPlan[] = []
  const names = selectClasses(wanted, [...classes.keys()])
  const servers = names.filter((name) => decodeVersion(classes.get(name)!.upgrade).server !== undefined)
  if (servers.length === names.length || (wanted !== undefined && servers.length > 0))
    throw new Refusal(
      'Usage',
      `no client can be generated for ${servers[0]}, because it is a server and is not called through a peer`,
      {
        fix: 'connect to it directly, with its own client library'
      }
    )
  for (const name of servers) notes.push(`${name} is left out, because clients connect to a server directly`)
  for (const name of names.filter((one) => !servers.includes(one))) {
    const { plan, lack } = await planClient(classes.get(name)!, files, work)
    plans.push(plan)
    if (plan.types === undefined) notes.push(`${name}: ${lack}`)
    notes.push(...addModules(plan, texts, directory))
  }
  const written = [...texts.keys()]
  for (const file of written) await checkReplaceable(join(directory, file))
  await mkdir(directory, { recursive: true }).catch(unwritable(directory))
  for (const [file, text] of texts)
    await writeFile(join(directory, file), text).catch(unwritable(join(directory, file)))
  const next = [gatewayCommand(...plans)]
  const lines = [
    `${directory}: ${plans.map(({ className, version }) => `${className} ${version}`).join(', ')}`,
    ...written.map((file) => `  ${file}`),
    ...noteLines(notes),
    'programs call a peer that offers the services over HTTP:'
  ]
  const json = { directory, classes: plans.map(({ className }) => className), files: written, next, notes }
  return { json, text: lines.join('\n'), next }
}

/**
 * Generates the TypeScript and Python modules of a class.
 * @param texts Maps file names to contents. The new modules are added to it.
 * @returns Notes for the user.
 */
function addModules(plan: ClientPlan, texts: Map<string, string>, directory: string): string[] {
  const { className } = plan
  const typescript = typescriptClient(plan)
  const python = pythonClient(plan)
  const plain = words(className, '_')
  const module = pythonModuleName(className)
  const files = { [`${words(className, '-')}.ts`]: typescript, [`${module}.py`]: python }
  for (const [file, { text }] of Object.entries(files)) {
    if (texts.has(file))
      throw new Refusal('Usage', `the modules of ${className} and of another service would both be named ${file}`, {
        fix: 'write them to separate directories, each with --service'
      })
    texts.set(file, text)
  }
  const notes = python.leftOut.map(({ method, why }) => {
    const where = typescript.leftOut.some((one) => one.method === method) ? 'both modules' : 'the Python module'
    return `${className}.${method} is left out of ${where}, because ${why}`
  })
  if (module === plain) return notes
  const stale = existsSync(join(directory, `${plain}.py`)) ? `; delete ${plain}.py if an earlier release wrote it` : ''
  return [
    ...notes,
    `${className}: its Python module is named ${module}, because Python itself uses the name ${plain}${stale}`
  ]
}

/** Returns the classes that `--service` selects, or all known classes without that option. @param fix the advice for a name that is not a typo */
export function selectClasses(
  wanted: readonly string[] | undefined,
  known: readonly string[],
  fix?: string
): readonly string[] {
  const unknown = wanted?.find((name) => !known.includes(name))
  if (unknown === undefined) return wanted ?? known
  throw new Refusal(
    'UnknownClass',
    `--service ${unknown}: there is no such service; the known services are ${known.join(', ')}${didYouMean(unknown, known)}`,
    { fix: didYouMean(unknown, known) === '' ? fix : undefined }
  )
}

/**
 * Prevents overwriting a class's source file, which has the same name as its client.
 * @throws Refusal if the file exists and was not generated by this command.
 */
async function checkReplaceable(path: string): Promise<void> {
  if (!existsSync(path) || (await readFile(path, 'utf8').catch(unwritable(path))).includes(WRITTEN_BY)) return
  throw new Refusal('Usage', `${path} exists, and was not generated by this command`, {
    fix: 'choose another directory with --client'
  })
}

/** Collects the methods and types for the client of a class. If the types are unavailable, `lack` explains why. */
async function planClient(
  { upgrade, entry }: ClassInForce,
  files: readonly Parent[],
  work: string
): Promise<{ plan: ClientPlan; lack: string }> {
  const { version, replaces } = entry.content
  // A rollback reuses the code of an earlier version, so the types are in the bundle of that version.
  const { downgradeTo, repeats } = decodeVersion(upgrade)
  const packed = replaces === undefined ? version : (downgradeTo ?? repeats ?? version)
  const file = files.find(({ hash, content }) =>
    packed === version ? hash === entry.hash : content.version === packed
  )
  const methods = methodsForClients(upgrade.interface, upgrade.access)
  if (file === undefined) {
    const lack = `version ${version} restores version ${packed}, so its types are in the upgrade file of version ${packed}; add that file with --parent`
    return { plan: { className: upgrade.to, version, methods, types: undefined }, lack }
  }
  const { hash, content } = file
  const original = content.classes.find(({ to }) => to === upgrade.to)
  // The earlier version may itself be a rollback.
  if (packed !== version && original !== undefined) {
    const { plan, lack } = await planClient({ upgrade: original, entry: file }, files, work)
    return { plan: { ...plan, version, methods }, lack }
  }
  const directory = join(work, hash)
  if (!existsSync(directory)) await unpackUpgrade(file.path, directory)
  const path = join(directory, typesFile(upgrade.to))
  const types = existsSync(path) ? await readFile(path, 'utf8') : undefined
  const lack = `version ${version} was packed by an earlier release, so its types are unknown`
  return { plan: { className: upgrade.to, version, methods, types }, lack }
}
