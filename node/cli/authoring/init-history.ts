/** Finds the versions that precede a new version, either by asking the fleet or from the given upgrade files. */

import { mkdir } from 'node:fs/promises'
import { Refusal, toRefusal } from '../../../src/errors.ts'
import { formatOption } from '../../../src/remedy.ts'
import type { Envelope } from '../../../src/trust/signed-metadata.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { changesOnlyCode } from '../../authoring/pack/rollback/former-code.ts'
import { unwritable } from '../../base/os/system-errors.ts'
import { readKind } from '../../peer/status/applications/logged-kind.ts'
import { findNewestOf, mayStay, needsReplacement, replaceVersion } from '../../peer/status/remedies/version-remedies.ts'
import { waitOf } from '../../peer/status/report/peer-status.ts'
import { listHalting } from '../../peer/status/report/rehearsal-status.ts'
import type { LoggedUpgrade, Status } from '../../peer/status/report/status.ts'
import { findOpenAbort, findUncorrectedAbort, listRemoved } from '../../peer/status/rollout/upgrade-end.ts'
import type { Terminal } from '../command-output.ts'
import { type Connect, type ConnectionOptions, canConnect, fetchStatus, withConnection } from '../connection.ts'
import { FleetCode } from './fleet-code.ts'
import { fetchEntries, provideParents } from './fleet-parents.ts'
import {
  type BranchEntry,
  type Downloads,
  listDisputed,
  provideUpgrade,
  readIntactEntry,
  rivalPath,
  splitFork,
  upgradePath
} from './fleet-upgrades.ts'

/** The first version that the new version has to replace, together with all later ones, and why. */
export interface Replacement {
  version: number
  /** `failed` means that the version does not work on any known peer. */
  cause: 'aborted' | 'failed' | 'forked' | 'lost'
  /** Whether the version failed to install while peers were adopting a service's data. */
  isAdopted: boolean
}

/** The phrase that explains each reason for replacing a version. */
export const CAUSES: Readonly<Record<Replacement['cause'], string>> = {
  aborted: 'was aborted',
  failed: 'does not work on any peer',
  forked: 'was signed more than once',
  lost: 'has code that no reachable peer has'
}

/** The options that say where the earlier versions come from. */
export interface HistoryOptions extends Partial<ConnectionOptions> {
  parent?: string[]
  running?: boolean
  again?: number
}

/** What the steps of one `init` command share. */
export interface InitRun<Options = HistoryOptions> {
  connect: Connect
  options: Options
  terminal: Terminal
}

/** The versions that precede the new version. */
export interface History {
  paths: readonly string[]
  /** The upgrade files of the branches of a fork that the new version abandons. */
  rivals: readonly string[]
  /** What has happened to the versions, or undefined if no peer was asked. */
  status: Status | undefined
  /** The hash of the newest version, if its code is neither at hand nor on a reachable peer. The new version has to replace it. */
  lost?: string | undefined
  notes: string[]
}

/** Lists the versions that peers still have to install and that upgrade one of the classes. @param names by default, all classes */
function listInForce(status: Status, names: readonly string[] | undefined): LoggedUpgrade[] {
  const objects = listClasses(status, names).map(({ object }) => object)
  return status.log.filter(({ aborted, classes }) => !aborted && classes.some(({ object }) => objects.includes(object)))
}

const listClasses = ({ log }: Status, names: readonly string[] | undefined): LoggedUpgrade['classes'] =>
  log.flatMap(({ classes }) => classes.filter(({ name }) => names?.includes(name) ?? true))

/** Returns the names of the classes that are released from numbered directories, and not from a service file. */
export function listNumbered(status: Status | undefined): string[] {
  if (status === undefined) return []
  const isNumbered = (object: string): boolean => readKind(findNewestOf(status, object)!) === undefined
  return listClasses(status, undefined).flatMap(({ name, object }) => (isNumbered(object) ? name : []))
}

/**
 * Determines where the next version of some classes has to begin replacing versions (SPEC R1). A fork stops all classes, and
 * so does an abort, except for applications. A version that works on no peer stops only its own classes, because the peers on which
 * it failed cannot skip it.
 * @param isRelease whether the next version comes from a service file
 */
