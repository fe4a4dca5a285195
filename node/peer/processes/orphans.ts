/**
 * Finds and kills the descendants of hosted processes, and records hosted processes on disk so that the next daemon can kill
 * any survivors (SPEC H5). A process in a busy loop does not notice that its pipe has closed, and two writers would corrupt
 * the state. A recorded process is identified by its PID and its start time, because the system reuses PIDs.
 */

import { constants, existsSync } from 'node:fs'
import { open, readdir, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { setTimeout as delay, setImmediate } from 'node:timers/promises'
import { z } from 'zod'
import { hasCode, onCode } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { tryParseJson } from '../../../src/text-decoding.ts'
import { makeDirectories } from '../../base/files/directories.ts'
import { syncOne } from '../../base/files/file-sync.ts'
import { removeTree } from '../../base/files/removed-trees.ts'
import { Draft } from '../../base/files/whole-file.ts'
import { openFilesBelow } from '../../base/os/open-files.ts'
import {
  bootId,
  isEnding,
  killGroup,
  nameOf,
  processIds,
  recentIds,
  signal,
  startTimeOf,
  statusOf,
  type TaskCounts,
  userOf
} from '../../base/os/processes.ts'
import { lacksSpace } from '../../base/os/system-errors.ts'
import { hasMark, isMarked, markOfHost, type ProcessMark, WORK_PREFIX } from './process-mark.ts'

const POLL_MS = 10
const SCANNED_AT_ONCE = 16
/** The first and the longest interval between reports that a killed process has not exited. */
const FIRST_REPORT_MS = 2_000
const LAST_REPORT_MS = 60_000
/** How long to wait for a killed process to disappear. This takes milliseconds unless the process is stuck in the kernel. */
const GONE_TIMEOUT_MS = 10_000

/** The name of an empty file. Its presence shows that this directory has already been used by a release that marks its processes. */
const MARKING = 'marks'

const recordSchema = z.strictObject({ pid: z.int().min(2), started: z.string() })

type ProcessRecord = z.infer<typeof recordSchema>

interface FoundRecord extends ProcessRecord {
  file: string
  /** The user that must own the process in this record, or undefined if there is no restriction. */
  user: number | undefined
}

/**
 * The on-disk list of hosted processes, with one file per process. A record is durable before its process receives a request,
 * and is removed only after the process has exited.
 */
export class ProcessRecords {
  readonly #directory: string
  constructor(directory: string) {
    this.#directory = directory
  }

  /** Records a process durably. @returns a function that removes the record, to be called after the process has exited */
  async add(pid: number): Promise<() => Promise<void>> {
    makeDirectories(this.#directory)
    const started = await startTimeOf(pid)
    const file = join(this.#directory, `${pid}.json`)
    if (started !== null) {
      const record: ProcessRecord = { pid, started }
      // Sync asynchronously, so that the daemon can keep serving its other objects.
      using draft = new Draft(file).write(JSON.stringify(record))
      await draft.sync()
      draft.rename()
      await syncOne(this.#directory)
    }
    return () => removeTree(file)
  }

  /**
   * Returns the leaders of the recorded process groups that are still running. This method may also be called from programs
   * other than the daemon.
   */
  async running(): Promise<number[]> {
    const names = await readdir(this.#directory).catch(onCode([], 'ENOENT'))
    const pids: number[] = []
    for (const name of names.filter((one) => one.endsWith('.json'))) {
      const record = await readRecord(join(this.#directory, name)).catch(onCode(null, 'ENOENT'))
      if (record !== null && (await isStillRunning(record))) pids.push(record.pid)
    }
    return pids
  }

  /** Kills the recorded processes that are still running. Resolves with the number of killed processes once all of them have exited. */
  async end(): Promise<number> {
    makeDirectories(this.#directory)
    let ended = 0
    for (const name of await readdir(this.#directory)) {
      const file = join(this.#directory, name)
      // Incomplete records are deleted without killing anything. A process with an incomplete record has received no request,
      // so it has no state open, and it exits when its pipe closes.
      const record = name.endsWith('.json') ? await readRecord(file) : null
      if (record !== null) ended += await endOne(record)
      await removeTree(file)
    }
    return ended
  }
}

/** Returns null if the record is damaged, and its process is gone. */
async function readRecord(file: string): Promise<FoundRecord | null> {
  const handle = await open(file, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK)
  const [text, { uid }] = await Promise.all([handle.readFile('utf8'), handle.stat()]).finally(() => handle.close())
  // When running as root, trust a record only if the process belongs to the user who wrote the record. Otherwise that user
  // could make root kill any process.
  const user = process.platform === 'linux' && process.getuid?.() === 0 && uid !== 0 ? uid : undefined
  const record = recordSchema.safeParse(tryParseJson(text)).data ?? (await rebuildRecord(file, uid))
  return record && { ...record, file, user }
}

/**
 * The name of a damaged record still has the PID. The start time is lost, so only the mark can tell the hosted process from a later
 * one with that PID. Returns null if no such process runs.
 * @param owner the user who wrote the record, and as whom its process ran
 * @throws Refusal if a process may or may not be the recorded one
 */
async function rebuildRecord(file: string, owner: number): Promise<ProcessRecord | null> {
  const pid = Number(basename(file, '.json'))
  if (!recordSchema.shape.pid.safeParse(pid).success) return null
  const suspects = await listSuspects(pid, owner)
  if (suspects.length === 0) return null
  const mark = markOfHost(dirname(dirname(file)))
  if (process.platform === 'linux' && suspects.some((one) => hasMark(one, mark)))
    return { pid, started: (await startTimeOf(pid)) ?? `${bootId()}/` }
  throw new Refusal('DamagedStore', `${file} is damaged, and may refer to the running process ${suspects[0]}`, {
    fix: 'stop that process if it is a service of this peer; in either case, delete the file and try again'
  })
}

/** Lists the running processes that may be a recorded process or a member of its group. */
async function listSuspects(leader: number, owner: number): Promise<number[]> {
  if (leader === process.pid) return []
  if (process.platform !== 'linux') return (await startTimeOf(leader)) === null ? [] : [leader]
  const related = processIds().filter((pid) => pid === leader || statusOf(pid)?.group === leader)
  return related.filter((pid) => pid !== process.pid && userOf(pid) === owner && !isEnding(pid))
}

async function endOne(record: FoundRecord): Promise<number> {
  const { pid } = record
  if (!(await isStillRunning(record))) return 0
  killGroup(pid)
  for (let waitedMs = 0; await isStillRunning(record); waitedMs += POLL_MS) {
    if (waitedMs >= GONE_TIMEOUT_MS) {
      throw new Error(
        `process ${pid} from an earlier run of the peer has not exited; kill that process, then start the peer`
      )
    }
    await delay(POLL_MS)
  }
  return 1
}

/**
 * Returns whether the process or one of its descendants is still running. A program (SPEC Y3) may outlive the process that
 * started it.
 * @throws Refusal if the process does not belong to the user who wrote the record
 */
async function isStillRunning({ pid, started, file, user }: FoundRecord): Promise<boolean> {
  const now = await startTimeOf(pid)
  if (now === null && process.platform === 'linux')
    // The system does not reuse a PID while a process group with that ID exists, except after a reboot.
    return started.startsWith(`${bootId()}/`) && hasGroup(pid, user)
  if (now !== started) return false
  if (user === undefined || [user, null].includes(userOf(pid))) return true
  throw new Refusal('DamagedStore', `${file} refers to process ${pid}, which does not belong to user ${user}`, {
    fix: 'remove the file'
  })
}

const hasGroup = (leader: number, user: number | undefined): boolean =>
  processIds().some((pid) => {
    const status = statusOf(pid)
    return status?.group === leader && status.state !== 'Z' && (user === undefined || userOf(pid) === user)
  })

/**
 * Returns the processes that carry `mark`, and their descendants. Returns an empty list on systems other than Linux.
 * @param known PIDs to include as well, along with their process groups and children
 * @param since skips processes that were started before this point, which saves most of the time
 */
export async function processesOf(
  mark: ProcessMark,
  known: readonly number[] = [],
  since?: TaskCounts
): Promise<number[]> {
  if (process.platform !== 'linux') return []
  const isRecent = recentIds(since)
  const found = new Set<number>()
  const parents = new Map<number, number>()
  const candidates = processIds().filter((pid) => pid !== process.pid && isRecent(pid))
  for (const [at, pid] of candidates.entries()) {
    // A host may have thousands of processes, so yield to the event loop to keep serving calls.
    if (at % SCANNED_AT_ONCE === SCANNED_AT_ONCE - 1) await setImmediate()
    const status = statusOf(pid)
    if (status === null) continue
    const { group, parent } = status
    if ([pid, group, parent].some((one) => known.includes(one)) || hasMark(pid, mark)) found.add(pid)
    else parents.set(pid, parent)
  }
  // Add unmarked descendants, which earlier releases leave behind. The loop also visits the PIDs that it adds to the set.
  for (const one of found) for (const [pid, parent] of parents) if (parent === one) found.add(pid)
  return [...found].filter((pid) => !isEnding(pid))
}

export interface KillReports {
  /** Called for each process that cannot be killed because it belongs to another user. */
  denied(pid: number): void
  /** Receives a sentence from time to time while a killed process has not exited. */
  waiting(text: string): void
}

/**
 * Kills the processes that `processesOf` finds, and waits until their code can no longer run.
 * @returns the number of processes killed
 */
export async function endProcesses(
  { denied, waiting }: KillReports,
  ...[mark, known = [], since]: Parameters<typeof processesOf>
): Promise<number> {
  const seen = new Set<number>()
  const killed: number[] = []
  const refused: number[] = []
  for (;;) {
    const found = (await processesOf(mark, [...known, ...seen], since)).filter((pid) => !seen.has(pid))
    if (found.length === 0) break
    for (const pid of found) {
      seen.add(pid)
      // Send SIGSTOP first. Otherwise the process could fork during the search, and killing it would orphan the new child.
      ;(stop(pid) ? killed : refused).push(pid)
    }
  }
  for (const pid of killed) signal(pid, 'SIGKILL')
  await awaitKilled(killed, waiting)
  for (const pid of refused) denied(pid)
  return killed.length
}

/**
 * Waits until killed processes can no longer run. The wait has no limit, because a process that is stuck in the kernel may still
 * complete a write to the state.
 * @param reportMs the time after which `waiting` is first called. The interval then doubles, up to a minute.
 */
export async function awaitKilled(
  pids: readonly number[],
  waiting: KillReports['waiting'],
  reportMs = FIRST_REPORT_MS
): Promise<void> {
  let intervalMs = reportMs
  let reportAt = performance.now() + reportMs
  // Poll quickly at first, because an upgrade is waiting and most processes exit immediately.
  for (const pid of pids)
    for (let waitMs = 1; !isEnding(pid); waitMs = Math.min(POLL_MS, 2 * waitMs)) {
      if (performance.now() >= reportAt) {
        waiting(
          `waiting for process ${pid} (${nameOf(pid)}, state ${statusOf(pid)?.state ?? '?'}) to exit. It was killed, but may still write to the data. A process that survives SIGKILL is usually blocked by a disk or a network file system; check the kernel log with "dmesg", or reboot the host`
        )
        intervalMs = Math.min(LAST_REPORT_MS, 2 * intervalMs)
        reportAt = performance.now() + intervalMs
      }
      await delay(waitMs)
    }
}

/** Sends SIGSTOP to a process. Returns false if that is not permitted. */
function stop(pid: number): boolean {
  try {
    signal(pid, 'SIGSTOP')
    return true
  } catch (error) {
    if (hasCode(error, 'EPERM')) return false
    throw error
  }
}

/**
 * Kills the processes that an earlier daemon of any release left running, and resolves once none of them can write anymore.
 * @param directory the host's private directory
 * @param stateDirectory the directory with the objects' state, if known
 * @param waiting is told which process has not exited yet. By default the sentence is written to stderr.
 * @returns the number of processes killed
 * @throws Error if a process belongs to another user
 */
export async function endSurvivors(
  directory: string,
  stateDirectory?: string,
  waiting: KillReports['waiting'] = (text) => void process.stderr.write(`${text}\n`)
): Promise<number> {
  const records = new ProcessRecords(join(directory, 'processes'))
  const leaders = await records.running()
  // A daemon that shut down cleanly leaves no working directories behind. In that case the slow scan of all processes is
  // skipped.
  const left = (await readdir(directory)).filter((name) => name.startsWith(WORK_PREFIX))
  const denied = (pid: number): never => {
    throw new Error(
      `process ${pid} from an earlier run of the peer belongs to another user; kill that process, then start the peer`
    )
  }
  // Releases that did not mark their processes may have left some processes running, even after a clean shutdown. Find those
  // processes by the files that they have open for writing.
  const marking = join(directory, MARKING)
  const isTrusted = stateDirectory === undefined || (existsSync(marking) && leaders.every(isMarked))
  const writers = isTrusted ? [] : openFilesBelow([stateDirectory], true).map(({ pid }) => pid)
  const known = [...leaders, ...writers]
  const ended =
    known.length + left.length === 0 ? 0 : await endProcesses({ denied, waiting }, markOfHost(directory), known)
  await records.end()
  await Promise.all(left.map((name) => removeTree(join(directory, name))))
  if (!isTrusted)
    await writeFile(marking, '').catch((error) => {
      // If the disk is too full to write the file, the next start simply scans again.
      if (!lacksSpace(error)) throw error
    })
  return ended
}
