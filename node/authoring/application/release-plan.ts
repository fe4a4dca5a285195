/**
 * Turns a service file and the contents of its directory into the definition of the fleet's next version (SPEC U30 to U33). The
 * definition is what an `upgrade.ts` would export, and `pack` builds it in the same way.
 */
import { hash } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { extname, join, relative, resolve } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import type { Schedule } from '../../../src/schedule/schedule.ts'
import type { Envelope } from '../../../src/trust/signed-metadata.ts'
import {
  defineUpgrade,
  type LaterUpgrade,
  type ModulePath,
  type ObjectCommand,
  type UpgradeDefinition
} from '../../../src/upgrade/define.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { unreadable } from '../../os/system-errors.ts'
import { isFile, isInside } from '../pack/file-trees.ts'
import { toCommandWords } from '../scaffold/service-scaffold.ts'
import type { BuildOutput } from './build-command.ts'
import { checkNativeCode } from './native-code.ts'
import type { ReleaseRecord } from './packed-release.ts'
import { buildContents, type ReleaseContents } from './release-contents.ts'
import { type FleetUpgrades, hasAdapter, ReleaseHistory, type ServiceVersion } from './release-history.ts'
import { checkPeerReleases, chooseHosts, listArchitectures, scheduleRelease } from './release-hosts.ts'
import type { ServiceFile } from './service-file.ts'

/** What applies to one release only. The paths are relative to the working directory. */
export interface ReleaseOptions {
  past?: string | undefined
  future?: string | undefined
  /** Whether the commit need not descend from the running one. */
  force?: boolean | undefined
  /** False turns off `strict` of the service file. */
  strict?: boolean
  /** The peer that runs a service for one host if no label chooses one. @default the only peer */
  defaultPeer?: string | undefined
}

export interface Release {
  /** Whether `previous` has the same contents. The definition then describes that version. */
  isUnchanged: boolean
  service: ServiceFile
  definition: UpgradeDefinition
  contents: ReleaseContents
  record: ReleaseRecord
  /** The version that the release follows, whose code its rollback needs. */
  previous: ServiceVersion | undefined
  notes: string[]
}

/** The lines of a script would otherwise carry on after a failure. */
const toWords = (line: string): string[] => toCommandWords(line.includes('\n') ? `set -e\n${line}` : line)

/** Peers create a missing directory, but must not create one where the service expects to create a file. */
function markDirectory(directory: string, path: string): string {
  const isDirectory = !path.endsWith('/') && extname(path) === '' && !isFile(join(directory, path))
  return isDirectory ? `${path}/` : path
}

function describeProgram({ settings, directory }: ServiceFile, strict: boolean): ObjectCommand {
  const { command, health, healthPath, port, secrets, writesWithin, failureStatuses } = settings
  const { data, scratch, variables, migrate, revert } = settings
  return {
    command: toWords(command),
    directory: './.',
    http: true,
    listen: port ?? 'port',
    ...(health !== undefined && { health: toWords(health) }),
    ...(healthPath !== undefined && { healthPath }),
    ...(secrets !== undefined && { environment: secrets }),
    ...(writesWithin !== undefined && { writesWithin }),
    ...(failureStatuses !== undefined && { failureStatuses }),
    application: {
      data: data.map((path) => markDirectory(directory, path)),
      scratch,
      variables,
      strict,
      ...(migrate !== undefined && { migrate: toWords(migrate) }),
      ...(revert !== undefined && { revert: toWords(revert) })
    }
  }
}

interface Adapter {
  module: ModulePath
  sha256: string
}

async function readAdapter({ directory }: ServiceFile, flag: string, path: string): Promise<Adapter> {
  const source = await readFile(path).catch(unreadable(path, `pass the module of the adapter as ${flag}`))
  if (!isInside(directory, resolve(path)))
    throw new Refusal('Usage', `${flag} ${path}: the adapter is outside of the application's directory`, {
      fix: `move it into ${directory}`
    })
  return { module: `./${relative(directory, resolve(path))}`, sha256: hash('sha256', source) }
}

async function readAdapters(service: ServiceFile, { past, future }: ReleaseOptions, history: ReleaseHistory) {
  if (past === undefined && future !== undefined)
    throw new Refusal(
      'Usage',
      '--future serves the new clients of a breaking change, whose old clients need an adapter too',
      {
        fix: 'add --past FILE'
      }
    )
  if (past !== undefined && history.newest === undefined)
    throw new Refusal('Usage', `the fleet has no version of ${service.settings.name}, so there are no older clients`, {
      fix: 'omit --past and --future'
    })
  return {
    past: past === undefined ? undefined : await readAdapter(service, '--past', past),
    future: future === undefined ? undefined : await readAdapter(service, '--future', future)
  }
}

