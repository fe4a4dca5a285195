/**
 * Processes of objects beyond the one that their host has started, and records by which the next daemon ends those that outlived this
 * one (SPEC H5, H6). A process in a busy loop does not notice that its pipe was closed, and two writers would destroy the state. A
 * recorded process is identified by its id and its start time, since the system reuses ids.
 */

import { constants, existsSync } from 'node:fs'
import { open, readdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay, setImmediate } from 'node:timers/promises'
import { z } from 'zod'
import { hasCode, onCode } from '../../src/error-codes.ts'
import { Refusal } from '../../src/errors.ts'
import { makeDirectories } from '../files/directories.ts'
import { syncOne } from '../files/file-sync.ts'
import { removeTree } from '../files/removed-trees.ts'
import { Draft } from '../files/whole-file.ts'
import { openFilesBelow } from '../os/open-files.ts'
import {
  bootId,
  isEnding,
  killGroup,
  processIds,
  recentIds,
  signal,
  startTimeOf,
  statusOf,
  type TaskCounts,
  userOf
} from '../os/processes.ts'
import { lacksSpace } from '../os/system-errors.ts'
import { hasMark, isMarked, markOfHost, type ProcessMark, WORK_PREFIX } from './process-mark.ts'

const POLL_MS = 10
/** Bound on the end of a killed process, which takes milliseconds unless it hangs in the kernel. */
const GONE_TIMEOUT_MS = 10_000

/** An empty file that is there when a release that sets marks has started in the directory. */
const MARKING = 'marks'

const recordSchema = z.strictObject({ pid: z.int().min(2), started: z.string() })

type ProcessRecord = z.infer<typeof recordSchema>

interface FoundRecord extends ProcessRecord {
  file: string
  /** Whose processes it can name. Undefined: those of all users. */
  user: number | undefined
}

export class ProcessRecords {
  readonly #directory: string
  constructor(directory: string) {
    this.#directory = directory
  }

