/**
 * The reports in a peer's annex. Reports are shown to operators, and no peer decides from them whether to stop an
 * object. They get the space that the other fields leave, so any report may be omitted, and `reportsAll` then becomes false.
 */

import { z } from 'zod'
import {
  countSchema as count,
  hostLabelSchema,
  MAX_WORKERS,
  nameSchema,
  peerIdSchema,
  versionSchema,
  workerNameSchema
} from '../../names.ts'
import { MAX_GAP_TEXT, rankedFindingSchema, rehearsalResultSchema } from '../../upgrade/peer-rehearsal.ts'
import { byObjectSchema, lenient } from './record.ts'
import { publishedVerdictsSchema } from './release-facts.ts'
import { smokeFailureSchema } from './smoke-facts.ts'
import { awaitedMembersSchema, turnSchema } from './turn.ts'
import { MAX_AWAITED } from './version-vector.ts'

export const MAX_FAULTS = 8
export const MAX_FAULT_TEXT = 200
export const MAX_LISTENERS = 32
export const MAX_PORTS = 16
export const MAX_LOST = 8
export const MAX_PREVIOUS_STATES = 8
export const MAX_EARLIER_STATES = 48
export const MAX_DELETED_STATES = 16
export const MAX_OLD_CALLS = 8
export const MAX_OPERATOR_TICKETS = 8
export const MAX_RECENT_TURNS = 4
export const MAX_RECENT_TASKS = 12
export const MAX_TURN_NOTE = 60
export const MAX_REPORTED_HOPS = 4
export const MAX_GAPS = 3
export const MAX_FORGOTTEN = 4
const MAX_FAULT_FIELDS = 8

/** `memory-limit` is the peer's own limit, and `out-of-memory` is the kernel's. */
const crashCauseSchema = z.enum(['hang', 'memory-limit', 'out-of-memory', 'killed'])
export type CrashCause = z.infer<typeof crashCauseSchema>

/** A turn that has begun. Only a restart that no statement has ordered has a `cause`. */
const recentTurnSchema = turnSchema.pick({ purpose: true, since: true }).extend({
  object: nameSchema.optional(),
  note: z.string().max(MAX_TURN_NOTE).optional(),
  cause: lenient(z.enum(['hang', 'rescue']))
})
export type ReportedTurn = Readonly<z.infer<typeof recentTurnSchema>>

/** A command of `upstart run` that has ended. `since` is in Unix seconds, and `exit` is missing if its peer died first. */
const recentTaskSchema = z.object({
  number: count,
  object: nameSchema,
  version: versionSchema,
  since: count.max(Date.UTC(9999, 0) / 1000),
  exit: z.object({ code: count.max(255), seconds: count.max(2 ** 32) }).optional()
})
export type ReportedTask = Readonly<z.infer<typeof recentTaskSchema>>

/** Health details of an object that its record lacks. Counts are published in steps, because every change is sent to all peers. */
const objectHealthSchema = z.object({
  version: versionSchema,
  /** How many times its process has exited within the last day, not counting upgrades and operator commands. */
  restarts: count.optional(),
  /** The reason for the last reported exit. */
  reason: z.string().max(MAX_FAULT_TEXT).optional(),
  /** The cause of that exit, unless the process has exited by itself. */
  cause: lenient(crashCauseSchema),
  /** The percentage of its calls that fail because of the object itself. */
  failing: z.int().min(1).max(100).optional(),
  /** The restarts have stopped: the process has run for much longer than it did between any two of them. */
  recovered: z.literal(true).optional()
})

/**
 * A problem with the peer or its host. It contains no fix, because operators run the commands that they are shown, and another
 * peer must not be able to choose those commands. The release that displays the problem derives the fix from `kind` and
 * `fields`.
 */
const faultSchema = z.object({
  /** For example `disk` or `port`. If the reader does not know the kind, it shows only `text`. */
  kind: z.string().max(32),
  /**
   * `bad` means that something does not work. `poor` means that something will soon stop working, or that the peer can operate
   * without the broken part.
   */
  grade: z.enum(['poor', 'bad']),
  text: z.string().max(MAX_FAULT_TEXT),
  /** The facts that the fix needs, such as a path. Their names and types depend on the kind. */
  fields: z
    .record(z.string().max(32), z.union([z.string().max(MAX_FAULT_TEXT), z.number(), z.boolean()]))
    .refine((all) => Object.keys(all).length <= MAX_FAULT_FIELDS)
    .optional()
    .catch(undefined)
})

