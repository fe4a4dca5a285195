/**
 * The write-ahead journal of `upstart adopt` (SPEC Z6). Each step is recorded durably before it begins, so that rerunning the
 * command after a crash can continue or undo the adoption.
 *
 * The journal contains paths to copy and commands to run, so root must be able to trust it. It is normally stored in the
 * adoption's directory. If a non-root user can write there, root stores it in a private directory instead.
 */

import { createHash } from 'node:crypto'
import { existsSync, realpathSync, statSync } from 'node:fs'
import { join } from 'node:path'
import type { DatabaseSync } from 'node:sqlite'
import { hasCode } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { makeDirectories } from '../../base/files/directories.ts'
import type { Source } from '../../base/files/mirror.ts'
import { belongsToRoot, type Owner } from '../../base/files/owner-rights.ts'
import type { ListeningAddress } from '../../base/os/listening-ports.ts'
import { obstacle } from '../../base/os/system-errors.ts'
import { asPeer, directoryOf, readJson, writeJson } from '../../peer/store/adoption-directory.ts'
import { tryLock } from '../../peer/store/data-directory.ts'
import type { Commands } from './old-service.ts'

/**
 * The steps of an adoption and of its undo, in order:
 * - `copying`: the service is running and unaffected.
 * - `stopping`: the service may have stopped, and it has the only complete data.
 * - `installing`: the copy is complete, and the peer should install the object on it.
 * - `adopted`: the object owns the data.
 * - `returning`: the data is being copied back, and the object may have stopped.
 * - `restarting`: the service owns the data again and is being started.
 */
export type Step = 'copying' | 'stopping' | 'installing' | 'adopted' | 'returning' | 'restarting'

export interface Journal {
  format: 1
  step: Step
  /** When the step began, in ISO 8601 format. */
  since: string
  sources: Source[]
  /** The symlinks whose targets the operator does not want copied, by their names in the copy. Releases up to 0.8.0 omit this field. */
  keptSymlinks?: readonly string[] | undefined
  /** Whether the adopted version is from a service file. Releases up to 0.8.0 omit this field and the next. */
  isApplication?: true | undefined
  /** Whether `--stopped` was passed, so that the commands do nothing. */
  hasNoService?: true | undefined
  /** The port of the service, or null if it has none. */
  port: number | null
  /** The addresses that the service listened on. Earlier releases did not record them. */
  addresses?: readonly ListeningAddress[] | undefined
  commands: Commands
  /** The systemd unit that the commands stop and start, if there is one. Earlier releases did not record it. */
  unit?: string
  /** The user that runs the service, unless it is root. Earlier releases did not record it. */
  owner?: Owner | undefined
  /** The size of the data when it was last copied. */
  bytes: number
  /**
   * For a server, the time after which nothing may write to the old location of the data, in milliseconds since the epoch. It
   * is cleared when the data is copied back.
   */
  untouchedSince?: number | undefined
}

export interface KnownJournal {
  journal: Journal
  /** Whether another user could have modified the journal. If so, root may trust only the journal's `step` field. */
  isForeign: boolean
}

/**
 * A stub in the adoption's directory that points to a journal that root has stored elsewhere. Earlier releases do not recognize
 * the stub's format number, so they refuse to continue.
 */
interface Pointer {
  format: 2
  records: string
  /** A copy of the step for the peer, which cannot read root's journal. Earlier releases did not write it. */
  step?: Step
}

const FILE = 'journal.json'
const RECORDS = '/var/lib/upstart-adoptions'

/** Returns the directory that holds the journal and the output of the journal's commands. */
export function findJournalDirectory(data: string, name: string): string {
  const directory = directoryOf(data, name)
  if (process.geteuid?.() !== 0 || belongsToRoot(directory)) return directory
  const place = createHash('sha256').update(realpathSync(data)).digest('hex').slice(0, 12)
  return join(RECORDS, `${name}-${place}`)
}

