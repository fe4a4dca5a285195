/** Reports the runs of `migrateOnce` in the status, and says which of them keep a release from starting (SPEC L40 to L45). */

import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import { crashesOf } from '../../../../src/overlay/protocol/recorded-kill.ts'
import type { RunState } from '../../../../src/overlay/protocol/run-facts.ts'
import type { Run } from '../../../../src/overlay/rollout/applications/run-ledger.ts'
import type { Entry } from '../../../../src/upgrade/manifest.ts'
import { isGone } from '../report/peer-status.ts'
import type { LoggedUpgrade, PeerStatus, Status } from '../report/status.ts'
import { listOpen } from '../rollout/upgrade-end.ts'
import type { RunStatus } from './run-status.ts'

type Known = Pick<Status, 'log' | 'peers' | 'migrationRuns'>

const STATES: Readonly<Record<RunState, RunStatus['state']>> = {
  asked: 'pending',
  forgotten: 'unknown',
  running: 'running',
  interrupted: 'unknown',
  renounced: 'skipped',
  stopped: 'stopped',
  failed: 'failed',
  succeeded: 'succeeded'
}
const FORGOTTEN =
  'its peer has restarted, and no other peer could confirm that its data was not restored, so it may already have run the command'

const timeOf = ({ at }: { at: number }): string => new Date(1000 * at).toISOString()

const OUTER_RUNS = 32

/**
 * Leaves out the middle of a long queue of runs of which nothing is known. A new host has thousands of them until it has the whole
 * upgrade log, and each one waits for all earlier ones.
 */
function shortenQueue({ runs: ledger }: PeerQueries, runs: readonly Run[]): Run[] {
  const isOuter = (at: number): boolean => at < OUTER_RUNS || at >= runs.length - OUTER_RUNS
  return runs.filter((run, at) => isOuter(at) || ledger!.factOf(run) !== undefined)
}

function describeRun(asked: PeerQueries, run: Run): RunStatus {
  const ledger = asked.runs!
  const { id, object, peer, entry } = run
  const fact = ledger.factOf(run)
  const isOpen = ledger.isOpen(run)
  const known = fact === undefined ? 'pending' : STATES[fact.state]
  const isOverridden = !isOpen && (known === 'pending' || known === 'running')
  const state = !isOverridden ? known : known === 'pending' ? 'skipped' : 'unknown'
  const reason = fact?.state === 'forgotten' ? FORGOTTEN : fact?.reason
  const waitsFor = state === 'pending' ? shortenQueue(asked, ledger.listBlockers(run)).map((one) => one.id) : []
  const handOvers = state === 'pending' ? (asked.annexOf(peer).runs?.handOvers ?? []) : []
  const awaitsHandOver = handOvers.filter((one) => one.run === id).map(({ from }) => from)
  return {
    ...{ id, object, version: entry.version, peer, state },
    ...(fact !== undefined && { since: timeOf(fact) }),
    ...(reason !== undefined && { reason }),
    ...(waitsFor.length > 0 && { waitsFor }),
    ...(awaitsHandOver.length > 0 && { awaitsHandOver })
  }
}

/** Describes the run that decides whether a release may start. */
export function describeRunOf(peer: PeerQueries, entry: Entry): Pick<LoggedUpgrade, 'migrateOnce' | 'awaitsRunOf'> {
  const ledger = peer.runs
  const needed = entry.manifest.classes.flatMap((upgrade) => ledger?.findNeeded({ upgrade, entry }) ?? [])[0]
  if (ledger === undefined || needed === undefined) return {}
  const success = ledger.findSuccess(needed)
  if (needed !== entry) return success === undefined ? { awaitsRunOf: needed.version } : {}
  if (success === undefined) return { migrateOnce: describeRun(peer, ledger.runsOf(entry.hash).at(-1)!) }
  return { migrateOnce: { ...describeRun(peer, success), version: entry.version } }
}

/** A command that a peer is running is listed even if its run is overridden or its service is removed, so that it can be stopped. */
export function describeRuns(peer: PeerQueries): Pick<Status, 'migrationRuns'> {
  const { runs: ledger, removed } = peer
  if (ledger === undefined || ledger.isEmpty) return {}
  const inUse = ledger.open.filter(({ object }) => !removed.has(object))
  const open = shortenQueue(peer, inUse).map((run) => describeRun(peer, run))
  const annexes = [...new Set([peer.id, ...peer.view.all().map(({ record }) => record.peer)])].map((one) =>
    peer.annexOf(one)
  )
  const { broken } = ledger
  for (const [object, version] of annexes.flatMap(({ oldCodeVerdicts = {} }) => Object.entries(oldCodeVerdicts)))
    broken[object] = Math.max(version, broken[object] ?? 0)
  const live = annexes
    .flatMap(({ runs }) => runs?.live ?? [])
    .flatMap((one): RunStatus[] => {
      const run = ledger.get(one.run)
      if (run === undefined || open.some(({ id }) => id === run.id)) return []
      const { id, object, entry } = run
      return [{ id, object, version: entry.version, peer: run.peer, state: 'running', since: timeOf(one) }]
    })
  const custodians = Object.fromEntries(ledger.objects.map((object) => [object, ledger.listCustodians(object)]))
  return { migrationRuns: { open, ...(live.length > 0 && { overridden: live }), custodians, broken } }
}

