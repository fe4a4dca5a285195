/** Connects the sources of problems and reports that need the higher layers of the daemon, so that every peer can show them (SPEC C50). */

import { errorMessage } from '../../../../src/error-codes.ts'
import { findUnready } from '../../../../src/overlay/bundles/needed-bundles.ts'
import { type LostPeer, MAX_FAULT_TEXT } from '../../../../src/overlay/protocol/annex.ts'
import { targetOf } from '../../../../src/overlay/protocol/lifecycle.ts'
import { advise } from '../../../../src/remedy.ts'
import { listSharedEntries } from '../../../../src/upgrade/application/shared-code.ts'
import { shortened } from '../../../../src/waiting-times.ts'
import { findRebootNeed } from '../../../base/os/reboot-need.ts'
import type { ServerHost } from '../../processes/server-host.ts'
import type { OwnProblem } from '../../status/problems/kinds.ts'
import { awaitsListener, findMissingListeners } from '../../status/problems/missing-listeners.ts'
import { accessPathOf } from '../../status/report/access-paths.ts'
import { findBackupProblem, readBackupRecord } from '../../status/report-files/backup-record.ts'
import { describeRestore, noteRestore, readRestore } from '../../store/data-directory.ts'
import type { Monitors } from '../monitors.ts'
import type { ObjectsAndCalls } from '../objects-and-calls.ts'
import type { Resources } from '../resources.ts'
import type { RunningCore } from '../running-core.ts'
import { type ClientReportsInit, connectClientReports } from './client-reports.ts'
import { DeafNeighbours } from './deaf-neighbours.ts'
import { DiskMarks, type StoredMarks } from './disk-marks.ts'
import { LostPeers } from './lost-peers.ts'
import { publishTurns } from './recent-turns.ts'
import { SERVER_KILLS, type ServerKills, ServerTroubles } from './server-troubles.ts'
import { publishVoting } from './voting-reports.ts'

/** A peer whose objects write publishes a new mark after this many report intervals. */
const INTERVALS_PER_MARK = 3
/** The peer sees only some writes of a server, and assumes one in each period of this length. */
const SERVER_WRITE_MS = 600_000

/** Store keys. */
const DISK_MARKS = 'disk-marks'
const LOST_PEERS = 'lost-peers'

/** Bundles count as a problem once they use this percentage of their quota. */
const NEARLY_FULL_PERCENT = 90
const REBOOT_NEED_MS = 60_000
/** A bundle counts as lost once a peer has asked for it in vain for this long. */
const LOST_AFTER_MS = 60_000

type Below = Pick<Resources, 'snapshot' | 'store' | 'options' | 'bundles' | 'sandbox'> &
  Pick<RunningCore, 'core' | 'upcalls' | 'now' | 'changes' | 'post'> &
  Pick<Monitors, 'annex' | 'problems' | 'settings'> &
  Pick<ObjectsAndCalls, 'objects' | 'platform'> &
  ClientReportsInit & { host: ServerHost }

export function connectReports(below: Below): LostPeers {
  const { snapshot, core, upcalls, now, annex, problems } = below
  watchData(below)
  watchObjects(below)
  watchDisk(below)
  annex.addFields(() => ({
    architecture: process.arch,
    node: process.versions.node.split('-')[0],
    isUnconfined: below.sandbox.bwrap === null || undefined
  }))
  annex.addFields(() => ({ mayBeOffMs: below.settings.followed.mayBeOffMs ?? undefined }))
  problems.add(() => below.platform.problems())
  // Only systemd sets this variable. A peer on a developer's machine has no business reporting that machine's updates.
  if (process.env['NOTIFY_SOCKET']) watchRebootNeed(below)

  const deaf = new DeafNeighbours(core, now)
  upcalls.on('message', (from, message) => deaf.onMessage(from, message))
  problems.add(() => deaf.problems())

  connectClientReports(below)
  publishTurns(below)
  publishVoting(below)

  const lostPeers = new LostPeers({ core, stored: (snapshot.get(LOST_PEERS) ?? []) as LostPeer[], now })
  upcalls.on('settled', () => lostPeers.onSettled())
  annex.addFields(() => {
    const fields = lostPeers.poll()
    annex.remember(LOST_PEERS, fields.lost ?? [], [])
    return fields
  })
  return lostPeers
}

/** Reports on the data directory: its backups, a recent restore, and the space that bundles use. */
function watchData({ options: { data, bundleQuotaMib }, core, bundles, now, annex, problems }: Below): void {
  problems.add(() => findBackupProblem(readBackupRecord(data), now()))
  annex.addFields(() => {
    const lastAt = readBackupRecord(data).goodAt.at(-1)
    return { backupAt: lastAt === undefined ? undefined : Math.floor(lastAt / 1000) }
  })
  problems.add(() => {
    const quote = describeRestore(data)
    return quote === undefined ? [] : [{ kind: 'restored', subject: {}, severity: 'poor', facts: {}, quote }]
  })
  problems.add(() => {
    const percentOf = (bytes: number): number => Math.round((100 * bytes) / (bundleQuotaMib * 2 ** 20))
    if (percentOf(bundles.usedBytes) < NEARLY_FULL_PERCENT) return []
    // Any other bundle gives way when a write needs the room.
    const percent = percentOf(bundles.measure(core.protectedBundles))
    return percent >= NEARLY_FULL_PERCENT
      ? [{ kind: 'bundles', subject: {}, severity: 'poor', facts: { percent } }]
      : []
  })
}

