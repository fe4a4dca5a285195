/**
 * What `upstart adopt` has begun (SPEC Z6). Each step is durable before anything of it happens, so that the command, run again
 * after a crash, continues or goes back.
 *
 * The journal has paths that are copied and commands that are run. It lies in the directory of the adoption; where another user than
 * root can write there, root keeps it in a directory of its own.
 */

import { createHash } from 'node:crypto'
import { existsSync, realpathSync, statSync } from 'node:fs'
import { join } from 'node:path'
import type { DatabaseSync } from 'node:sqlite'
import { hasCode } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { makeDirectories } from '../../files/directories.ts'
import type { Source } from '../../files/mirror.ts'
import { belongsToRoot, type Owner } from '../../files/owner-rights.ts'
import type { ListeningAddress } from '../../os/listening-ports.ts'
import { obstacle } from '../../os/system-errors.ts'
import { tryLock } from '../../store/data-directory.ts'
import { asPeer, directoryOf, readJson, writeJson } from './adoption-directory.ts'
import type { Commands } from './old-service.ts'

/**
 * In this order, and back:
 * - `copying`: the service runs, and nothing has changed for it;
 * - `stopping`: the service may have stopped; its data is the only whole one;
 * - `installing`: the copy is whole, and the peer is to install the object on it;
 * - `adopted`: the object has the data;
 * - `returning`: the data is copied back, and the object may have stopped;
 * - `restarting`: the service has the data, and is started again.
 */
export type Step = 'copying' | 'stopping' | 'installing' | 'adopted' | 'returning' | 'restarting'

export interface Journal {
  format: 1
  step: Step
  /** ISO 8601. */
  since: string
  sources: Source[]
  /** Port of the service; null: it has none. */
  port: number | null
  /** Where the service listened. Absent in journals of earlier releases. */
  addresses?: readonly ListeningAddress[] | undefined
  commands: Commands
  /** The systemd unit that the commands stop and start. Absent without one, and in journals of earlier commits. */
  unit?: string
  /** The user of the service, if it is another one than root. Absent in journals of earlier commits. */
  owner?: Owner | undefined
  /** Size of the data when it was copied last. */
  bytes: number
  /** For a server: since when nothing may write to the old place of the data, ms. Absent once the data is being copied back. */
  untouchedSince?: number | undefined
}

export interface KnownJournal {
  journal: Journal
  /** Another user can have changed it: root must not use more of it than the step. */
  isForeign: boolean
}

/** In the directory of an adoption whose journal root keeps elsewhere. Earlier commits refuse to continue there. */
interface Pointer {
  format: 2
  records: string
  /** For the peer, which cannot read that journal. Absent in pointers of earlier commits. */
  step?: Step
}

const FILE = 'journal.json'
const RECORDS = '/var/lib/upstart-adoptions'

/** The directory with the journal, and with the output of the commands that it names. */
export function recordsOf(data: string, name: string): string {
  const directory = directoryOf(data, name)
  if (process.geteuid?.() !== 0 || belongsToRoot(directory)) return directory
  const place = createHash('sha256').update(realpathSync(data)).digest('hex').slice(0, 12)
  return join(RECORDS, `${name}-${place}`)
}

export function readJournal(data: string, name: string): KnownJournal | undefined {
  const [directory, records] = [directoryOf(data, name), recordsOf(data, name)]
  const isOfPeer = records === directory || asPeer(data, (at) => existsSync(join(directoryOf(at, name), FILE)))
  // The data directory was deleted since, and another peer begins in its place.
  if (!isOfPeer) return undefined
  const own = readJson<Journal | Pointer>(join(records, FILE))
  if (own !== undefined) return { journal: checked(own, join(records, FILE)), isForeign: false }
  if (records === directory) return undefined
  const file = join(directory, FILE)
  const journal = asPeer(data, (at) => readJson<Journal | Pointer>(join(directoryOf(at, name), FILE)))
  // Root's own journal is gone. The directory does not say more than that there was one.
  if (journal === undefined || 'records' in journal) return undefined
  return { journal: checked(journal, file), isForeign: true }
}

function checked(journal: Journal | Pointer, file: string): Journal {
  if ('records' in journal)
    throw new Refusal('Usage', `root has begun this adoption, and keeps its journal in ${journal.records}`, {
      fix: 'run the command as root'
    })
  if (journal.format === 1) return journal
  throw new Refusal('NewerFormat', `${file} is of a later release`, { fix: 'run the command of that release' })
}

/** Durable when it returns. */
export function enterStep(
  data: string,
  name: string,
  plan: Omit<Journal, 'format' | 'step' | 'since'>,
  step: Step
): void {
  const { sources, port, addresses, commands, unit, owner, bytes, untouchedSince } = plan
  const [directory, records] = [directoryOf(data, name), recordsOf(data, name)]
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
    untouchedSince
  }
  if (records === directory) {
    asPeer(data, (at) => writeJson(join(directoryOf(at, name), FILE), journal))
    return
  }
  makeRecords(data, name)
  writeJson(join(records, FILE), journal)
  const pointer: Pointer = { format: 2, records, step }
  asPeer(data, (at) => writeJson(join(directoryOf(at, name), FILE), pointer))
}

/** @returns the directory of `recordsOf`, which exists from now on */
export function makeRecords(data: string, name: string): string {
  const records = recordsOf(data, name)
  if (records !== directoryOf(data, name)) makeDirectories(records, 0o700)
  return records
}

/**
 * Held until the process ends, since there is one file for requests to the peer.
 *
 * @throws Refusal `Locked` if another command is at work, `Usage` if the peer has not made the directory
 */
export function lockAdoption(data: string, name: string): DatabaseSync {
  try {
    statSync(directoryOf(data, name))
  } catch (cause) {
    if (!hasCode(cause, 'ENOENT')) throw strange(data, cause)
    throw new Refusal('Usage', `the peer of ${data} does not wait for the data of ${name}`, {
      fix: `start one that has no state of it with --adopt ${name}`
    })
  }
  // The peer takes the lock for an instant, to see whether a command is at work.
  const lock = tryLock(lockOf(data, name), statSync(data), data, 500)
  if (lock !== undefined) return lock
  throw new Refusal('Locked', `another "upstart adopt ${name}" is at work`, { fix: 'wait until it has ended' })
}

/** For a user who is not that of the peer. */
const strange = (data: string, cause: unknown): Refusal =>
  new Refusal('Usage', `--data ${data}: ${obstacle(cause)}`, {
    fix: 'run the command as root, or as the user of the peer',
    cause
  })

const lockOf = (data: string, name: string): string => join(directoryOf(data, name), 'command.lock')

/**
 * Whether a command has ended between the stop of the service and the installation, or before the service ran again, as by a power cut:
 * perhaps neither of the two runs until it is repeated. Asked by the peer.
 */
export function isInterrupted(data: string, name: string): boolean {
  const step = readJson<Journal | Pointer>(join(directoryOf(data, name), FILE))?.step
  return (step === 'stopping' || step === 'installing' || step === 'restarting') && !isAtWork(data, name)
}

/** Whether a command is at work, as the peer sees it. */
export function isAtWork(data: string, name: string): boolean {
  const lock = tryLock(lockOf(data, name), statSync(data), data)
  lock?.close()
  return lock === undefined
}
