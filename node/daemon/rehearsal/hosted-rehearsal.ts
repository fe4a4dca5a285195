/** Connects a rehearsal to the running peer: its upgrade log, the serving object, and the limits of its host. */

import { join } from 'node:path'
import { errorMessage } from '../../../src/error-codes.ts'
import type { UpgradeLog } from '../../../src/upgrade/log.ts'
import { Schema } from '../../../src/upgrade/version-schema.ts'
import { compiledIn } from '../../host/process-host.ts'
import { parkIn, SpareCode, sealsIn } from '../../host/spare-code.ts'
import type { ObjectSupervisor } from '../objects/object-supervisor.ts'
import type { PreviousStates } from '../objects/previous-states.ts'
import { takeSnapshot } from '../objects/snapshot.ts'
import type { Writers } from '../rescue/state-watch.ts'
import type { Resources } from '../resources.ts'
import type { RunningCore } from '../running-core.ts'
import { findEarlierStarts, needsRepair } from './earlier-starts.ts'
import { type PeerRehearsalInit, rehearseOnPeer, subjectOf } from './peer-rehearsal.ts'
import { describeInterrupted, type Rehearsed } from './results.ts'

const MIB = 1024 * 1024
/**
 * The pause of the live service that a snapshot may cause at first, and on a busy host. A peer without a snapshot would upgrade
 * untested, and on such a host that upgrade would pause the service for longer than the snapshot does.
 */
const SHORT_PAUSE_MS = 1_000
const LONGEST_PAUSE_MS = 8_000

export type RehearsingPeer = Pick<Resources, 'options' | 'host' | 'sandbox' | 'release'> &
  Pick<RunningCore, 'core' | 'loop' | 'logs' | 'post'> & {
    objects: ObjectSupervisor
    previous?: Pick<PreviousStates, 'makeRoom' | 'evictableBytes'> | undefined
    writersOf(object: string): Pick<Writers, 'pids'>
  }

export interface RehearsalOrder
  extends Pick<
    PeerRehearsalInit,
    'object' | 'scope' | 'settings' | 'limitMs' | 'signal' | 'onActivity' | 'mayEndEarly'
  > {
  /** The hash of the entry to rehearse. */
  entry: string
  directory: string
}

export async function rehearseHosted(
  { options, host, sandbox, core, loop, logs, objects, previous, writersOf }: RehearsingPeer,
  { entry: hash, directory, ...order }: RehearsalOrder
): Promise<Rehearsed> {
  const { object } = order
  const { data, group } = options
  const entry = core.log.get(hash)!
  const hosted = core.objects.get(object)!
  const running = objects.serving(object)
  const { current, futures, withheld } = hosted.state
  const hasSandbox = sandbox.bwrap !== null
  const hasStarts = current !== null && order.settings.release !== undefined
  const earlierStarts = hasStarts ? findEarlierStarts(core, object, current.version, entry.version) : undefined
  const subject = subjectOf({ ...order, entry, hasSandbox, earlierStarts })
  // The repair of a release that is down must not wait for an operator, whatever its standing is. The peer keeps the old state.
  const isRepair = subject.isRelease === true && needsRepair(hosted)
  if (running === undefined || current === null)
    return describeInterrupted(subject, { why: 'the old version is not serving', obstacle: isRepair ? null : 'error' })
  if (core.log.at(current.version)?.hash !== current.entry)
    return describeInterrupted(subject, {
      why: 'the old version belongs to another branch of the upgrade log',
      obstacle: null
    })
  const from = objects.directoryOf(object, running.attempt)
  const hostDirectory = join(data, 'host')
  const spare = new SpareCode(hostDirectory, object)
  const omitsCode = subject.isRelease === true && spare.measure(from) !== undefined
  if (omitsCode) await spare.untilReturned()
  const reclaimCode = (state: string): Promise<void> =>
    spare.reclaim(state, parkIn(host)).catch((error: unknown) => {
      logs.objects.warn({ object, reason: errorMessage(error) }, 'the code of a rehearsal could not be kept for reuse')
    })
  const rehearsed = await rehearseOnPeer({
    ...order,
    spareCodeIn: omitsCode ? hostDirectory : undefined,
    reclaimCode: omitsCode ? reclaimCode : undefined,
    makeRoom: previous?.makeRoom.bind(previous),
    peer: core.id,
    group,
    entry,
    schema: schemaUpTo(core.log, entry.version),
    from: { version: running.version, directory: from, future: futures.filter((one) => !withheld.includes(one)) },
    pastOf: (version) => hosted.pastOf(version),
    bundlePath: (sha256) => loop.bundles.codeOf(sha256),
    host: {
      directory,
      // A sandbox that has stopped working must fail the rehearsal. With `auto`, the code would run without it.
      sandbox: sandbox.bwrap === null ? 'none' : 'bwrap',
      allowed: hosted.host.context.allowed ?? [],
      codeDirectories: [join(data, 'bundles')],
      compiledDirectory: compiledIn(hostDirectory),
      sealDirectory: sealsIn(hostDirectory),
      maxResidentBytes: options.memoryLimitMib * MIB,
      maxProcessors: options.cpuLimit ?? Number.POSITIVE_INFINITY
    },
    hasSandbox,
    earlierStarts,
    sample: objects.sampleOf(object),
    log: (message) => logs.objects.info({ object }, message),
    snapshot: (to, signal, onInstant) =>
      takeSnapshot({
        ...{ host, data, object, from, to, signal, onInstant, omitsCode },
        process: running.process,
        findWriters: () => writersOf(object).pids(),
        atMostMs: SHORT_PAUSE_MS,
        longestMs: LONGEST_PAUSE_MS,
        log: (message, fields) => logs.objects.info({ object, fields }, message)
      })
  })
  objects.onRehearsed(object, { entry: hash, attempt: running.attempt, isDataUnchanged: rehearsed.isDataUnchanged })
  return rehearsed
}

/** Returns the schema as of a version. The rollback of that version can follow it even if the log has later versions. */
function schemaUpTo(log: UpgradeLog, version: number): Schema {
  let schema = new Schema()
  for (let one = 1; one <= version; one++) schema = schema.after(log.at(one)!)
  return schema
}
