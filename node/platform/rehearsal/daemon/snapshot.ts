/**
 * Takes a snapshot of a serving object's state. A sandboxed process copies the state while the object serves. The
 * object is then paused, as for a backup, while that process copies the last changes.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { Refusal } from '../../../../src/errors.ts'
import { exactDuration } from '../../../../src/schedule/duration.ts'
import type { Value } from '../../../../src/versions/author-api.ts'
import { removeTree } from '../../../base/files/removed-trees.ts'
import type { Host, ObjectProcess, TransformProcess } from '../../../peer/process-protocol/host.ts'
import { giveNotice } from '../../backups/notices.ts'
import { NotPaused, pauseObjects } from '../../backups/paused-objects.ts'

/**
 * The pause of the live service that a snapshot may cause at first, and on a busy host. A peer without a snapshot would upgrade
 * untested, and on such a host that upgrade would pause the service for longer than the snapshot does.
 */
export const SHORT_PAUSE_MS = 1_000
export const LONGEST_PAUSE_MS = 8_000
/** After a pass that takes at most this many milliseconds, another pass would not shorten the pause. */
const SHORT_MS = 50
const MAX_PASSES = 4
/** The wait before the second try. It doubles with each further try. */
const RETRY_MS = 1_000

/** The copy took longer than the pause may last, which may be due to a busy host. */
class TooSlow extends Refusal {}

export interface SnapshotInit {
  host: Host
  /** The data directory of the peer. */
  data: string
  object: string
  /** The process that is serving. The state of an object that is down is copied without a pause. */
  process: ObjectProcess | undefined
  /** Finds the other processes that write to the state, and that are paused too. @default there are none */
  findWriters?(): Promise<number[]>
  /** The directory of the serving attempt. */
  from: string
  /** A new directory, which gets the layout of an attempt. The caller removes it, also after a failure. */
  to: string
  /** Whether the snapshot of an application leaves out its code. @default false */
  omitsCode?: boolean
  /** The only files of the object that the snapshot has, apart from their journals. @default all */
  onlyFiles?: readonly string[]
  /** The longest acceptable pause, in milliseconds. The object resumes after this time in any case. */
  atMostMs: number
  /**
   * If this is set, a snapshot that fails on a busy host is tried again until `signal` aborts it. From the third try on, each try
   * accepts a pause that is twice as long, up to this many milliseconds.
   * @default there is only one try
   */
  longestMs?: number
  signal?: AbortSignal | undefined
  log(message: string, fields: Record<string, Value>): void
  /** Called while the object is paused, once for each try. Requests that arrive after this call are not in the snapshot. */
  onInstant?(): void
  /** Called after each try that will be repeated. The reason is short, and contains no users' data. */
  onRetry?(reason: string): void
}

/**
 * The snapshot contains what a crash at one instant would have left. It is not synced.
 * @throws Refusal Usage if the pause would be too long or the object cannot be paused, or Refusal NoSpace
 */
export async function takeSnapshot(init: SnapshotInit): Promise<{ pauseMs: number }> {
  const { to, atMostMs, longestMs, signal } = init
  if (longestMs === undefined) return await trySnapshot(init)
  for (let failed = 0; ; failed++) {
    const limitMs = pauseLimitAfter(failed, atMostMs, longestMs)
    try {
      return await trySnapshot({ ...init, atMostMs: limitMs })
    } catch (error) {
      if (!(error instanceof TooSlow || error instanceof NotPaused)) throw error
      init.log('the snapshot is retried', { reason: error.message })
      const tooSlow = `it needs a pause of more than ${exactDuration(limitMs)}`
      init.onRetry?.(error instanceof TooSlow ? tooSlow : 'the service could not be kept paused')
    }
    await removeTree(to)
    await delay(RETRY_MS * 2 ** failed, undefined, signal && { signal })
  }
}

/** Returns the longest acceptable pause after a number of failed tries. */
export const pauseLimitAfter = (failed: number, firstMs: number, longestMs: number): number =>
  Math.min(firstMs * 2 ** Math.max(0, failed - 1), longestMs)

async function trySnapshot(init: SnapshotInit): Promise<{ pauseMs: number }> {
  const { host, object, from, to, signal, log, omitsCode = false, onlyFiles } = init
  const versions = { from: 0, to: 0, skipped: [], carried: [], futures: [] }
  const plan = { object, peer: '', group: null, module: null, oldDirectory: from, newDirectory: to, ...versions }
  const copier = await host.warmTransform({ ...plan, omitsCode, onlyFiles }, log)
  const kill = (): void => void copier.kill()
  signal?.addEventListener('abort', kill)
  try {
    signal?.throwIfAborted()
    return await copyInstant(init, copier)
  } finally {
    signal?.removeEventListener('abort', kill)
    await copier.kill()
  }
}

async function copyInstant(init: SnapshotInit, { copySnapshot }: TransformProcess): Promise<{ pauseMs: number }> {
  const { data, object, process, atMostMs, longestMs = atMostMs, onInstant } = init
  if (process === undefined) {
    await copySnapshot!(true)
    return { pauseMs: 0 }
  }
  const findOwn = async (): Promise<number[]> => (await process.pids?.()) ?? []
  const findAll = async (): Promise<number[]> => (await Promise.all([findOwn(), init.findWriters?.() ?? []])).flat()
  if (copySnapshot === undefined || (await findOwn()).length === 0)
    throw new Refusal('Usage', `${object} cannot be paused for a snapshot, because its processes cannot be found`)
  // A database that has to be compared in full would take as long in the next try, so only a longer pause can help.
  const tooLong = (reasons: readonly string[]): Refusal =>
    new (reasons.length === 0 || atMostMs < longestMs ? TooSlow : Refusal)(
      'Usage',
      [`a snapshot would pause ${object} for more than ${exactDuration(atMostMs)}`, ...reasons].join('. ')
    )

  await copySnapshot(false)
  const endNotice = giveNotice(data)
  try {
    for (let passes = 1; ; passes++) {
      const begun = performance.now()
      const reasons = await copySnapshot(false)
      const ms = performance.now() - begun
      if (ms > SHORT_MS && passes < MAX_PASSES) continue
      if (ms > atMostMs) throw tooLong(reasons)
      break
    }
    const pause = await pauseObjects(data, atMostMs, findAll)
    const begun = performance.now()
    try {
      onInstant?.()
      const reasons = await copySnapshot(true)
      const isWhole = await pause.isWhole()
      if (pause.isOver()) throw tooLong(reasons)
      if (!isWhole || pause.isEmpty) throw new NotPaused('Usage', `${object} did not stay paused during its snapshot`)
      return { pauseMs: performance.now() - begun }
    } finally {
      await pause.end()
    }
  } finally {
    endNotice()
  }
}