/** Whether clients arrive steadily, or did so and have stopped. Sparse or irregular traffic has neither value. */
const trafficFlowSchema = z.enum(['steady', 'stopped'])

/** A `--gateway` or `--proxy` listener. */
const listenerSchema = z.object({
  flag: z.enum(['gateway', 'proxy']),
  class: nameSchema,
  version: versionSchema,
  /** `HOST:PORT` or `unix:PATH`. */
  address: z.string().max(MAX_FAULT_TEXT),
  /** Whether a client was connected to it within the last day. */
  inUse: z.boolean(),
  traffic: lenient(trafficFlowSchema)
})

/** An address in the form `HOST:PORT` at which the peer forwards connections to a server. */
const portSchema = z.object({
  object: nameSchema,
  address: z.string().max(64),
  traffic: lenient(trafficFlowSchema),
  /** Present if a client has connected to the server within the last day. */
  inUse: lenient(z.literal(true))
})

/** A neighbour whose connection broke, with its incarnation and its `alive` number at that time. */
const lostPeerSchema = z.object({
  peer: peerIdSchema,
  incarnation: count,
  alive: count,
  /** When the connection broke, in Unix seconds. */
  at: lenient(count)
})

/** The last hour, counted from 1970, in which the peer served a call to a version that is too old to be counted in the census. */
const oldCallSchema = z.object({ object: nameSchema, version: versionSchema, hour: count })

/** An operator's ticket that the peer has seen. */
const operatorTicketSchema = z.object({ peer: peerIdSchema, number: count, expires: count })

/** A state that a switch has replaced, and that the peer keeps until a time in Unix seconds. */
const previousStateSchema = z.object({ object: nameSchema, version: versionSchema, until: count.max(2 ** 40) })

/** An earlier state as its version, its size in KiB, and either its end in Unix seconds or the kind that has no end (SPEC L25). */
const earlierStateSchema = z.tuple([
  versionSchema,
  count.nullable(),
  z.union([previousStateSchema.shape.until, z.enum(['given up', 'seen'])])
])

const deletionCauseSchema = z.enum(['expired', 'limit', 'space', 'operator'])

/** The deletion of an earlier state, as its object, its version, the cause, and the time in Unix milliseconds. */
export const deletedStateSchema = z.tuple([
  nameSchema,
  versionSchema,
  deletionCauseSchema,
  count.max(Date.UTC(9999, 0))
])

/** The last stop of an object that has cut off requests, or that has killed an application. */
const forcedStopSchema = z.object({
  /** When the stop ended, as a Unix time in milliseconds. */
  at: count.max(Date.UTC(9999, 0)),
  /** The version that was stopped. */
  version: versionSchema,
  /** The time that running requests had to finish, and the number of requests that did not. */
  drainMs: count,
  cut: count.optional(),
  /** The route of one of those requests, if the object is an application. */
  route: lenient(z.string().max(200)),
  /** The time that the application had after its stop signal. It is present only if the application was killed. */
  killedAfterMs: count.optional(),
  /** It is present if the stop has made requests wait although the application has `overlap`. */
  cameFirst: z.literal(true).optional()
})
export type ForcedStop = Readonly<z.infer<typeof forcedStopSchema>>

/** The request of `/` that an application gets at its start if its health check gives only a 4xx status (SPEC Y52). */
const frontPageSchema = z.object({
  version: versionSchema,
  /** It is missing if there was no response. */
  status: count.max(999).optional(),
  /** The status of the health check. A report that 0.7.0 has stored omits it, and stands for a 404. */
  healthStatus: count.max(999).optional(),
  failure: z
    .object({
      text: z.string().max(MAX_FAULT_TEXT),
      /** Set if the page has failed in the process before too, without being a problem. */
      isInherited: z.literal(true).optional()
    })
    .optional()
})
export type FrontPage = Readonly<z.infer<typeof frontPageSchema>>