function watchRebootNeed({ annex, now, options: { log } }: Below): void {
  let readAt = Number.NEGATIVE_INFINITY
  let rebootNeed = undefined as string | undefined
  annex.addFields(() => {
    if (Math.abs(now() - readAt) < REBOOT_NEED_MS) return { rebootNeed }
    const isFirst = readAt < 0
    readAt = now()
    try {
      rebootNeed = findRebootNeed()?.slice(0, MAX_FAULT_TEXT)
    } catch (error) {
      if (isFirst) log.warn({ reason: errorMessage(error) }, 'cannot tell whether this host needs a reboot')
    }
    return { rebootNeed }
  })
}

function watchDisk({ options, snapshot, store, core, upcalls, annex, platform }: Below): void {
  const { data, log, reportIntervalMs } = options
  let failure = ''
  const succeeds = (work: () => void): boolean => {
    try {
      work()
      return true
    } catch (error) {
      const reason = errorMessage(error)
      if (reason !== failure) log.warn({ reason }, 'a return to an older copy of the data may go unnoticed')
      failure = reason
      return false
    }
  }
  const restore = readRestore(data)
  const marks = new DiskMarks({
    ...{ core, now: Date.now, intervalMs: INTERVALS_PER_MARK * reportIntervalMs },
    stored: snapshot.get(DISK_MARKS) as StoredMarks | undefined,
    restoredAt: restore === undefined ? 0 : Date.parse(restore.restored),
    activity: () => {
      const signs: unknown[] = []
      for (const [object, { state, server, publishedTraffic }] of core.objects) {
        signs.push(state.current, publishedTraffic, server && Math.floor(Date.now() / SERVER_WRITE_MS))
        succeeds(() => signs.push(platform.activityOf(object)))
      }
      return JSON.stringify(signs)
    },
    store: (value) => succeeds(() => store.commit({ put: [[DISK_MARKS, value]], delete: [] })),
    wentBack: (mark) =>
      succeeds(() => {
        noteRestore(data, new Date(mark).toISOString(), true)
        log.error(describeRestore(data))
      })
  })
  upcalls.on('contested', (_, isOwnIncarnation) => marks.onContested(isOwnIncarnation))
  annex.addFields(() => marks.poll())
}

function watchObjects({ snapshot, host, core, upcalls, now, annex, problems, objects, listeners }: Below): void {
  problems.add(() =>
    host.lacksHostNames === true ? [{ kind: 'shared-host-name', subject: {}, severity: 'poor', facts: {} }] : []
  )
  problems.add(() =>
    (host.volatileFiles?.() ?? []).map(({ object, pid, paths }) => ({
      kind: 'volatile',
      subject: { object },
      severity: 'poor',
      facts: { pid },
      detail: paths.join(', ')
    }))
  )
  problems.add(() => {
    const configured = [...listeners.configured.proxy, ...listeners.configured.gateway]
    const installed = [...core.objects].flatMap(([name, { state }]) => {
      const { version = 0, className = name } = core.log.schema.at(name, state.current?.version ?? 0) ?? {}
      return version === 0 || awaitsListener(core.history.upgrades, name, now())
        ? []
        : [[name, { className, version, entrance: accessPathOf(core, name, version, configured) }] as const]
    })
    return findMissingListeners(Object.fromEntries(installed))
  })
  problems.add(() => findPostponed(core))
  problems.add(() => findLostBundles(core))

  const servers = new ServerTroubles({
    core,
    processOf: (object) => objects.serving(object)?.process,
    stored: (snapshot.get(SERVER_KILLS) ?? {}) as ServerKills,
    store: (kills) => annex.remember(SERVER_KILLS, kills, {}),
    now
  })
  upcalls.on('settled', () => servers.onSettled())
  problems.add(() => servers.problems())
}

export const findPostponed = (core: Below['core']): OwnProblem[] =>
  [...core.objects].flatMap(([object, { state, decision }]) => {
    const isWaiting = state.phase.name === 'waiting' || state.phase.name === 'warming'
    const obstacle = isWaiting ? decision.findPostponement(core.now) : undefined
    if (obstacle === undefined) return []
    const { problem: detail, fix } = obstacle
    const subject = { object, version: targetOf(state.phase) }
    return [
      {
        kind: 'postponed',
        subject,
        severity: 'bad',
        facts: {},
        detail,
        advice: fix === undefined ? undefined : advise('repair', fix)
      }
    ]
  })

/** Returns for how long an object has been waiting in vain for a bundle. The survivor of two peers has nobody whom it could ask. */
function measureSearch(core: Below['core'], object: string, bundle: string): number {
  const [held, all] = core.pieces.pieceCounts(bundle)
  const { since } = core.versionVector[object] ?? {}
  const isAlone = core.neighbours.size === 0
  if (isAlone && held < all && since !== undefined) return core.timeAt(core.now) - 1000 * since
  return core.now - (core.pieces.soughtSince(bundle) ?? core.now)
}

export const findLostBundles = (core: Below['core']): OwnProblem[] =>
  [...core.objects].flatMap(([object, view]) => {
    const { phase } = view.state
    const version = targetOf(phase)
    const target = core.log.schema.at(object, version)
    if (target === undefined) return []
    const missing =
      phase.name === 'fetching'
        ? findUnready(view, target, core)
        : view.host.rehearsals?.findAwaitedCode(object, target)
    if (missing === undefined) return []
    if (measureSearch(core, object, missing.entry.manifest.bundle.sha256) < shortened(LOST_AFTER_MS)) return []
    // Nobody needs the commit of a version that only holds files of the target. The next release brings all of its own.
    const isShared = listSharedEntries(target.upgrade, true).includes(missing.entry.hash)
    const facts = { missing: missing.version, ...(isShared && { sharedWith: version }) }
    return [{ kind: 'lost-bundle', subject: { object, version }, severity: 'bad', facts }]
  })
