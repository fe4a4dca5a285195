/**
 * Turns the directory that a switch has replaced into an earlier state (SPEC L25). Markers next to the directory are durable before
 * the commit, so a peer that crashes after the commit can still tell the directory from that of an abandoned attempt.
 */

import { existsSync, readFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { hasCode, unlessCode } from '../../../../src/error-codes.ts'
import { makeDirectories, moveDirectory } from '../../../base/files/directories.ts'
import { syncOne } from '../../../base/files/file-sync.ts'
import { removeFile, removeTree } from '../../../base/files/removed-trees.ts'
import { checkRoom, INPUT, packagesIn, sizeOf } from '../../../base/files/state-files.ts'
import { PARTIAL } from '../../../base/files/whole-file.ts'
import { KEPT, listEarlierStates, REPLACEMENT, type Replacement, readReplacement } from './earlier-states.ts'

/** The space that earlier states must leave free. */
export const RESERVE_BYTES = 256 * 1024 * 1024
const MARKERS = { 'given up': '.given-up', replaced: '.migrated' } as const

export interface StateMark {
  kind: keyof typeof MARKERS
  /** The version that wrote the state. */
  version: number
}

/** Marks the state that a switch is about to replace. If this fails, the switch must not commit. */
export async function markReplaced(attemptDirectory: string, version: number, replacement: Replacement): Promise<void> {
  // A failed attempt may have left these files. Remove them first, because a restore runs as root and must not follow a symlink.
  for (const suffix of [...Object.values(MARKERS), REPLACEMENT]) removeFile(attemptDirectory + suffix)
  const options = { flush: true, flag: 'wx' }
  await Promise.all([
    writeFile(attemptDirectory + MARKERS.replaced, String(version), options),
    writeFile(attemptDirectory + REPLACEMENT, JSON.stringify(replacement), options)
  ])
  await syncOne(dirname(attemptDirectory))
}

/** Marks the state whose writes a restore is about to give up. It must follow `markReplaced`. */
export async function markGivenUp(attemptDirectory: string, version: number): Promise<void> {
  await writeFile(attemptDirectory + MARKERS['given up'], String(version), { flush: true })
  await syncOne(dirname(attemptDirectory))
}

export function readMark(attemptDirectory: string): StateMark | undefined {
  for (const kind of ['given up', 'replaced'] as const) {
    const version = Number(unlessCode(() => readFileSync(attemptDirectory + MARKERS[kind], 'utf8'), '', 'ENOENT'))
    if (version > 0) return { kind, version }
  }
  return undefined
}

export interface ReplacedState extends StateMark {
  object: string
  attemptDirectory: string
  /** The time that the state's name gets, in Unix milliseconds. */
  namedAt: number
}

/** Moves a marked directory among the earlier states, and returns its new path. After a failure, the directory is still complete. */
export async function setAside(data: string, state: ReplacedState): Promise<string> {
  const { object, kind, version, attemptDirectory } = state
  const others = listEarlierStates(data, object)
  const nameAt = (seconds: number): string =>
    `version-${version}-${kind === 'given up' ? 'given-up' : 'until'}-${seconds}`
  let seconds = Math.ceil(state.namedAt / 1000)
  while (others.some(({ name }) => name === nameAt(seconds))) seconds += 1
  const named = join(data, 'previous', object, nameAt(seconds))
  await Promise.all([packagesIn(attemptDirectory), join(attemptDirectory, INPUT)].map(removeTree))
  makeDirectories(dirname(named), 0o700)
  const replacement = readReplacement(attemptDirectory)
  if (replacement !== undefined) {
    const rank = Math.max(replacement.at, ...others.map((one) => one.rank + 1))
    await writeFile(named + REPLACEMENT, JSON.stringify({ ...replacement, rank }), { flush: true })
  }
  // Without its parents, a crash would lose the state in the moment in which it leaves its old directory.
  await Promise.all([join(data, 'previous'), data].map(syncOne))
  const path = kind === 'given up' ? named : named + KEPT
  await moveState(attemptDirectory, path)
  if (existsSync(attemptDirectory)) throw new Error(`${path} already exists`)
  return path
}

async function moveState(from: string, to: string): Promise<void> {
  try {
    moveDirectory(from, to)
  } catch (error) {
    // An operator may have moved the objects to another disk.
    if (!hasCode(error, 'EXDEV')) throw error
    const draft = join(dirname(to), basename(from) + PARTIAL)
    await removeTree(draft)
    checkRoom(dirname(to), await sizeOf(from), RESERVE_BYTES)
    const { mirror } = await import('../../../base/files/mirror.ts')
    await mirror([{ from, to: draft }], { owner: 'original' })
    if (!moveDirectory(draft, to)) return
    // The original must not be kept a second time, least of all when a part of it has been removed.
    for (const marker of [MARKERS.replaced, MARKERS['given up']]) removeFile(from + marker)
    await syncOne(dirname(from))
    await removeTree(from)
  }
}

/** Renames the states that release 0.12.0 has kept, so that it cannot delete them after `install --back`. */
export function takeOverStates(data: string): void {
  for (const { kind, path } of listEarlierStates(data))
    if (kind === 'replaced' && !path.endsWith(KEPT)) moveDirectory(path, path + KEPT)
}
