/**
 * Decides which adapters a release ships (SPEC U34). The adapter of a faulty or rolled-back version stays in every peer's chain, so
 * the next release takes over the clients of both APIs. Only its author knows which of the two it has.
 */

import { hash } from 'node:crypto'
import { join, relative, resolve } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { option, step, upstart } from '../../../src/remedy.ts'
import type { ModulePath } from '../../../src/upgrade/define.ts'
import { encodeModule } from '../../../src/upgrade/module-names.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { readBounded } from '../../base/files/bounded-file.ts'
import { withExactValues } from '../pack/modules/derived.ts'
import { isFile, isInside } from '../pack/programs/file-trees.ts'
import { AWAY } from '../pack/rollback/derived-rollback.ts'
import { findRestored } from '../pack/rollback/restored-class.ts'
import { hasAdapter, type ReleaseHistory, type ServiceVersion } from './release-history.ts'
import type { ServiceFile } from './service-file.ts'

/** The paths are relative to the working directory. */
export interface AdapterOptions {
  past?: string | undefined
  future?: string | undefined
  /** Whether the release does without the breaking change of a faulty or rolled-back version. */
  oldApi?: boolean | undefined
}

/** What the author has said about the API of one release. */
export interface Adapters {
  /** Undefined if the release has the old API. */
  past?: ModulePath | undefined
  future?: ModulePath | undefined
  /** The hash of the source of the past adapter. */
  sha256?: string | undefined
}

export interface AdapterPlan {
  /** The fields of the definition. */
  past: ModulePath | 'subtype'
  future?: ModulePath | undefined
  /** The sources of the generated modules. */
  texts: Record<string, string>
  notes: string[]
}

const MAX_ADAPTER_BYTES = 16 * 2 ** 20

async function readAdapter({ directory }: ServiceFile, flag: string, path: string) {
  const source = await readBounded(path, MAX_ADAPTER_BYTES, `pass the module of the adapter as ${flag}`)
  if (!isInside(directory, resolve(path)))
    throw new Refusal('Usage', `${flag} ${path}: the adapter is outside of the application's directory`, {
      fix: `move it into ${directory}`
    })
  return { module: `./${relative(directory, resolve(path))}` as const, sha256: hash('sha256', source) }
}

export async function readAdapters(
  service: ServiceFile,
  { past, future, oldApi = false }: AdapterOptions,
  history: ReleaseHistory
): Promise<Adapters | undefined> {
  if (oldApi && past !== undefined)
    throw new Refusal('Usage', '--past is for a release with a new API, which contradicts --old-api', {
      fix: 'omit one of them'
    })
  const isDeclared = oldApi || past !== undefined
  if (!isDeclared && future !== undefined)
    throw new Refusal(
      'Usage',
      '--future serves the new clients of a breaking change, whose old clients need an adapter too',
      { fix: 'add --past FILE' }
    )
  if (!isDeclared) return undefined
  if (history.newest === undefined)
    throw new Refusal('Usage', `the fleet has no version of ${service.settings.name}, so there are no older clients`, {
      fix: `omit ${oldApi ? '--old-api' : '--past'} and --future`
    })
  const former = past === undefined ? undefined : await readAdapter(service, '--past', past)
  const next = future === undefined ? undefined : await readAdapter(service, '--future', future)
  return { past: former?.module, future: next?.module, sha256: former?.sha256 }
}

/** Lists a version and the later ones that have its API. @param later the versions that follow it, oldest first */
export function listSameApi(first: ServiceVersion, later: readonly ServiceVersion[]): number[] {
  const changed = later.findIndex(({ upgrade }) => upgrade.past !== 'subtype')
  return [first, ...(changed < 0 ? later : later.slice(0, changed))].map(({ version }) => version)
}

/** Returns the release whose breaking change is in force after these versions, unless a rollback has undone it. */
export function findBreaking(history: ReleaseHistory, versions: readonly ServiceVersion[]): ServiceVersion | undefined {
  const last = listAdapting(history, versions).at(-1)
  return last !== undefined && hasAdapter(last) ? last : undefined
}

const listAdapting = (history: ReleaseHistory, versions: readonly ServiceVersion[]): ServiceVersion[] =>
  versions.filter((one) => history.originOf(one) === one && one.upgrade.past !== 'subtype')

/** An adapter whose clients the next release takes over. */
interface Superseded {
  /** The version that has shipped it. */
  by: ServiceVersion
  /** The versions of its clients. */
  older: number[]
  /** The versions with the new API, whose clients the adapter of a rollback serves. */
  newer: number[]
  isUndone: boolean
}

function findSuperseded(history: ReleaseHistory, good: ServiceVersion | undefined): Superseded | undefined {
  const { versions, newest, entries } = history
  const restored = newest && findRestored(newest, entries)
  const since = good === newest ? restored?.entry.content.version : good?.version
  if (since === undefined) return undefined
  const [first, ...later] = versions.filter(({ version }) => version >= since)
  const releases = listAdapting(history, later)
  const by = releases.at(-1)
  if (by === undefined) return undefined
  if (restored !== undefined) {
    const newer = hasAdapter(by) ? listSameApi(by, later.slice(later.indexOf(by) + 1, -1)) : []
    return { by, older: listSameApi(first!, later), newer, isUndone: true }
  }
  if (!hasAdapter(by)) return undefined
  const written = releases.findLast(({ upgrade }) => decodeVersion(upgrade).past !== 'superseding') ?? releases[0]!
  return { by, older: [versions[versions.indexOf(written) - 1]!.version], newer: [], isUndone: false }
}

