/** The `upstart doctor` checks of a local data directory. They work whether or not the peer is running. */

import { existsSync, fsyncSync, statSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { Refusal, toRefusal } from '../../../src/errors.ts'
import { advise, upstart } from '../../../src/remedy.ts'
import { fileCalls, MISSING_LIBRARY } from '../../base/files/file-calls.ts'
import { HeldFile } from '../../base/files/held-directory.ts'
import { removeFile } from '../../base/files/removed-trees.ts'
import { readBoot } from '../../base/os/reboot-need.ts'
import { obstacle, unreadable } from '../../base/os/system-errors.ts'
import { LOCAL_SYSTEM } from '../../base/os/system-query.ts'
import { readProblems } from '../../peer/config/setting-problems.ts'
import { trySandbox } from '../../peer/processes/sandbox.ts'
import { inodesIn, isReadOnly, roomIn } from '../../peer/status/health/disk-space.ts'
import { KEPT_STATE } from '../../peer/status/health/kept-state-problems.ts'
import { INODES_FIX, READ_ONLY_FIX } from '../../peer/status/problems/host-kinds.ts'
import { ROOM_FIX } from '../../peer/status/report/peer-status.ts'
import { readBackupRecord } from '../../peer/status/report-files/backup-record.ts'
import { type ConcernsReport, readConcerns } from '../../peer/status/report-files/local-reports.ts'
import { ownDirectory, ownerOf, storeFile } from '../../peer/store/data-directory.ts'
import { readStoredPeer } from '../../peer/store/stored-peer.ts'
import { backupFinding } from './backups.ts'
import { databaseFindings } from './database-checks.ts'
import { bad, concerning, distinct, type Finding, good, poor, settingFinding } from './finding.ts'
import { reportFindings } from './object-checks.ts'
import { findPeerAccount, ownerFindings } from './owner-checks.ts'
import { serverFindings } from './server-checks.ts'
import { updateFindings } from './update-checks.ts'

const GIB = 2 ** 30
const SYNCS = 16
/** An fsync that takes longer than this is reported, because every acknowledged write waits for an fsync. */
const SLOW_SYNC_MS = 50
/** SQLITE_BUSY, which means that another process holds the lock. */
const BUSY = 5

/**
 * @param asked a peer whose live status the caller already has. If that peer owns this directory, its report on disk is older
 * than the live status and is skipped.
 */
export async function hostFindings(data: string, asked?: string): Promise<Finding[]> {
  // The trailing "/." makes the check fail if the path is a regular file.
  if (!existsSync(`${data}/.`))
    return [
      bad(
        'data',
        `there is no directory ${data}`,
        'check that its disk is mounted, or specify the data directory of the peer with --data'
      )
    ]
  const daemon = checkDaemon(data)
  const isRunning = daemon.grade === 'good'
  const report = isRunning ? await readConcerns(data) : undefined
  const peer = report?.peer ?? asked ?? ''
  const reported = isRunning ? describeReport(report, asked) : []
  const unwritable = checkWritable(data, peer)
  const stored = await readStoredPeer(data).catch(unreadable(data, '')).catch(toRefusal)
  const removed = stored instanceof Refusal ? [] : stored.removed
  const servers = await serverFindings(data, peer, removed)
  // The report may be a few seconds old, so it must not vouch for a server that is no longer ready, or for a removed service.
  const changed = [...removed, ...servers.map(({ about }) => about)]
  const isStale = ({ grade, about }: Finding): boolean => grade === 'good' && changed.includes(about)
  return distinct([
    checkPermissions(data),
    checkUser(data),
    ...ownerFindings(data),
    daemon,
    ...reported.filter((one) => !isStale(one)),
    ...checkSettings(data, isRunning, peer),
    ...servers,
    ...unwritable,
    ...[concerning(checkFreeSpace(data), { kind: 'disk', subject: { peer } })].filter(
      ({ grade }) => grade !== 'good' || unwritable.length === 0
    ),
    backupFinding(peer, readBackupRecord(data).goodAt.at(-1), Date.now()),
    ...(unwritable.some(({ grade }) => grade === 'bad') ? [] : [checkSyncSpeed(data)]),
    ...checkCopyLibrary(),
    ...databaseFindings(data, removed),
    ...updateFindings({ ...LOCAL_SYSTEM, boot: readBoot(), owner: 0, isRoot: process.getuid?.() === 0 }),
    await checkSandbox()
  ])
}

function checkPermissions(data: string): Finding {
  try {
    // The root user may check peers that run as other users.
    ownDirectory(data, process.getuid?.() === 0 ? statSync(data).uid : undefined)
    return good('rights', `only its owner can read ${data}`)
  } catch (error) {
    if (!(error instanceof Refusal)) throw error
    return bad('rights', error.problem, error.fix ?? 'choose another directory')
  }
}

/** Warns if the peer runs as root. Root is never required, not even for a service on a low port. */
function checkUser(data: string): Finding {
  if (findPeerAccount(data).uid !== 0) return good('user', 'the peer does not run as root')
  return poor(
    'user',
    'the peer runs as root, so a bug in the peer or in unconfined code can affect the whole host',
    'run it as a dedicated user, as the unit in docs/tasks/installing.md does, and make that user the owner of the data directory (chown -R)'
  )
}

/** Checks whether a daemon is running, by testing the store lock that a daemon holds for its whole life (SPEC D3). */
function checkDaemon(data: string): Finding {
  const file = storeFile(data)
  if (!existsSync(file))
    return poor(
      'daemon',
      'no peer was ever started in this directory',
      `check that its disk is mounted, or start one: upstart-peer --data ${data} …`
    )
  try {
    using database = new DatabaseSync(file, { readOnly: true, timeout: 0 })
    database.prepare('SELECT count FROM whole').get()
    return bad(
      'daemon',
      `no upstart-peer is running on ${data}`,
      'start it; if it exits immediately, its last line on stderr shows the cause'
    )
  } catch (error) {
    if (((error as { errcode?: number }).errcode ?? 0) % 256 === BUSY)
      return good('daemon', `${ownerOf(data)} runs on it`)
    return bad(
      'daemon',
      `${file} cannot be read: ${obstacle(error)}`,
      'start the peer; it will report how to fix the problem without changing the data'
    )
  }
}

/** Reads the problems that the peer wrote to its data directory, which works even if its port is unreachable. */
function checkSettings(data: string, isRunning: boolean, peer: string): Finding[] {
  // Skip problems about kept states here. Those states are checked directly on disk, because an operator may have deleted them
  // since the problems were recorded.
  const problems = readProblems(data).filter(({ source }) => source !== KEPT_STATE)
  const findings = problems.map((one) => settingFinding(one, peer))
  if (isRunning) return findings
  const refused = problems.find(({ source }) => source === 'start')
  if (refused !== undefined) return [bad('start', `the last start was refused: ${refused.cause}`, refused.fix)]
  return findings.map((one) => ({ ...one, text: `when it last ran: ${one.text}` }))
}

/** Returns findings from the report that the running peer has written about its objects and its fleet. */
function describeReport(report: ConcernsReport | undefined, asked: string | undefined): Finding[] {
  if (report === undefined) {
    const text =
      'the peer has not written a report on its services and its fleet: it is still starting, or cannot write to the directory'
    return [poor('not known', text, advise('inspect', 'ask the peer itself', upstart`doctor --peer ADDRESS`))]
  }
  return report.peer === asked ? [] : reportFindings(report)
}

function checkFreeSpace(data: string): Finding {
  // Use the same thresholds as the peer uses when it reports its disk to the fleet.
  const { grade, freeBytes, allBytes } = roomIn(data)
  const text = `${(freeBytes / GIB).toFixed(1)} GiB of ${(allBytes / GIB).toFixed(1)} GiB are free`
  if (grade === 'good') return good('disk', text)
  return grade === 'bad' ? bad('disk', text, ROOM_FIX) : poor('disk', text, ROOM_FIX)
}

/** Finds what keeps files from being created on a disk that has free space. */
function checkWritable(data: string, peer: string): Finding[] {
  const subject = { peer }
  if (isReadOnly(data))
    return [
      concerning(bad('disk', `the disk that holds ${data} is read-only`, READ_ONLY_FIX), { kind: 'read-only', subject })
    ]
  const { grade, free, all } = inodesIn(data)
  if (grade === 'good') return []
  const text = `${free} of ${all} inodes are free, and every new file needs one`
  return [concerning({ bad, poor }[grade]('disk', text, INODES_FIX), { kind: 'inodes', subject })]
}

/** Warns if the optional native library for copying files is missing. */
function checkCopyLibrary(): Finding[] {
  if (fileCalls() !== undefined) return []
  const text = `copies of state lose extended attributes and ACLs, and holes in sparse files are read as if they were data: ${MISSING_LIBRARY}`
  return [poor('copies', text, 'install upstart-peer again, without --omit=optional')]
}

function checkSyncSpeed(data: string): Finding {
  const probe = join(data, `doctor.${process.pid}`)
  try {
    const times = syncTimes(probe)
    const median = times.sort((a, b) => a - b)[SYNCS / 2]!
    const text = `a sync takes ${median.toFixed(1)} ms (at most ${times.at(-1)!.toFixed(1)})`
    const mend = 'every acknowledged write waits for a sync, so move the data directory to a faster local disk'
    return median > SLOW_SYNC_MS ? poor('sync', text, mend) : good('sync', text)
  } catch (error) {
    return bad(
      'sync',
      `nothing can be written to ${data}: ${obstacle(error)}`,
      'fix this first, because a peer stops if it cannot write'
    )
  } finally {
    removeFile(probe)
  }
}

function syncTimes(probe: string): number[] {
  using file = new HeldFile(probe, 'wx')
  return Array.from({ length: SYNCS }, () => {
    const begun = performance.now()
    writeSync(file.descriptor, new Uint8Array(4096))
    fsyncSync(file.descriptor)
    return performance.now() - begun
  })
}

/** Bubblewrap may be installed but blocked by a container or by AppArmor. */
async function checkSandbox(): Promise<Finding> {
  const sandbox = await trySandbox()
  if (sandbox.bwrap !== null) return good('sandbox', 'bubblewrap works here')
  const text = `${sandbox.reason}: a peer installs no version, unless --sandbox auto gives upgrade code all of its permissions`
  return poor('sandbox', text, sandbox.fix)
}