export function replacementFor(
  status: Status | undefined,
  names?: readonly string[],
  isRelease = false
): Replacement | undefined {
  if (status === undefined) return undefined
  const classes = listClasses(status, names)
  const aborted = isRelease
    ? findUncorrectedAbort(status, classes.at(-1)?.object ?? '')
    : findOpenAbort(status, { classes })
  const failed = listInForce(status, names).flatMap(({ version }): Replacement[] => {
    const { isAdopted, isBarred, hasFailed, works } = summarizeHealth(status, version)
    if (!hasFailed || works) return []
    // The standing decides what a release corrects. It does not cover a failed adoption, which leaves the host waiting.
    const isLeftAlone = isRelease || mayStay(status, version)
    if (isLeftAlone && !isAdopted) return []
    return isBarred || version === status.log.at(-1)!.version ? [{ version, cause: 'failed', isAdopted }] : []
  })
  const stop = (one: { version: number } | undefined, cause: Replacement['cause']): Replacement[] =>
    one === undefined ? [] : [{ version: one.version, cause, isAdopted: false }]
  return [...stop(aborted, 'aborted'), ...stop(status.fork[0], 'forked'), ...failed].sort(
    (a, b) => a.version - b.version
  )[0]
}

/** Summarizes the health of a version on all known peers. */
function summarizeHealth({ health, peers, log }: Status, version: number) {
  const known = health.flatMap(({ versions }) => versions.filter((one) => one.version === version))
  const objects = peers.flatMap((one) => Object.values(one.objects))
  const isAdopted =
    version === log.at(-1)!.version &&
    peers.some((peer) => Object.keys(peer.objects).some((object) => waitOf(peer, object).hasFailed))
  /**
   * A peer without state can skip to the newest version. A peer with state has to install every version that has not been
   * replaced, so one failed version blocks that peer.
   */
  const isBarred = objects.some(
    (one) => one.version > 0 && one.version <= version && one.failed.some((failure) => failure.version === version)
  )
  const { classes } = log.find((one) => one.version === version)!
  const isPassed = peers.some((peer) => classes.some(({ object }) => (peer.objects[object]?.version ?? 0) > version))
  return {
    isAdopted,
    isBarred: isAdopted || isBarred,
    hasFailed: isAdopted || known.some(({ run, failed }) => run + failed > 0),
    works: isPassed || known.some(({ well }) => well > 0)
  }
}

/**
 * Warns if a version works on some peers but blocks others. Only its author can tell whether the version is at fault. If a
 * rehearsal has halted the version, the note recommends a corrected copy.
 */
export function failureNotes(status: Status, names?: readonly string[]): string[] {
  const firstReplaced = replacementFor(status, names)?.version ?? Number.POSITIVE_INFINITY
  return listInForce(status, names).flatMap((upgrade) => {
    const { version, rollback } = upgrade
    const advice = formatOption(replaceVersion(status, version, null))
    const isUndoable = rollback === true && upgrade === status.log.at(-1)
    if (isUndoable && listHalting(status, version).length > 0)
      return `a rehearsal has halted version ${version}. To give its correction canaries and a rollback of its own, delete the new directory and ${advice}`
    const isHalted = status.halts.some((one) => one.version === version) && needsReplacement(status, upgrade)
    if (version >= firstReplaced || !(isHalted || summarizeHealth(status, version).isBarred)) return []
    return `version ${version} could not be installed on every peer, and the remaining peers cannot skip it. If the version is at fault, delete the new directory and ${advice}`
  })
}

/** Refuses a task that cannot generate a replacement, if only a replacement would reach the peers. */
export function refuseUnreplaced(status: Status | undefined, replacement: Replacement | undefined): void {
  if (status === undefined || replacement === undefined) return
  const { version, cause } = replacement
  throw new Refusal('Usage', `version ${version} ${CAUSES[cause]}, and has to be replaced first`, {
    fix: [replaceVersion(status, version, null)]
  })
}

/**
 * Chooses the branch of a fork that survives. Peers only upgrade to higher numbers, so it has to be one of the longest branches.
 * Among these, the author's own upgrade is preferred, because its sources are at hand.
 */
