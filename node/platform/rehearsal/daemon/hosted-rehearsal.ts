/** Connects a rehearsal to the running peer: its upgrade log, the serving object, and the limits of its host. */

import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { errorMessage } from '../../../../src/error-codes.ts'
import type { UpgradeLog } from '../../../../src/upgrade/log.ts'
import { Schema } from '../../../../src/upgrade/version-schema.ts'
import type { ObjectSupervisor } from '../../../peer/daemon/objects/object-supervisor.ts'
import type { StateRetention } from '../../../peer/daemon/objects/state-retention.ts'
import type { DirectCalls } from '../../../peer/daemon/platform.ts'
import type { Resources } from '../../../peer/daemon/resources.ts'
import type { RunningCore } from '../../../peer/daemon/running-core.ts'
import { compiledIn } from '../../../peer/processes/process-host.ts'
import { sealsIn } from '../../../peer/processes/seal-store.ts'
import { parkIn, SpareCode } from '../../applications/spare-code.ts'
import type { Writers } from '../../rescue/state-watch.ts'
import { findEarlierStarts, needsRepair } from './earlier-starts.ts'
import { FleetReader } from './fleet-reader.ts'
import {
  databaseSubjectOf,
  type PeerRehearsalInit,
  rehearseDatabaseOnPeer,
  rehearseOnPeer,
  reverseOnPeer,
  subjectOf
} from './peer-rehearsal.ts'
import { describeInterrupted, joinRehearsed, type Rehearsed } from './results.ts'
import { LONGEST_PAUSE_MS, SHORT_PAUSE_MS, takeSnapshot } from './snapshot.ts'

const MIB = 1024 * 1024
const POLL_MS = 100

export type RehearsingPeer = Pick<Resources, 'options' | 'host' | 'sandbox' | 'release' | 'store' | 'snapshot'> &
  Pick<RunningCore, 'core' | 'loop' | 'logs' | 'post'> & {
    objects: ObjectSupervisor
    calls: DirectCalls
    previous?: Pick<StateRetention, 'makeRoom' | 'evictableBytes'> | undefined
    writersOf(object: string): Pick<Writers, 'pids'>
  }

export interface RehearsalOrder
  extends Pick<
    PeerRehearsalInit,
    'object' | 'scope' | 'settings' | 'limitMs' | 'signal' | 'onActivity' | 'mayEndEarly' | 'lacksRollback'
  > {
  /** The hash of the entry to rehearse. */
  entry: string
  directory: string
}

const NOT_SERVING = 'the old version is not serving'

export async function rehearseHosted(peer: RehearsingPeer, order: RehearsalOrder): Promise<Rehearsed> {
  const { core, objects, sandbox } = peer
  const { object } = order
  const entry = core.log.get(order.entry)!
  const hosted = core.objects.get(object)!
  const running = objects.serving(object)
  const { current } = hosted.state
  const hasStarts = current !== null && order.settings.release !== undefined
  const earlierStarts = hasStarts ? findEarlierStarts(core, object, current.version, entry.version) : undefined
  const subject = subjectOf({ ...order, entry, hasSandbox: sandbox.bwrap !== null, earlierStarts })
  // The repair of a release that is down must not wait for an operator, whatever its standing is. The peer keeps the old state.
  const isRepair = subject.isRelease === true && needsRepair(hosted)
  if (running === undefined || current === null)
    return describeInterrupted(subject, { why: NOT_SERVING, obstacle: isRepair ? null : 'error' })
  if (core.log.at(current.version)?.hash !== current.entry)
    return describeInterrupted(subject, {
      why: 'the old version belongs to another branch of the upgrade log',
      obstacle: null
    })
  const serving = await describeServing(peer, object, running, subject.isRelease === true)
  const versions = { old: current.version, next: entry.version }
  const openFleet = (signal: AbortSignal): FleetReader =>
    new FleetReader({ core, calls: peer.calls, object, versions, signal })
  return await rehearseOnPeer({ ...describePeer(peer, order), ...serving, earlierStarts, openFleet })
}

/** Reverses the migration of an attempt on a copy. @param migrated the directory of that attempt */
export function reverseHosted(peer: RehearsingPeer, order: Omit<RehearsalOrder, 'scope'>, migrated: string) {
  const { current, futures } = peer.core.objects.get(order.object)!.state
  const from = { version: current!.version, directory: migrated, future: futures }
  return reverseOnPeer({ ...describePeer(peer, { ...order, scope: 'data' }), from }, migrated)
}

/** A run does not wait for its host's own upgrade or restart, but the replay needs the old version. @returns false at the time limit */
export async function awaitOldVersion({ core, objects }: RehearsingPeer, order: RehearsalOrder): Promise<boolean> {
  const { object, limitMs, signal, onActivity } = order
  const hosted = core.objects.get(object)!
  const isAwaited = (): boolean =>
    hosted.state.current !== null && objects.serving(object) === undefined && !needsRepair(hosted)
  if (isAwaited()) onActivity?.('waiting until the old version serves')
  for (const endsAt = performance.now() + limitMs; isAwaited(); await delay(POLL_MS))
    if (signal.aborted || performance.now() > endsAt) return false
  return true
}