/** Returns the peer of a run, unless it is out of reach. */
export function findReachableHost(
  { peers }: Pick<Known, 'peers'>,
  { peer }: Pick<RunStatus, 'peer'>
): PeerStatus | undefined {
  return peers.find((one) => one.peer === peer && !one.missed && !isGone(one))
}

/** Whether nobody can say if a run has ended. A host that is out of reach may have begun it, or may still be running it. */
export function isUnknown(status: Known, run: RunStatus): boolean {
  if (run.state !== 'pending' && run.state !== 'running') return run.state === 'unknown'
  return findReachableHost(status, run) === undefined
}

export const listOpenRuns = ({ migrationRuns }: Pick<Known, 'migrationRuns'>, object: string): RunStatus[] =>
  migrationRuns?.open.filter((run) => run.object === object) ?? []

/** Lists the commands that are running, as far as is known. What an unreachable host last said about an overridden run is ignored. */
export function listRunning(status: Known): RunStatus[] {
  const { open = [], overridden = [] } = status.migrationRuns ?? {}
  const confirmed = overridden.filter((run) => findReachableHost(status, run) !== undefined)
  return [...confirmed, ...open.filter(({ state }) => state === 'running')]
}

/** Says what happens if the operator stops the run of a version. */
export function describeStop(status: Known, object: string, version: number): string {
  const next = listOpenRuns(status, object).find((run) => run.version > version)
  const risk = 'may leave the database half migrated'
  if (next === undefined) return risk
  return `${risk}, and lets the run of version ${next.version} begin unless that version is paused`
}

/** PostgreSQL notices that a client has gone only when it sends the result, so a stop alone does not end an outage. */
export const END_STATEMENT =
  'in PostgreSQL, find the statement with "SELECT pid, xact_start, query FROM pg_stat_activity ORDER BY xact_start", and end it with "SELECT pg_terminate_backend(PID)"'

/** Returns the run of a release or an earlier run that it waits for, if the outcome of that run is unknown. */
export function findUnknownRun(status: Known, run: RunStatus): RunStatus | undefined {
  const awaited = listOpenRuns(status, run.object).filter(({ id }) => run.waitsFor?.includes(id))
  return [...awaited, run].find((one) => isUnknown(status, one))
}

/** Lists the unreachable hosts whose hand-over a run needs. An unknown run comes first, because its remedy settles both. */
export function listMissingHandOvers(status: Known, run: RunStatus): string[] {
  if (findUnknownRun(status, run) !== undefined) return []
  return run.awaitsHandOver?.filter((peer) => findReachableHost(status, { peer }) === undefined) ?? []
}

/** Whether no host will start a release until an operator acts. */
export function isRunHalted(status: Known, { migrateOnce: run }: LoggedUpgrade): boolean {
  if (run === undefined) return false
  if (['failed', 'stopped', 'skipped'].includes(run.state)) return true
  return findUnknownRun(status, run) !== undefined || listMissingHandOvers(status, run).length > 0
}

/** Lists the newest version of a service, the targets of its reachable hosts, and the releases whose runs those versions need. */
function listAwaitedVersions({ peers }: Known, open: readonly LoggedUpgrade[], object: string): number[] {
  const newest = open.findLast(({ classes }) => classes.some((one) => one.object === object))
  const targets = peers.filter((one) => !one.missed && !isGone(one)).map((one) => one.objects[object]?.target)
  const wanted = new Set([newest?.version, ...targets])
  return open
    .filter(({ version }) => wanted.has(version))
    .flatMap(({ version, awaitsRunOf = version }) => [version, awaitsRunOf])
}

/** Lists the runs that hosts are waiting for. A release that all hosts skip needs no run. */
export function listAwaitedRuns(status: Known): { upgrade: LoggedUpgrade; run: RunStatus }[] {
  if (status.migrationRuns === undefined) return []
  const open = listOpen(status)
  const byObject = new Map<string, number[]>()
  return open.flatMap((upgrade) => {
    const { migrateOnce: run, version } = upgrade
    if (run === undefined || run.state === 'succeeded') return []
    const awaited = byObject.getOrInsertComputed(run.object, () => listAwaitedVersions(status, open, run.object))
    return awaited.includes(version) ? [{ upgrade, run }] : []
  })
}

/** Returns the newest release after a version whose run may have changed the schema. A run that is overridden may have begun too. */
export function findMigrated({ log }: Pick<Known, 'log'>, object: string, after: number): RunStatus | undefined {
  const runs = log.flatMap(({ version, migrateOnce: run }) => (version > after && run?.object === object ? run : []))
  return runs.findLast(({ state }) => state !== 'pending' && state !== 'skipped') ?? runs[0]
}

/** Whether the object or one of its workers keeps crashing on a host, at a version that has begun to fail after a later run. */
export function isOldCodeCrashing(
  { migrationRuns }: Pick<Known, 'migrationRuns'>,
  { objects }: PeerStatus,
  object: string
): boolean {
  const record = objects[object]
  return record !== undefined && migrationRuns?.broken[object] === record.version && crashesOf(record) !== undefined
}
