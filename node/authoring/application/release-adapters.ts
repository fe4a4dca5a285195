/**
 * Decides which adapters a release ships (SPEC U34). The adapter of a faulty or rolled-back version stays in every peer's chain, so
 * the next release takes over its clients: with an adapter of its own, or without any translation.
 */
import { hash } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { join, relative, resolve } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import type { ModulePath } from '../../../src/upgrade/define.ts'
import { encodeModule } from '../../../src/upgrade/module-names.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { unreadable } from '../../os/system-errors.ts'
import { withExactValues } from '../pack/modules/derived.ts'
import { isFile, isInside } from '../pack/programs/file-trees.ts'
import { findRestored } from '../pack/rollback/restored-class.ts'
import type { ReleaseRecord } from './packed-release.ts'
import type { Correction } from './release-correction.ts'
import { hasAdapter, type ReleaseHistory, type ServiceVersion } from './release-history.ts'
import type { ServiceFile } from './service-file.ts'

/** The paths are relative to the working directory. */
export interface AdapterOptions {
  past?: string | undefined
  future?: string | undefined
}

/** The author's adapters of one release. */
export interface Adapters {
  past: ModulePath
  future?: ModulePath | undefined
  /** The hash of the source of the past adapter. */
  sha256: string
}

export interface AdapterPlan {
  own: Adapters | undefined
  /** The fields of the definition. */
  past: ModulePath | 'subtype'
  future?: ModulePath | undefined
  again?: number | undefined
  /** The sources of the generated modules. */
  texts: Record<string, string>
  notes: string[]
}

async function readAdapter({ directory }: ServiceFile, flag: string, path: string) {
  const source = await readFile(path).catch(unreadable(path, `pass the module of the adapter as ${flag}`))
  if (!isInside(directory, resolve(path)))
    throw new Refusal('Usage', `${flag} ${path}: the adapter is outside of the application's directory`, {
      fix: `move it into ${directory}`
    })
  return { module: `./${relative(directory, resolve(path))}` as const, sha256: hash('sha256', source) }
}

export async function readAdapters(
  service: ServiceFile,
  { past, future }: AdapterOptions,
  history: ReleaseHistory
): Promise<Adapters | undefined> {
  if (past === undefined && future !== undefined)
    throw new Refusal(
      'Usage',
      '--future serves the new clients of a breaking change, whose old clients need an adapter too',
      { fix: 'add --past FILE' }
    )
  if (past === undefined) return undefined
  if (history.newest === undefined)
    throw new Refusal('Usage', `the fleet has no version of ${service.settings.name}, so there are no older clients`, {
      fix: 'omit --past and --future'
    })
  const { module, sha256 } = await readAdapter(service, '--past', past)
  const next = future === undefined ? undefined : await readAdapter(service, '--future', future)
  return { past: module, future: next?.module, sha256 }
}

/** Lists a version and the later ones that have its API. @param later the versions that follow it, oldest first */
export function listSameApi(first: ServiceVersion, later: readonly ServiceVersion[]): number[] {
  const changed = later.findIndex(({ upgrade }) => upgrade.past !== 'subtype')
  return [first, ...(changed < 0 ? later : later.slice(0, changed))].map(({ version }) => version)
}

/** An adapter whose clients the next release takes over. */
interface Superseded {
  /** The version that has shipped it. */
  by: ServiceVersion
  /** The versions of its clients. */
  older: number[]
  isUndone: boolean
}

function findSuperseded(history: ReleaseHistory, correction: Correction | undefined): Superseded | undefined {
  const { versions, newest, entries } = history
  const restored = newest && findRestored(newest, entries)
  const since = correction === undefined ? restored?.entry.content.version : correction.good?.version
  if (since === undefined) return undefined
  const [first, ...later] = versions.filter(({ version }) => version >= since)
  const releases = later.filter((one) => history.originOf(one) === one && one.upgrade.past !== 'subtype')
  const by = releases.at(-1)
  if (by === undefined) return undefined
  if (restored !== undefined) return { by, older: listSameApi(first!, later), isUndone: true }
  if (!hasAdapter(by)) return undefined
  const written = releases.findLast(({ upgrade }) => decodeVersion(upgrade).past !== 'superseding') ?? releases[0]!
  return { by, older: [versions[versions.indexOf(written) - 1]!.version], isUndone: false }
}

/** The command of a correction need not name the adapters again, because the repository shows whether they are still wanted. */
async function findAgain(service: ServiceFile, record: ReleaseRecord | undefined, history: ReleaseHistory) {
  const [past, future] = [record?.past, record?.future].map((module) => {
    const path = module && join(service.directory, module)
    return path !== undefined && isFile(path) ? path : undefined
  })
  return past === undefined ? undefined : await readAdapters(service, { past, future }, history)
}

const SHARED = "import { PassingService, sharedService } from 'upstart-peer/http/shared'\n"

/** @param bypassed the previous version, if its own clients already use the API of the new release */
function supersede(name: string, own: Adapters | undefined, older: readonly number[], bypassed: number | undefined) {
  const past = encodeModule(name, { role: own === undefined ? 'supersedingPassing' : 'supersedingPast' })
  const exported = (adapter: string): string =>
    `${SHARED}export default sharedService(${adapter}, [${older.join(', ')}], ${bypassed})\n`
  if (own === undefined) return { past, texts: { [past]: exported('PassingService') } }
  const texts = { [past]: withExactValues(own.past, `import Past from '${own.past}'\n${exported('Past')}`) }
  if (own.future === undefined || bypassed === undefined) return { past, future: own.future, texts }
  // Until a peer has upgraded, the previous version serves the new API. Only the rollback needs the author's adapter.
  const future = encodeModule(name, { role: 'supersedingFuture' })
  const text = `${SHARED}export { default as Future } from '${own.future}'\nexport default PassingService\n`
  return { past, future, texts: { ...texts, [future]: withExactValues(own.future, text) } }
}

/** @param given the adapters on the command line */
export async function planAdapters(
  service: ServiceFile,
  given: Adapters | undefined,
  history: ReleaseHistory,
  correction: Correction | undefined
): Promise<AdapterPlan> {
  const superseded = findSuperseded(history, correction)
  if (superseded === undefined)
    return { own: given, past: given?.past ?? 'subtype', future: given?.future, texts: {}, notes: [] }
  const { by, older, isUndone } = superseded
  const isWithdrawn = isUndone && correction === undefined
  const own = given ?? (isWithdrawn ? undefined : await findAgain(service, await history.recordOf(by), history))
  const modules = supersede(service.settings.name, own, older, isUndone ? undefined : history.newest!.version)
  // A release that brings back a breaking change takes over the clients that had moved to the version that was rolled back.
  const again = isUndone && own !== undefined ? by.version : undefined
  if (given !== undefined || !hasAdapter(by)) return { own, ...modules, again, notes: [] }
  const note =
    own === undefined
      ? `version ${by.version} had an adapter, and this release has none. If it has the same breaking change, its old clients will fail without --past`
      : `version ${by.version} had the adapter ${join(own.past)}, so this release ships that file again`
  return { own, ...modules, again, notes: [note] }
}