/**
 * Rehearses `migrateOnce`. The repair of a release that is down goes without the replay of the requests.
 * @param hasFiles whether the service's own data is rehearsed too
 */
export async function rehearseHostedDatabase(
  peer: RehearsingPeer,
  order: RehearsalOrder,
  hasFiles: boolean
): Promise<Rehearsed> {
  const { core, objects } = peer
  const { object } = order
  const init = describePeer(peer, order)
  // Without a serving version there is no snapshot, and `rehearseHosted` says what that means for the data.
  const addFiles = async (shared: Rehearsed): Promise<Rehearsed> =>
    hasFiles ? joinRehearsed(await rehearseHosted(peer, order), shared) : shared
  if (!(await awaitOldVersion(peer, order)))
    return await addFiles(describeInterrupted(databaseSubjectOf(init), { why: NOT_SERVING, obstacle: 'error' }))
  const running = objects.serving(object)
  const { current } = core.objects.get(object)!.state
  const withoutReplay = async (from: string, oldVersion?: number): Promise<Rehearsed> => {
    const snapshot = () => Promise.reject(new Error(from))
    return await addFiles(await rehearseDatabaseOnPeer({ ...init, from, oldVersion, snapshot }))
  }
  if (current === null) return await withoutReplay('this host runs no earlier version')
  const { version } = init.entry
  const isEarlier = current.version < version && core.log.at(current.version)?.hash === current.entry
  if (!isEarlier) return await withoutReplay('the version on this host does not precede the release')
  if (running === undefined) return await withoutReplay(NOT_SERVING, current.version)
  const serving = await describeServing(peer, object, running, true)
  const earlierStarts = findEarlierStarts(core, object, current.version, version)
  return await rehearseDatabaseOnPeer({ ...init, ...serving, oldVersion: current.version, hasFiles, earlierStarts })
}

function describePeer(peer: RehearsingPeer, { entry: hash, directory, ...order }: RehearsalOrder) {
  const { options, sandbox, core, loop, logs, objects, previous } = peer
  const { object } = order
  const { data, group } = options
  const entry = core.log.get(hash)!
  const hosted = core.objects.get(object)!
  const hostDirectory = join(data, 'host')
  return {
    ...order,
    makeRoom: previous?.makeRoom.bind(previous),
    peer: core.id,
    group,
    entry,
    schema: schemaUpTo(core.log, entry.version),
    pastOf: (version) => hosted.pastOf(version),
    bundlePath: (sha256) => loop.bundles.codeOf(sha256),
    host: {
      directory,
      // A sandbox that has stopped working must fail the rehearsal. With `auto`, the code would run without it.
      sandbox: sandbox.bwrap === null ? 'none' : 'bwrap',
      allowed: hosted.host.context.allowed ?? [],
      codeDirectories: [join(data, 'bundles')],
      compiledDirectory: compiledIn(hostDirectory),
      isCacheBorrowed: true,
      borrowedSeals: sealsIn(hostDirectory),
      maxResidentBytes: options.memoryLimitMib * MIB,
      maxProcessors: options.cpuLimit ?? Number.POSITIVE_INFINITY
    },
    hasSandbox: sandbox.bwrap !== null,
    sample: objects.sampleOf(object),
    log: (message) => logs.objects.info({ object }, message)
  } satisfies Partial<PeerRehearsalInit>
}

async function describeServing(
  { options: { data }, host, core, logs, objects, writersOf }: RehearsingPeer,
  object: string,
  running: NonNullable<ReturnType<ObjectSupervisor['serving']>>,
  isRelease: boolean
): Promise<Pick<PeerRehearsalInit, 'spareCodeIn' | 'reclaimCode' | 'from' | 'snapshot'>> {
  const { futures, withheld } = core.objects.get(object)!.state
  const from = objects.directoryOf(object, running.attempt)
  const hostDirectory = join(data, 'host')
  const spare = new SpareCode(hostDirectory, object)
  const omitsCode = isRelease && spare.hasLargeCode(from)
  if (omitsCode) await spare.untilReturned()
  const reclaimCode = (state: string): Promise<void> =>
    spare.reclaim(state, parkIn(host)).catch((error: unknown) => {
      logs.objects.warn({ object, reason: errorMessage(error) }, 'the code of a rehearsal could not be kept for reuse')
    })
  return {
    spareCodeIn: omitsCode ? hostDirectory : undefined,
    reclaimCode: omitsCode ? reclaimCode : undefined,
    from: { version: running.version, directory: from, future: futures.filter((one) => !withheld.includes(one)) },
    snapshot: (to, signal, onInstant, onRetry) =>
      takeSnapshot({
        ...{ host, data, object, from, to, signal, onInstant, onRetry, omitsCode },
        process: running.process,
        findWriters: () => writersOf(object).pids(),
        atMostMs: SHORT_PAUSE_MS,
        longestMs: LONGEST_PAUSE_MS,
        log: (message, fields) => logs.objects.info({ object, fields }, message)
      })
  }
}

/** Returns the schema as of a version. The rollback of that version can follow it even if the log has later versions. */
function schemaUpTo(log: UpgradeLog, version: number): Schema {
  let schema = new Schema()
  for (let one = 1; one <= version; one++) schema = schema.after(log.at(one)!)
  return schema
}
