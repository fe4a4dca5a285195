/** Asks the peer on this host about deleted files, and refuses to copy a state that lacks some. */
import { randomUUID } from 'node:crypto'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { isSystemError } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { advise, upstart } from '../../../src/remedy.ts'
import { makeDirectories } from '../../base/files/directories.ts'
import { removeFile } from '../../base/files/removed-trees.ts'
import { scanOpenState } from '../../peer/processes/deleted-files.ts'
import { isSuperseded } from '../../peer/processes/deliberate-changes.ts'
import { asPeer, readJson, writeJson } from '../../peer/store/adoption-directory.ts'
import { RESCUE_FILES } from '../../peer/store/data-directory.ts'
import {
  listStatePaths,
  REQUEST,
  RESPONSE,
  type RescueRequest,
  type RescueResponse,
  readLoss
} from '../../peer/store/rescue-files.ts'
import type { StoredPeer } from '../../peer/store/stored-peer.ts'
import { runningProcesses } from './paused-objects.ts'

const POLL_MS = 100
/** A running peer rewrites its response every second. This limit also allows for its restart. */
const SILENT_MS = 20_000

/** Returns the outcome of a request, or undefined if the peer does not respond or `signal` withdraws the request. */
export async function askAboutFiles(
  data: string,
  request: RescueRequest,
  waiting?: (reason: string) => void,
  signal?: AbortSignal
): Promise<RescueResponse | undefined> {
  const stem = join(RESCUE_FILES.requests, randomUUID())
  asPeer(data, (at) => {
    makeDirectories(join(at, RESCUE_FILES.requests), 0o700)
    writeJson(join(at, stem + REQUEST), request, false)
  })
  try {
    let last = 0
    let heardAt = performance.now()
    for (; performance.now() - heardAt < SILENT_MS && signal?.aborted !== true; await delay(POLL_MS)) {
      const response = asPeer(data, (at) => readJson<RescueResponse & { at: number }>(join(at, stem + RESPONSE)))
      if (response === undefined || response.at === last) continue
      if (response.outcome !== 'waiting') return response
      last = response.at
      heardAt = performance.now()
      waiting?.(response.reason)
    }
    return undefined
  } finally {
    for (const ending of [REQUEST, RESPONSE]) asPeer(data, (at) => removeFile(join(at, stem + ending)))
  }
}

export interface Doubts {
  /** Describes the deleted files that the peer has not judged, because it did not respond. They may hold data. */
  unjudged: string[]
  /** Says which objects the peer should have checked, but has not. */
  notes: string[]
}

/**
 * Only the peer knows where an open file once was, so it is asked to check now.
 * @throws Refusal DamagedStore
 */
export async function checkNothingDeleted(
  data: string,
  { installed, hints }: Pick<StoredPeer, 'installed' | 'hints'>
): Promise<Doubts> {
  const pids = process.platform === 'linux' ? await runningProcesses(data) : []
  const isWatched = pids.length > 0 && hints?.watchesFiles === true
  const results = await Promise.all(
    installed.map(async ({ object, current }) => {
      const state = join(data, 'objects', object, String(current.attempt))
      const doubtful = [...(await scanOpenState(state, pids)).deleted.values()].flatMap(
        ({ path, isWritable, status }) => (isWritable && status.size > 0 && status.nlink === 0 ? path : [])
      )
      const response = isWatched || doubtful.length > 0 ? await askToLook(data, object) : undefined
      const lost = response?.paths.length ? response.paths : (readLoss(data, object)?.paths ?? [])
      const isIntact = response?.outcome === 'intact'
      const isDoubtful = !isIntact && !doubtful.every((path) => isSuperseded(state, path))
      return { object, lost, isIntact, doubtful: isDoubtful ? doubtful : [] }
    })
  )
  for (const { object, lost } of results)
    if (lost.length > 0)
      throw new Refusal(
        'DamagedStore',
        `the copy would lack files of ${object} that were deleted, moved or replaced: ${listStatePaths(lost)}`,
        { fix: advise('repair', 'put them back first', upstart`rescue ${object} --data ${data}`) }
      )
  const unasked = results.filter(({ isIntact }) => isWatched && !isIntact).map(({ object }) => object)
  return {
    unjudged: results
      .filter(({ doubtful }) => doubtful.length > 0)
      .map(
        ({ object, doubtful }) =>
          `${object} has deleted files open, which were not copied and may hold data: ${listStatePaths(doubtful)}`
      ),
    notes: unasked.map((object) => `the peer could not be asked whether an open file of ${object} has been moved`)
  }
}

/** A backup is needed most when the peer's disk is full or read-only, so a request that cannot be written is no error. */
async function askToLook(data: string, object: string): Promise<RescueResponse | undefined> {
  try {
    return await askAboutFiles(data, { object, action: 'look', isForced: false, until: Date.now() + SILENT_MS })
  } catch (error) {
    if (isSystemError(error) || isSystemError((error as Error).cause)) return undefined
    throw error
  }
}