async function chooseTip(disputed: readonly BranchEntry[], service: string): Promise<BranchEntry | undefined> {
  const tips = disputed.filter(({ version }) => version === disputed.at(-1)!.version)
  const own = tips[0] && (await readIntactEntry(upgradePath(service, tips[0].version)))
  return tips.find(({ hash }) => hash === own?.hash) ?? tips[0]
}

/** Returns the hash of the newest version if a replacement is the only way past it, and can be generated without its code (SPEC B12). */
async function findReplaceableLost(code: FleetCode, { hash, content }: Envelope<Manifest>, service: string) {
  if (!content.classes.every(changesOnlyCode) || !(await code.isLost(hash))) return undefined
  return (await readIntactEntry(upgradePath(service, content.version)))?.hash === hash ? undefined : hash
}

/**
 * Downloads the upgrade files that the next version needs into the service directory, and skips files that it already has.
 * @param directory the service directory, or a function that chooses it from the fleet's versions
 * @param canReplace whether the caller can generate a version that replaces a lost one
 */
export async function historyOfFleet(
  { connect, options, terminal }: InitRun,
  directory: string | ((status: Status, disputed: readonly BranchEntry[]) => Promise<string>),
  canReplace = false
): Promise<History & { service: string }> {
  const { root, peer, again } = options
  if (root === undefined)
    throw new Refusal(
      'Usage',
      '--running needs a fleet: pass --root FILE and --peer ADDRESS (or set UPSTART_ROOT and UPSTART_PEER)'
    )
  return await withConnection(connect, { root, peer }, async (connection) => {
    const status = await connection.status()
    const disputed = await listDisputed(connection, status)
    if (status.log.length + disputed.length === 0)
      throw new Refusal('Usage', 'the fleet has no upgrade yet', { fix: 'write version 1, without --running' })
    const service = typeof directory === 'string' ? directory : await directory(status, disputed)
    await mkdir(service, { recursive: true }).catch(unwritable(service))
    const history = { service, status, paths: [] as string[], rivals: [] as string[], notes: [] as string[] }
    const downloads: Downloads = {
      status,
      terminal,
      connected: (other, use) =>
        other === undefined ? use(connection) : withConnection(connect, { root, peer: other }, use),
      note: (text) => history.notes.push(text)
    }
    const provide = async (hash: string, path: string) => (await provideUpgrade(hash, path, downloads)) ?? path
    const { branch, rivals } = splitFork(disputed, await chooseTip(disputed, service))
    const chain = await fetchEntries(connection, [...status.log, ...branch])
    // The new version may roll back the newest one.
    const firstRevised = Math.min(chain.length, replacementFor(status)?.version ?? chain.length, again ?? chain.length)
    await using code = new FleetCode(connect, { root, peer }, status)
    const lost =
      canReplace && disputed.length === 0 ? await findReplaceableLost(code, chain.at(-1)!, service) : undefined
    const places = { service, entryDirectory: service }
    history.paths = await provideParents({
      chain,
      firstRevised,
      replacesLost: lost !== undefined,
      removed: listRemoved(status),
      provide,
      note: downloads.note,
      ...places
    })
    for (const { hash } of rivals) {
      const path = await provide(hash, rivalPath(service, hash))
      if (path instanceof Refusal) throw path
      history.rivals.push(path)
    }
    return { ...history, lost }
  })
}

/** Builds the history from the given files. Only a peer knows whether a version was aborted, so a peer is asked if one was specified. */
export async function historyOfFiles({ connect, options }: InitRun, paths: readonly string[]): Promise<History> {
  const unknown = { paths, rivals: [], status: undefined, notes: [] }
  if (!canConnect(options)) return unknown
  const status = await fetchStatus(connect, options).catch(toRefusal)
  if (status instanceof Refusal)
    return { ...unknown, notes: [`could not check whether any of these versions was aborted: ${status.message}`] }
  const [fork] = status.fork
  if (fork === undefined) return { ...unknown, status }
  const advice = formatOption(replaceVersion(status, fork.version, null))
  const note = `version ${fork.version} ${CAUSES.forked}, and the new version does not resolve that fork. Delete the new directory and ${advice}`
  return { ...unknown, status: { ...status, fork: [] }, notes: [note] }
}
