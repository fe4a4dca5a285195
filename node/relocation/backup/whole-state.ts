/** Asks the peer on this host about deleted files, and refuses to copy a state that lacks some. */
import { randomUUID } from 'node:crypto'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { Refusal } from '../../../src/errors.ts'
import { advise, upstart } from '../../../src/remedy.ts'
import { makeDirectories } from '../../files/directories.ts'
import { removeFile } from '../../files/removed-trees.ts'
import { isSuperseded, scanOpenState } from '../../host/deleted-files.ts'
import { RESCUE_FILES } from '../../store/data-directory.ts'
import {
  listStatePaths,
  REQUEST,
  RESPONSE,
  type RescueRequest,
  type RescueResponse,
  readLoss
} from '../../store/rescue-files.ts'
import type { StoredPeer } from '../../store/stored-peer.ts'
import { asPeer, readJson, writeJson } from '../adoption/adoption-directory.ts'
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
    let [last, heardAt] = [0, performance.now()]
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

/**
 * Only the peer knows which files once had a name, so it is asked if an object has a deleted file open.
 * @returns notes on the files that the peer has not judged, as a peer of an earlier release cannot
 * @throws Refusal DamagedStore
 */
export async function checkNothingDeleted(
  data: string,
  { installed }: Pick<StoredPeer, 'installed'>
): Promise<string[]> {
  const pids = process.platform === 'linux' ? await runningProcesses(data) : []
  const notes: string[] = []
  for (const { object, current } of installed) {
    let lost = readLoss(data, object)?.paths ?? []
    const state = join(data, 'objects', object, String(current.attempt))
    const { deleted } = await scanOpenState(state, pids)
    const doubtful = [...deleted.values()].flatMap((one) => (one.isWritable && one.status.size > 0 ? one.path : []))
    if (lost.length === 0 && doubtful.length > 0) {
      const response = await askAboutFiles(data, {
        object,
        action: 'look',
        isForced: false,
        until: Date.now() + SILENT_MS
      })
      lost = response?.paths ?? []
      if (response?.outcome !== 'intact' && !doubtful.every((path) => isSuperseded(state, path)))
        notes.push(
          `${object} has deleted files open, which were not copied and may hold data: ${listStatePaths(doubtful)}`
        )
    }
    if (lost.length > 0)
      throw new Refusal(
        'DamagedStore',
        `the copy would lack files of ${object} that were deleted: ${listStatePaths(lost)}`,
        {
          fix: advise('repair', 'put them back first', upstart`rescue ${object} --data ${data}`)
        }
      )
  }
  return notes
}