/** A wrong guess would give both kinds of client wrong responses, and the files of the adapters may remain after a revert. */
async function askForApi(
  { directory }: ServiceFile,
  history: ReleaseHistory,
  { by, older, isUndone }: Superseded,
  flags: readonly string[]
): Promise<Refusal> {
  const record = await history.recordOf(by)
  const locate = (module: string): string => relative('.', join(directory, module))
  const source = locate('.') === '' ? [] : [locate('.')]
  const past = record?.past === undefined ? 'FILE' : locate(record.past)
  const hasFuture = record?.future !== undefined && isFile(locate(record.future))
  const future = hasFuture ? ['--future', locate(record.future!)] : []
  const withNew = step('ship the adapters again', upstart`deploy ${source} --past ${past} ${future} ${flags}`)
  const withOld = step('say so', upstart`deploy ${source} --old-api ${isUndone ? [] : future} ${flags}`)
  const fate = isUndone ? 'was rolled back' : 'is being corrected'
  return new Refusal(
    'Usage',
    `version ${by.version} changed the API and ${fate}, so "deploy" has to be told which API this release has`,
    {
      fix: [
        option('repair', `if it has the new API of version ${by.version}`, withNew),
        option('repair', `if it has the old API of version ${older[0]}`, withOld)
      ]
    }
  )
}

const SHARED = "import { PassingService, sharedService } from 'upstart-peer/http/shared'\n"

/** Returns the source of a past adapter. The parameters are those of `sharedService`. */
function wrapAdapter(module: string, like: number[], bypassed: number | undefined, passed: number[]): string {
  const wrapped = `sharedService(Adapter, [${like.join(', ')}], ${bypassed}, [${passed.join(', ')}])`
  return withExactValues(module, `import Adapter from '${module}'\n${SHARED}export default ${wrapped}\n`)
}

/** @param previous the version that the release follows, whose clients reach the generated adapter first */
function planNewApi(name: string, own: Adapters, superseded: Superseded, previous: number): AdapterPlan {
  const { older, newer, isUndone } = superseded
  const past = encodeModule(name, { role: 'supersedingPast' })
  const texts = { [past]: wrapAdapter(own.past!, older, isUndone ? undefined : previous, newer) }
  if (own.future === undefined || isUndone) return { past, future: own.future, texts, notes: [] }
  // Until a peer has upgraded, the previous version serves the new API. Only the rollback needs the author's adapter.
  const future = encodeModule(name, { role: 'supersedingFuture' })
  const text = `${SHARED}export { default as Future } from '${own.future}'\nexport default PassingService\n`
  return { past, future, texts: { ...texts, [future]: withExactValues(own.future, text) }, notes: [] }
}

/** The clients of the new API get the author's future adapter, or else that of the rollback. Without either, they are refused. */
function planOldApi(name: string, own: Adapters | undefined, superseded: Superseded, previous: number): AdapterPlan {
  const { by, older, newer, isUndone } = superseded
  const past = encodeModule(name, { role: 'supersedingPassing' })
  if (own?.future !== undefined)
    return {
      past,
      texts: { [past]: wrapAdapter(own.future, newer, isUndone ? previous : undefined, older) },
      notes: []
    }
  if (isUndone) {
    const text = `${SHARED}export default sharedService(PassingService, [${older.join(', ')}])\n`
    return { past, texts: { [past]: text }, notes: [] }
  }
  const text = `${SHARED}${AWAY}export default sharedService(Away, [], undefined, [${older.join(', ')}])\n`
  const note = `without --future, this release responds with 503 to the clients of version ${by.version}`
  return { past, texts: { [past]: text }, notes: [note] }
}

/** @throws Refusal if the service has a breaking change that stays in force */
function checkOldApi(history: ReleaseHistory): void {
  const breaking = findBreaking(history, history.versions)
  if (breaking === undefined) return
  const problem = `--old-api cannot take back the API of version ${breaking.version}, which is neither faulty nor rolled back`
  throw new Refusal('Usage', problem, { fix: 'omit --old-api; to change the API again, pass an adapter with --past' })
}

/**
 * @param given what the command line says
 * @param good the version before those that the release corrects, which is the newest version if it corrects none
 * @param flags the other flags of the command, which a remedy repeats
 * @throws Refusal if the command line does not say which API the release has, and that is in doubt
 */
export async function planAdapters(
  service: ServiceFile,
  given: Adapters | undefined,
  history: ReleaseHistory,
  good: ServiceVersion | undefined,
  flags: readonly string[] = []
): Promise<AdapterPlan> {
  const superseded = findSuperseded(history, good)
  if (superseded === undefined) {
    if (given?.past !== undefined) return { past: given.past, future: given.future, texts: {}, notes: [] }
    if (given !== undefined) checkOldApi(history)
    return { past: 'subtype', texts: {}, notes: [] }
  }
  if (given === undefined && hasAdapter(superseded.by)) throw await askForApi(service, history, superseded, flags)
  const { name } = service.settings
  const previous = history.newest!.version
  return given?.past === undefined
    ? planOldApi(name, given, superseded, previous)
    : planNewApi(name, given, superseded, previous)
}