/**
 * Whether the newest version of the service already has the contents of a release.
 * @throws Refusal if that version has the same adapter, which would then translate each request twice
 */
async function isRunning({ contents, adapter }: ReleaseRecord, history: ReleaseHistory): Promise<boolean> {
  const { newest, isBarred } = history
  if (newest === undefined || isBarred) return false
  const running = await history.recordOf(newest)
  const hasAdapterToo = adapter !== null && adapter === running?.adapter
  if (contents === running?.contents) return adapter === null || hasAdapterToo
  if (!hasAdapterToo) return false
  // If that version has halted, the operator has to hear of that instead.
  await history.listReplaced()
  const { version } = history.originOf(newest)
  throw new Refusal('Usage', `version ${version} has already shipped this adapter, which later releases keep`, {
    fix: 'omit --past and --future'
  })
}

/** A release that brings back a breaking change takes over the clients that had moved to the version that was rolled back. */
function describeReturn(history: ReleaseHistory, past: Adapter | undefined): { again?: number; notes: string[] } {
  const undone = history.findUndone()
  if (undone === undefined || !hasAdapter(undone)) return { notes: [] }
  if (past !== undefined) return { again: undone.version, notes: [] }
  return {
    notes: [
      `version ${undone.version} had an adapter and was rolled back. If this release has the same breaking change, its old clients will fail without --past`
    ]
  }
}

/** Returns the fields that every version of the service has. */
function describeClass(service: ServiceFile, schedule: Schedule, options: ReleaseOptions) {
  const { needs, strict } = service.settings
  const object = describeProgram(service, strict && options.strict !== false)
  return { object, schedule, ...(needs !== undefined && { needs }) }
}

function describeReplaced(replaced: readonly Envelope<Manifest>[]): string[] {
  if (replaced.length === 0) return []
  const named = replaced.map(({ content }) => `version ${content.version} (${content.description})`)
  return [`this release replaces ${named.join(' and ')}, so no canary goes first`]
}

/**
 * Builds the application, and defines its release.
 * @throws Refusal with one cause and one fix
 */
export async function planRelease(
  service: ServiceFile,
  fleet: FleetUpgrades,
  options: ReleaseOptions,
  output: BuildOutput
): Promise<Release> {
  const { settings } = service
  const history = new ReleaseHistory(fleet, settings.name)
  const hosts = chooseHosts(service, fleet.status.peers, history.object, options.defaultPeer)
  checkPeerReleases(hosts)
  const { past, future } = await readAdapters(service, options, history)
  const contents = await buildContents(service, output)
  const record: ReleaseRecord = {
    contents: hash('sha256', JSON.stringify([contents.sha256, settings, hosts.labels ?? null])),
    commit: contents.commit?.hash ?? null,
    hasUncommitted: contents.hasUncommitted,
    adapter: past?.sha256 ?? null
  }
  const previous = history.newest
  const define = (version: number, replaced: readonly Envelope<Manifest>[], again?: number): UpgradeDefinition => {
    const isFirst = previous === undefined || version === history.versions[0]!.version
    const kind = isFirst ? 'first' : replaced.length > 0 ? 'replacement' : 'next'
    const succession = {
      past: past?.module ?? 'subtype',
      future: future?.module,
      rehearse: settings.rehearse,
      ways: kind === 'next' ? undefined : Object.fromEntries(history.listHeld(replaced).map((one) => [one, null]))
    }
    const own = describeClass(service, scheduleRelease(settings, hosts, kind), options)
    const classes = { [settings.name]: { ...own, ...(isFirst ? { new: true } : succession) } }
    const replaces = replaced.map((one) => one.hash)
    return defineUpgrade({ version, description: contents.description, replaces, again, classes } as LaterUpgrade)
  }
  const release = { service, contents, record, previous }
  if (await isRunning(record, history))
    return { ...release, isUnchanged: true, definition: define(previous!.version, []), notes: [] }
  const replaced = await history.listReplaced()
  const ancestry = await history.checkAncestry(contents, replaced, options.force === true)
  checkNativeCode(contents.files, listArchitectures(hosts))
  const { again, notes } = describeReturn(history, past)
  return {
    ...release,
    isUnchanged: false,
    definition: define(fleet.chain.length + 1, replaced, again),
    notes: [...contents.notes, ...ancestry, ...notes, ...describeReplaced(replaced)]
  }
}
