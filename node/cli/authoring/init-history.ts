/** Finds the versions that precede a new version, either by asking the fleet or from the given upgrade files. */

import { existsSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { findPhrase } from '../../../src/earlier-releases.ts'
import { Refusal, toRefusal } from '../../../src/errors.ts'
import { canUndo, listRehearsals } from '../../operator/rehearsal-status.ts'
import type { Status } from '../../operator/status.ts'
import { unwritable } from '../../os/system-errors.ts'
import type { Terminal } from '../command-output.ts'
import { type Connect, type ConnectionOptions, canConnect, fetchStatus, withConnection } from '../connection.ts'
import { fetchUpgrade } from '../rollout/inject.ts'

/** The versions that the new version has to replace, and why. */
export interface Replacement {
  hashes: ReadonlySet<string>
  /** `failed` means that the version does not work on any known peer. */
  cause: 'aborted' | 'failed'
  /** Whether the version failed to install while peers were adopting a service's data. */
  isAdopted: boolean
}

/** The options that say where the earlier versions come from. */
export interface HistoryOptions extends Partial<ConnectionOptions> {
  parent?: string[]
  running?: boolean
}

/** The versions that precede the new version. */
export interface History {
  paths: readonly string[]
  replacement: Replacement
  notes: string[]
}

type Known = Pick<Status, 'log' | 'health' | 'peers'>
const NONE: Replacement = { hashes: new Set(), cause: 'aborted', isAdopted: false }

/**
 * Determines which versions the new version has to replace (SPEC R1). These are the first aborted version that has not been
 * replaced yet, and all of its successors. If there is no such version and the newest version does not work on any peer, the
 * newest version is replaced, because the peers on which it failed could otherwise never upgrade beyond it.
 */
export function replacementFor(status: Known): Replacement {
  const { log } = status
  const replaced = new Set(log.flatMap((one) => one.replaces))
  const first = log.findIndex((one) => one.aborted && !replaced.has(one.hash))
  if (first >= 0) return { ...NONE, hashes: new Set(log.slice(first).map((one) => one.hash)) }
  const newest = log.at(-1)
  if (newest === undefined) return NONE
  const { isAdopted, hasFailed, works } = summarizeHealth(status, newest.version)
  return hasFailed && !works ? { hashes: new Set([newest.hash]), cause: 'failed', isAdopted } : NONE
}

/** Summarizes the health of a version on all known peers. */
function summarizeHealth({ health = [], peers }: Known, version: number) {
  const known = health.flatMap(({ versions }) => versions.filter((one) => one.version === version))
  const objects = peers.flatMap((one) => Object.values(one.objects))
  const isAdopted = objects.some(({ why, reason }) => why?.kind === 'adoption' && findPhrase(reason, 'adoptionFailed'))
  /**
   * A peer without state can skip to the newest version. A peer with state has to install every version that has not been
   * replaced, so one failed version blocks that peer.
   */
  const isBarred = objects.some((one) => one.version > 0 && one.failed.some((failure) => failure.version === version))
  return {
    isAdopted,
    isBarred: isAdopted || isBarred,
    hasFailed: isAdopted || known.some(({ run, failed }) => run + failed > 0),
    works: known.some(({ well }) => well > 0)
  }
}

/**
 * Warns if the newest version works on some peers but blocks others. Only its author can tell whether the version is at fault.
 * If a rehearsal has halted the version, the note recommends its rollback instead.
 */
export function failureNotes(status: Known): string[] {
  const { version = 0, aborted = true } = status.log.at(-1) ?? {}
  if (canUndo(status, version) && listRehearsals(status, version).some(({ result }) => result.level !== undefined))
    return [
      `a rehearsal has halted version ${version}. To correct that version, delete the new directory, run "upstart undo", and then run "upstart init --again ${version}". The corrected version then has canaries and a rollback of its own`
    ]
  const { works, isBarred } = summarizeHealth(status, version)
  if (aborted || !works || !isBarred) return []
  return [
    `version ${version} could not be installed on every peer, and the peers on which it failed cannot skip it. If the version is at fault, run "upstart abort ${version}" and repeat this command. The new version then replaces version ${version}`
  ]
}

/** Downloads the fleet's upgrade files into the service directory, and skips files that already exist. */
export async function historyOfFleet(
  connect: Connect,
  service: string,
  { root, peer }: HistoryOptions,
  terminal: Terminal
): Promise<History> {
  if (root === undefined)
    throw new Refusal(
      'Usage',
      '--running needs a fleet: pass --root FILE and --peer ADDRESS (or set UPSTART_ROOT and UPSTART_PEER)'
    )
  return await withConnection(connect, { root, peer }, async (connection) => {
    const status = await connection.status()
    const { log, fork } = status
    if (fork.length > 0) throw forkRefusal(fork)
    if (log.length === 0)
      throw new Refusal('Usage', 'the fleet has no upgrade yet', { fix: 'write version 1, without --running' })
    await mkdir(service, { recursive: true }).catch(unwritable(service))
    const paths: string[] = []
    for (const { version, hash } of log) {
      const path = join(service, `v${version}.upgrade`)
      if (!existsSync(path)) await fetchUpgrade(connection, hash, path, terminal)
      paths.push(path)
    }
    return { paths, replacement: replacementFor(status), notes: failureNotes(status) }
  })
}

function forkRefusal(fork: Status['fork']): Refusal {
  const fetches = fork.map(({ hash }) => `"upstart fetch ${hash}"`).join(', ')
  return new Refusal(
    'Usage',
    `two upgrades were signed as version ${fork[0]!.version}, and the next version must replace both. Run ${fetches}. Then repeat this command without --running, and pass all earlier versions and one of the two upgrades with --parent`
  )
}

/** Explains how to resolve a fork. Its branches share a version number, so the replacing upgrade has to list their hashes. */
function forkNotes(fork: Status['fork']): string[] {
  if (fork.length === 0) return []
  const names = fork.map(({ hash }) => `'${hash.slice(0, 12)}'`).join(', ')
  return [
    `two upgrades were signed as version ${fork[0]!.version}: write "replaces: [${names}]" in upgrade.ts, and pass the other upgrade file to "upstart pack" with --rival`
  ]
}

/** Builds the history from the given files. Only a peer knows whether a version was aborted, so a peer is asked if one was specified. */
export async function historyOfFiles(
  connect: Connect,
  paths: readonly string[],
  options: HistoryOptions
): Promise<History> {
  if (!canConnect(options)) return { paths, replacement: NONE, notes: [] }
  const status = await fetchStatus(connect, options).catch(toRefusal)
  if (status instanceof Refusal) {
    const note = `could not check whether any of these versions was aborted: ${status.message}`
    return { paths, replacement: NONE, notes: [note] }
  }
  return { paths, replacement: replacementFor(status), notes: [...forkNotes(status.fork), ...failureNotes(status)] }
}