export function readJournal(data: string, name: string): KnownJournal | undefined {
  const directory = directoryOf(data, name)
  const records = findJournalDirectory(data, name)
  const isOfPeer = records === directory || asPeer(data, (at) => existsSync(join(directoryOf(at, name), FILE)))
  // Without the pointer, root's journal is stale: the data directory has been deleted, and a new peer now uses the same path.
  if (!isOfPeer) return undefined
  const own = readJson<Journal | Pointer>(join(records, FILE))
  if (own !== undefined) return { journal: checked(own, join(records, FILE)), isForeign: false }
  if (records === directory) return undefined
  const file = join(directory, FILE)
  const journal = asPeer(data, (at) => readJson<Journal | Pointer>(join(directoryOf(at, name), FILE)))
  // A pointer without root's journal is useless, so treat the journal as missing.
  if (journal === undefined || 'records' in journal) return undefined
  return { journal: checked(journal, file), isForeign: true }
}

function checked(journal: Journal | Pointer, file: string): Journal {
  if ('records' in journal)
    throw new Refusal('Usage', `this adoption was started by root, and its journal is in ${journal.records}`, {
      fix: 'run the command as root'
    })
  if (journal.format === 1) return journal
  throw new Refusal('NewerFormat', `${file} was written by a later release`, {
    fix: 'run the command with that release'
  })
}

/** Records the start of a step. The journal is durable on return. */
export function enterStep(
  data: string,
  name: string,
  plan: Omit<Journal, 'format' | 'step' | 'since'>,
  step: Step
): void {
  const { sources, port, addresses, commands, unit, owner, bytes, untouchedSince } = plan
  const directory = directoryOf(data, name)
  const records = findJournalDirectory(data, name)
  const since = new Date().toISOString()
  const journal: Journal = {
    format: 1,
    step,
    since,
    sources,
    port,
    addresses,
    commands,
    unit,
    owner,
    bytes,
    untouchedSince,
    keptSymlinks: plan.keptSymlinks,
    isApplication: plan.isApplication,
    hasNoService: plan.hasNoService
  }
  if (records !== directory) writeJson(join(makeJournalDirectory(data, name), FILE), journal)
  const forPeer: Journal | Pointer = records === directory ? journal : { format: 2, records, step }
  asPeer(data, (at) => writeJson(join(directoryOf(at, name), FILE), forPeer))
}

/** Creates the directory given by `findJournalDirectory` if necessary, and returns it. */
export function makeJournalDirectory(data: string, name: string): string {
  const records = findJournalDirectory(data, name)
  if (records !== directoryOf(data, name)) makeDirectories(records, 0o700)
  return records
}

/**
 * Locks the adoption until this process exits. Only one command may run at a time, because there is a single request file.
 * @throws Refusal `Locked` if another command is running, or `Usage` if the peer has not created the directory
 */
export function lockAdoption(data: string, name: string): DatabaseSync {
  try {
    statSync(directoryOf(data, name))
  } catch (cause) {
    if (!hasCode(cause, 'ENOENT')) throw accessRefusal(data, cause)
    throw new Refusal('Usage', `the peer of ${data} is not waiting for the data of ${name}`, {
      fix: `start the peer with --adopt ${name}, or run "upstart host set adopt+=${name}", before you deploy. If ${name} already runs on this host, see docs/tasks/application-import.md#other-situations`
    })
  }
  // Wait briefly, because the peer takes the lock for an instant to check whether a command is running.
  const lock = tryLock(lockFile(data, name), statSync(data), data, 500)
  if (lock !== undefined) return lock
  throw new Refusal('Locked', `another "upstart adopt ${name}" is running`, {
    fix: 'wait until that command has finished'
  })
}

/** Creates the error for a user who cannot access the peer's data directory. */
const accessRefusal = (data: string, cause: unknown): Refusal =>
  new Refusal('Usage', `--data ${data}: ${obstacle(cause)}`, {
    fix: 'run the command as root, or from the account that the peer runs as',
    cause
  })

const lockFile = (data: string, name: string): string => join(directoryOf(data, name), 'command.lock')

/**
 * Returns whether a command was interrupted during the downtime, for example by a power failure. If so, both the service and
 * the object may be down until the command is run again. The peer calls this function.
 */
export function isInterrupted(data: string, name: string): boolean {
  const step = readJson<Journal | Pointer>(join(directoryOf(data, name), FILE))?.step
  return (step === 'stopping' || step === 'installing' || step === 'restarting') && !isCommandRunning(data, name)
}

/** Returns whether an `upstart adopt` command is currently running. The peer calls this. */
export function isCommandRunning(data: string, name: string): boolean {
  const lock = tryLock(lockFile(data, name), statSync(data), data)
  lock?.close()
  return lock === undefined
}