/** A worker of an application (SPEC Y39). */
const workerSchema = z.object({
  name: workerNameSchema,
  /** It is `starting` until it has stayed up after a planned start, and `restarting` while it waits after an exit. */
  state: z.enum(['starting', 'running', 'restarting', 'crashing', 'stopping', 'stopped']),
  /** Set while it is `starting`, but has no process because earlier workers are finishing their jobs. */
  awaitsEarlier: z.literal(true).optional(),
  /** The version whose code it runs. */
  version: versionSchema,
  /** How often it has exited by itself since that version or its peer started. The count is published in steps. */
  restarts: count.optional(),
  /** Set while it keeps exiting with 0 right after its start, so that its restarts are delayed. */
  exitsAtOnce: z.literal(true).optional(),
  /** Set if it keeps crashing, but had run for a minute since its last planned start. */
  wasSteady: z.literal(true).optional(),
  /** The reason for its last exit. It is present if the worker keeps crashing, until it has run for a minute. */
  fault: z.string().max(MAX_FAULT_TEXT).optional()
})
export type WorkerReport = Readonly<z.infer<typeof workerSchema>>

/** The label of each worker of a version that has one, whether or not this peer runs the worker. */
const workerLabelsSchema = z.object({
  version: versionSchema,
  labels: z.record(workerNameSchema, hostLabelSchema).refine((all) => Object.keys(all).length <= MAX_WORKERS)
})
export type WorkerLabels = Readonly<z.infer<typeof workerLabelsSchema>>

/** The last stop of an object's workers that had to kill some of them. */
const workerKillSchema = forcedStopSchema
  .pick({ at: true, version: true })
  .extend({ names: z.array(workerNameSchema).max(MAX_WORKERS), killedAfterMs: count })
export type WorkerKill = Readonly<z.infer<typeof workerKillSchema>>

/**
 * The facts of an object's wait for which its record has no field (`ReasonFacts`). `kind` repeats the record's kind, so that an
 * annex that lags behind its record is recognized. The times are in Unix seconds.
 */
const waitSchema = z.object({
  kind: z.string().max(32),
  until: lenient(count.max(Date.UTC(9999, 0) / 1000)),
  deadline: lenient(count.max(Date.UTC(9999, 0) / 1000)),
  endedBy: lenient(z.literal('operator')),
  needsApproval: lenient(z.literal(true)),
  isLaunching: lenient(z.literal(true)),
  hasFailed: lenient(z.literal(true)),
  /** The awaited peers. This is present only if the record states the fault of a server instead of the wait. */
  peers: lenient(z.array(peerIdSchema).max(MAX_AWAITED)),
  /** Whom the upgrade of a group's member waits for once it asks for the permit. */
  awaits: lenient(awaitedMembersSchema)
})
export type ReportedWait = Readonly<z.infer<typeof waitSchema>>

/** The newest mark on the peer's disk, and the ranges in which that disk knows of no mark. */
const markSchema = z.int().min(0).max(Date.UTC(9999, 0))
const diskMarkSchema = z.object({ mark: markSchema, gaps: z.array(z.tuple([markSchema, markSchema])).max(MAX_GAPS) })

/** A member of a replicated class. It is `recovering` if it has state but does not vote, or if it has not been asked yet. */
const votingSchema = z.object({
  state: z.enum(['empty', 'recovering', 'voting']),
  /** The newest roster under which it has caught up with a majority. */
  caughtUp: count.optional(),
  /** The roster lists it, but it has not been able to vote for a while. */
  isStuck: z.literal(true).optional()
})

export const MAX_PATCH_NAMES = 3
export const MAX_PATCH_NAME = 40
export const MAX_PATCH_REASON = 120
export const MAX_PATCH_WINDOW_MS = 23 * 3_600_000
const unixSecondsSchema = count.max(Date.UTC(9999, 0) / 1000)
const patchNamesSchema = z.array(z.string().max(MAX_PATCH_NAME)).max(MAX_PATCH_NAMES)

/** The options `--security` and `--no-reboot` of `host patch`. */
export const patchSettingsSchema = z.object({ isSecurity: z.boolean(), mayReboot: z.boolean() })

export const patchTimerSchema = z.object({
  every: z.string().regex(/^((Sun|Mon|Tue|Wed|Thu|Fri|Sat)[, ]){0,7}([01]\d|2[0-3]):[0-5]\d$/),
  withinMs: z.int().min(1).max(MAX_PATCH_WINDOW_MS),
  ...patchSettingsSchema.shape
})

/**
 * The last run of a host's timer:
 * - `waiting`: It prepares, or something keeps it from asking for its turn.
 * - `leader`: It lets the other members go first.
 * - `asking`: It is the next host of the fleet.
 * - `done`, `skipped`: It needs no further turn in this window.
 */