  /** The record is durable on return. @returns a function that removes it, to be called when the process has ended */
  async add(pid: number): Promise<() => Promise<void>> {
    makeDirectories(this.#directory)
    const started = await startTimeOf(pid)
    const file = join(this.#directory, `${pid}.json`)
    if (started !== null) {
      const record: ProcessRecord = { pid, started }
      // The syncs do not block the daemon, whose other objects are serving.
      using draft = new Draft(file).write(JSON.stringify(record))
      await draft.sync()
      draft.rename()
      await syncOne(this.#directory)
    }
    return () => removeTree(file)
  }

  /** Leaders of the recorded process groups that still run. A program on the host of the peer may ask for them. */
  async running(): Promise<number[]> {
    const names = await readdir(this.#directory).catch(onCode([], 'ENOENT'))
    const pids: number[] = []
    for (const name of names.filter((one) => one.endsWith('.json'))) {
      const record = await recordOf(join(this.#directory, name)).catch(onCode(null, 'ENOENT'))
      if (record !== null && (await isLeft(record))) pids.push(record.pid)
    }
    return pids
  }

  /** Kills the recorded processes that still run; resolves with their number when all have ended. */
  async end(): Promise<number> {
    makeDirectories(this.#directory)
    let ended = 0
    for (const name of await readdir(this.#directory)) {
      const file = join(this.#directory, name)
      // The process of an incomplete record has not received a request yet, so it has no state open and ends with its pipe.
      if (name.endsWith('.json')) ended += await endOne(await recordOf(file))
      await removeTree(file)
    }
    return ended
  }
}

async function recordOf(file: string): Promise<FoundRecord> {
  const handle = await open(file, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK)
  const [text, { uid }] = await Promise.all([handle.readFile('utf8'), handle.stat()]).finally(() => handle.close())
  // Root may signal all processes, and the user who wrote the record may not.
  const user = process.platform === 'linux' && process.getuid?.() === 0 && uid !== 0 ? uid : undefined
  try {
    return { ...recordSchema.parse(JSON.parse(text)), file, user }
  } catch (cause) {
    const fix = 'end the hosted processes of this data directory, then remove the file'
    throw new Refusal('DamagedStore', `${file} names no process`, { fix, cause })
  }
}

async function endOne(record: FoundRecord): Promise<number> {
  const { pid } = record
  if (!(await isLeft(record))) return 0
  killGroup(pid)
  for (let waitedMs = 0; await isLeft(record); waitedMs += POLL_MS) {
    if (waitedMs >= GONE_TIMEOUT_MS) {
      throw new Error(`process ${pid} of an earlier daemon does not end; end it, then start the peer`)
    }
    await delay(POLL_MS)
  }
  return 1
}

/**
 * Whether the process, or one that it started, still runs: a program (SPEC Y3) may outlive the process that started it.
 *
 * @throws Refusal if it is not of the user who wrote the record
 */
async function isLeft({ pid, started, file, user }: FoundRecord): Promise<boolean> {
  const now = await startTimeOf(pid)
  if (now === null && process.platform === 'linux')
    // The system does not reuse an id while a process group has it, except after a reboot.
    return started.startsWith(`${bootId()}/`) && hasGroup(pid, user)
  if (now !== started) return false
  if (user === undefined || [user, null].includes(userOf(pid))) return true
  throw new Refusal('DamagedStore', `${file} names process ${pid}, which is not of user ${user}`, {
    fix: 'remove the file'
  })
}

const hasGroup = (leader: number, user: number | undefined): boolean =>
  processIds().some((pid) => {
    const status = statusOf(pid)
    return status?.group === leader && status.state !== 'Z' && (user === undefined || userOf(pid) === user)
  })

/**
 * The processes with this mark, and their descendants. None on other systems than Linux.
 *
 * @param known belong to them, with their process groups and children
 * @param since processes that were started before are not looked at, which saves most of the time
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
  for (const pid of processIds()) {
    if (pid === process.pid || !isRecent(pid)) continue
    const status = statusOf(pid)
    if (status === null) continue
    const { group, parent } = status
    if ([pid, group, parent].some((one) => known.includes(one)) || hasMark(pid, mark)) found.add(pid)
    else parents.set(pid, parent)
    // A host may have thousands of processes, and calls are answered meanwhile.
    await setImmediate()
  }
  // Descendants without a mark are those of releases that did not set one. A set may grow while it is read.
  for (const one of found) for (const [pid, parent] of parents) if (parent === one) found.add(pid)
  return [...found].filter((pid) => !isEnding(pid))
}

/**
 * Kills the same processes, and waits until their code can no longer run.
 *
 * @param denied is told of each process that belongs to another user and runs on
 * @returns how many were killed
 */
export async function endProcesses(
  denied: (pid: number) => void,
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
      // Stopped first: it could start another one, which would lose its parent, before all are found.
      ;(stop(pid) ? killed : refused).push(pid)
    }
  }
  for (const pid of killed) signal(pid, 'SIGKILL')
  // An upgrade waits for this, and most processes end at once.
  for (const pid of killed)
    for (let waitMs = 1; !isEnding(pid); waitMs = Math.min(POLL_MS, 2 * waitMs)) await delay(waitMs)
  for (const pid of refused) denied(pid)
  return killed.length
}

/** @returns whether this program may */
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
 * Ends what an earlier daemon has left running, whatever its release was; resolves when none of it can write any more.
 *
 * @param directory that of the host
 * @param stateDirectory where the objects have their state. @default unknown
 * @returns how many processes there were
 * @throws Error if one belongs to another user
 */
export async function endSurvivors(directory: string, stateDirectory?: string): Promise<number> {
  const records = new ProcessRecords(join(directory, 'processes'))
  const leaders = await records.running()
  // A daemon that ended by itself leaves no working directory, and a look at all processes of the host takes time.
  const left = (await readdir(directory)).filter((name) => name.startsWith(WORK_PREFIX))
  const denied = (pid: number): never => {
    throw new Error(`process ${pid} of an earlier daemon belongs to another user; end it, then start the peer`)
  }
  // Releases that set no mark may have missed some, also when they ended by themselves. Those are found by what they write to.
  const marking = join(directory, MARKING)
  const isTrusted = stateDirectory === undefined || (existsSync(marking) && leaders.every(isMarked))
  const writers = isTrusted ? [] : openFilesBelow([stateDirectory], true).map(({ pid }) => pid)
  const known = [...leaders, ...writers]
  const ended = known.length + left.length === 0 ? 0 : await endProcesses(denied, markOfHost(directory), known)
  await records.end()
  await Promise.all(left.map((name) => removeTree(join(directory, name))))
  if (!isTrusted)
    await writeFile(marking, '').catch((error) => {
      // The next start looks again.
      if (!lacksSpace(error)) throw error
    })
  return ended
}