export const patchRunSchema = z.object({
  /** When its window opened. */
  window: unixSecondsSchema,
  state: z.enum(['waiting', 'leader', 'asking', 'done', 'skipped']),
  reason: z.string().max(MAX_PATCH_REASON).optional()
})

/** What a host publishes about its patches (SPEC C65). The times are in Unix seconds. */
export const patchReportSchema = z.object({
  /** The last patch that has changed the host. It is `working` until the host's services have stayed ready. */
  last: z
    .object({
      at: unixSecondsSchema,
      state: z.enum(['working', 'patched', 'failed']),
      /** The number of packages, and the first few of them. */
      installed: count,
      packages: patchNamesSchema,
      restarted: patchNamesSchema,
      rebooted: z.boolean(),
      settings: patchSettingsSchema.optional()
    })
    .optional(),
  /** When the host was last patched successfully, or was found to have nothing to do. */
  patchedAt: unixSecondsSchema.optional(),
  timer: patchTimerSchema.optional(),
  run: patchRunSchema.optional()
})

/** An older patch is no likelier a cause of a failure than anything else on the host. */
export const SUSPECTED_MS = 7 * 86_400_000

/** A recent patch that has not restarted an object, so that its next start may fail. `version` is what it ran at that time. */
const untriedPatchSchema = z.object({
  at: unixSecondsSchema,
  installed: count,
  packages: patchNamesSchema,
  version: versionSchema
})

const hopsSchema = z.array(z.tuple([count, versionSchema]).readonly()).max(MAX_REPORTED_HOPS)

/** The end of an application's `MigrationHistory`, as of the version that the peer runs. */
export const migrationReportSchema = z.object({ version: versionSchema, changed: hopsSchema, unchanged: hopsSchema })

export type MigrationReport = Readonly<z.infer<typeof migrationReportSchema>>
export type PatchReport = Readonly<z.infer<typeof patchReportSchema>>
export type UntriedPatch = Readonly<z.infer<typeof untriedPatchSchema>>
export type PatchSettings = Readonly<z.infer<typeof patchSettingsSchema>>
export type PatchTimer = Readonly<z.infer<typeof patchTimerSchema>>
export type PatchRun = Readonly<z.infer<typeof patchRunSchema>>
export type VotingReport = Readonly<z.infer<typeof votingSchema>>
export type DiskMark = Readonly<z.infer<typeof diskMarkSchema>>
export type ReportedPreviousState = Readonly<z.infer<typeof previousStateSchema>>
export type ReportedEarlierState = z.infer<typeof earlierStateSchema>
export type ReportedDeletion = z.infer<typeof deletedStateSchema>
export type DeletionCause = z.infer<typeof deletionCauseSchema>
export type ObjectHealth = Readonly<z.infer<typeof objectHealthSchema>>
export type Fault = Readonly<z.infer<typeof faultSchema>>
export type ReportedListener = Readonly<z.infer<typeof listenerSchema>>
export type ReportedPort = Readonly<z.infer<typeof portSchema>>
export type TrafficFlow = z.infer<typeof trafficFlowSchema>
export type OldCall = Readonly<z.infer<typeof oldCallSchema>>
export type OperatorTicket = Readonly<z.infer<typeof operatorTicketSchema>>
export type LostPeer = Readonly<z.infer<typeof lostPeerSchema>>

/** The reports, with the most important first. A list or a map that does not fit loses single items, and any other value is omitted. */
export const reportFields = {
  oldCalls: lenient(z.array(oldCallSchema).max(MAX_OLD_CALLS)),
  /** For each application, the newest version whose assets the peer has stored. */
  assets: lenient(byObjectSchema(versionSchema)),
  voting: lenient(byObjectSchema(votingSchema)),
  faults: lenient(z.array(faultSchema).max(MAX_FAULTS)),
  lost: lenient(z.array(lostPeerSchema).max(MAX_LOST)),
  disk: lenient(diskMarkSchema),
  /** The marks that other peers have published, and that their disks no longer know. */
  forgotten: lenient(z.array(z.object({ peer: peerIdSchema, mark: markSchema })).max(MAX_FORGOTTEN)),
  /** For each object, the version that this host blames on the schema until its requests work again (SPEC L45). */
  oldCodeVerdicts: lenient(byObjectSchema(versionSchema)),
  /** For each object whose requests fail on the schema of a later release, the calls that showed it (SPEC L45). */
  oldCodeFailures: lenient(byObjectSchema(z.object({ version: versionSchema, calls: count, failed: count }))),
  frontPages: lenient(byObjectSchema(frontPageSchema)),
  /** A wait that has none of these facts is left out. */
  waits: lenient(byObjectSchema(waitSchema)),
  /** For each object, the result of its last rehearsal. */
  rehearsals: lenient(byObjectSchema(rehearsalResultSchema)),
  health: lenient(byObjectSchema(objectHealthSchema)),
  workers: lenient(byObjectSchema(z.array(workerSchema).max(MAX_WORKERS))),
  workerLabels: lenient(byObjectSchema(workerLabelsSchema)),
  /** The verdicts on the newest versions (SPEC L52). */
  proven: lenient(publishedVerdictsSchema),
  smokeFailures: lenient(byObjectSchema(smokeFailureSchema)),
  forcedStops: lenient(byObjectSchema(forcedStopSchema)),
  workerKills: lenient(byObjectSchema(workerKillSchema)),
  migrations: lenient(byObjectSchema(migrationReportSchema)),
  /** When the last good backup was made, in seconds since 1970. */
  backupAt: lenient(count.max(Date.UTC(9999, 0) / 1000)),
  listeners: lenient(z.array(listenerSchema).max(MAX_LISTENERS)),
  /** The stored verdicts with a fault that `proven` omits. They would exceed the limit that the previous release enforces there. */
  earlierFaults: lenient(publishedVerdictsSchema),
  /** This report and the next two repeat a few items of `earlierStates` and `deletedStates` for the peers of 0.12.0. */
  previousStates: lenient(z.array(previousStateSchema).max(MAX_PREVIOUS_STATES)),
  givenUpStates: lenient(z.array(previousStateSchema.omit({ until: true })).max(MAX_PREVIOUS_STATES)),
  evictedStates: lenient(z.array(previousStateSchema.omit({ until: true })).max(MAX_PREVIOUS_STATES)),
  ports: lenient(z.array(portSchema).max(MAX_PORTS)),
  operators: lenient(z.array(operatorTicketSchema).max(MAX_OPERATOR_TICKETS)),
  /** Why the peer's host needs a reboot. */
  rebootNeed: lenient(z.string().max(MAX_FAULT_TEXT)),
  untriedPatches: lenient(byObjectSchema(untriedPatchSchema)),
  /** For each object whose rehearsal would not fit on the disk, the free space that it needs in MiB. */
  rehearsalNeedsMib: lenient(byObjectSchema(count)),
  /** What the running rehearsal is doing, in words for people. */
  rehearsalSteps: lenient(byObjectSchema(z.string().max(80))),
  /** The first digits of the kernel's boot id. */
  boot: lenient(z.string().max(8)),
  /** The CPU architecture of the peer's host, such as `x64`. */
  architecture: lenient(z.string().regex(/^\w{1,12}$/)),
  /** The version of the peer's Node.js, which an application gets unless it names another. */
  node: lenient(z.string().regex(/^\d{1,3}\.\d{1,3}\.\d{1,3}$/)),
  /** Present if the peer runs code without a sandbox. */
  isUnconfined: lenient(z.literal(true)),
  /** Present if the host lacks the server programs of PostgreSQL. */
  lacksPostgres: lenient(z.literal(true)),
  recentTurns: lenient(z.array(recentTurnSchema).max(MAX_RECENT_TURNS)),
  /** The deletions of the last day. These two reports consist of tuples, because nearly every annex has them. */
  deletedStates: lenient(z.array(deletedStateSchema).max(MAX_DELETED_STATES)),
  earlierStates: lenient(byObjectSchema(z.array(earlierStateSchema).max(MAX_EARLIER_STATES))),
  /** The lists behind `rehearsals`. They are reports of their own, so that a long list never displaces a result. */
  findings: lenient(z.array(rankedFindingSchema.extend({ object: nameSchema }))),
  notCompared: lenient(z.array(z.object({ object: nameSchema, text: z.string().max(MAX_GAP_TEXT) }))),
  recentTasks: lenient(z.array(recentTaskSchema).max(MAX_RECENT_TASKS))
}
