/**
 * Runs the toy server on the simulated hosts, as `node/platform/servers/daemon` and `node/platform/servers/units` run a real server. It turns the core's
 * commands into starts, stops and hooks, and reports probes and exits. A server under a unit outlives its peer, starts with its
 * host, and is started by the peer only if the peer has stopped it.
 */
import { type EventOf, type HookCommand, type HostCommand, isHook } from '../../src/overlay/protocol/events.ts'
import type { Fleet } from '../fleet/fleet.ts'
import { EventKind } from '../kernel/event-queue.ts'
import type { Course, HookOutcome, HostClusters } from '../machine/cluster-interface.ts'
import { objectName } from '../names.ts'
import type { ServerVersion } from '../scenario.ts'
import { findExit, savingMs, startLimitMs } from '../toy/rules.ts'
import type { ToyCluster } from './toy-cluster.ts'

export const LINEAGE = 'Toy'
export const OBJECT = objectName(LINEAGE)
export const UNIT = 'toy.service'

/** The recipe's usual `start.within`, and its `stop.within`. */
const START_MS = 60_000
const STOP_MS = 30_000
/** The time limits of `ready`, `alive` and `leader`, and of the other hooks. */
const PROBE_LIMIT_MS = 10_000
const HOOK_LIMIT_MS = 60_000
/** A server that has been ready is overdue after it has been unready for this long. */
const LAPSE_MS = 10_000
const ALIVE_INTERVAL_MS = 10_000
const ALIVE_FAILURES = 3
/** The unit has `Restart=on-failure` with this delay. */
const UNIT_RESTART_MS = 2000

const HOOK_OF = {
  leader: 'leader',
  'hand-over': 'beforeStop',
  'after-abort': 'afterAbort',
  finish: 'finish',
  check: 'check',
  probe: 'ready'
} as const
const LEFT_STOPPED: Course = { reason: `${UNIT} is stopped, and the peer did not stop it`, again: true }

type Report = Pick<EventOf<'readiness'>, 'reason' | 'minReady' | 'readyMs' | 'hasNoProcess'>

/** The probes of one launch. */
interface Watch {
  readonly version: number
  ready: boolean
  overdue: boolean
  hasNoProcess?: boolean
  overdueAtMs: number
  readySinceMs: number
  /** The minimum ready times that have not been reported yet. */
  pendingMs: number[]
  hangsUntilMs?: number | undefined
  aliveAtMs: number
  /** A failing `alive` hook is ignored until this time, which is 0 once the hook has succeeded. */
  sparedUntilMs: number
  failures: number
  /** The rest of the last report, which is repeated when the verdict of `alive` changes. */
  last?: Report
}

interface Host {
  watch?: Watch | undefined
  /** When a process that has received its stop signal exits. */
  exitsAtMs: number
  /** When systemd starts the unit again. */
  restartsAtMs?: number | undefined
  isStoppedByPeer: boolean
  wasStoppedBefore: boolean
  /** The journal of this boot shows that the last run has ended without a stop job. */
  isOwnExit?: boolean
}

export class ToyRunner implements HostClusters {
  /** The members whose next stop the operator has forced, each with the time at which that order expires. */
  readonly forced = new Map<number, number>()
  readonly #fleet: Fleet
  readonly #cluster: ToyCluster
  readonly #isUnit: boolean
  readonly #hosts: readonly Host[]

  constructor(fleet: Fleet, cluster: ToyCluster, isUnit: boolean) {
    this.#fleet = fleet
    this.#cluster = cluster
    this.#isUnit = isUnit
    this.#hosts = cluster.members.map(() => ({ exitsAtMs: 0, isStoppedByPeer: true, wasStoppedBefore: false }))
  }

  recipeOf(version: number): ServerVersion | undefined {
    return this.#fleet.world.servers.get(version)
  }

  haveSameProgram(a: number, b: number): boolean {
    return this.#cluster.haveSameProgram(a, b)
  }

  onLaunched(node: number, object: string, version: number): void {
    if (object !== OBJECT) return
    const host = this.#hosts[node]!
    const member = this.#cluster.members[node]!
    const { now } = this.#fleet.kernel
    if (!this.#isUnit || host.isStoppedByPeer) {
      // A reboot may have started the previous version again.
      if (member.version !== version || member.process?.isStopping) this.#cluster.exit(node, 'installation')
      this.#start(node, version)
    } else if (member.version < version && this.#cluster.haveSameProgram(member.version, version))
      this.#cluster.keep(node, version)
    host.isStoppedByPeer = host.wasStoppedBefore = false
    const dueAtMs = now + startLimitMs(this.#cluster.quirks, START_MS)
    host.watch = {
      ...{ version, ready: false, overdue: false, overdueAtMs: dueAtMs, readySinceMs: 0, pendingMs: [] },
      ...{ aliveAtMs: now + ALIVE_INTERVAL_MS, sparedUntilMs: dueAtMs, failures: 0 }
    }
  }

  onKept(node: number, version: number): void {
    const host = this.#hosts[node]!
    const { now } = this.#fleet.kernel
    const { ready, overdueAtMs } = host.watch!
    this.#cluster.keep(node, version)
    host.watch = {
      ...{ ...host.watch!, version, ready: false, overdue: false, failures: 0, sparedUntilMs: now },
      ...{ overdueAtMs: Math.max(ready ? 0 : overdueAtMs, now + LAPSE_MS), hangsUntilMs: undefined }
    }
    this.#probeReady(node, host.watch, now)
    if (!host.watch.ready) this.#report(node, host.watch, { reason: '' })
  }

  onStopped(node: number, object: string | undefined): void {
    if ((object ?? OBJECT) !== OBJECT) return
    this.#hosts[node]!.watch = undefined
    if (object === undefined && !this.#isUnit) this.#cluster.exit(node, 'its peer has stopped')
  }

  beginCommand(node: number, command: HostCommand): Course | undefined {
    if (command.object !== OBJECT) return undefined
    const host = this.#hosts[node]!
    if (isHook(command)) return this.#beginHook(node, command)
    if (command.command === 'drain') return this.#stop(node, command.restarts ? 'restart' : 'upgrade')
    if (command.command === 'end') return this.#endService(node)
    if (command.command !== 'copy' && command.command !== 'warm' && command.command !== 'prove') return undefined
    if (this.isUnitStopped(node)) return LEFT_STOPPED
    if (command.command === 'prove' && command.inPlace !== undefined) {
      if (!host.wasStoppedBefore) return this.#stop(node, 'resumed upgrade')
      host.isStoppedByPeer = host.wasStoppedBefore = false
      return LEFT_STOPPED
    }
    const outcome = this.#cluster.run(node, 'check', command.version)
    if (outcome === 'succeeds') return command.command === 'prove' ? undefined : this.#assess(node, command.version)
    return { reason: `the "check" hook ${outcome}`, ...(outcome === 'hangs' && { durationMs: HOOK_LIMIT_MS }) }
  }

  /** A removed service stops on all members at once, unless it runs under its own unit. */
  #endService(node: number): Course | undefined {
    this.#hosts[node]!.watch = undefined
    if (this.#isUnit || this.#cluster.members[node]!.process === undefined) return undefined
    this.#cluster.signal(node, 'removal', true)
    this.#cluster.exit(node, 'as planned')
    return undefined
  }

  /** Whether the peer has stopped the unit, and has not started it again. */
  isLeftStopped(node: number): boolean {
    const { process, version } = this.#cluster.members[node]!
    return this.#isUnit && version > 0 && process === undefined && this.#hosts[node]!.isStoppedByPeer
  }

  /** Tries the new hooks, and finds out whether the version can keep the process. */
  #assess(node: number, version: number): Course | undefined {
    const cluster = this.#cluster
    const { watch } = this.#hosts[node]!
    const member = cluster.members[node]!
    if (!cluster.assessing.includes(node) || watch === undefined || member.process === undefined) return undefined
    const kept: Course = cluster.haveSameProgram(member.version, version) ? { keepsProcess: true } : {}
    if (this.recipeOf(version)!.downgrades === true)
      return cluster.isNewHook(node, 'ready', version) ? { ...kept, isReadyUnproven: true } : kept
    const hook = cluster.tryHooks(node, version)
    if (hook === undefined) return kept
    const reason = `the "${hook}" hook has failed its trial`
    if (this.#fleet.world.entries[version - 1]!.manifest.replaces !== undefined)
      return { ...kept, hookFailure: { reason, isAdvisory: true } }
    if (!watch.ready && !watch.overdue) return { durationMs: LAPSE_MS, reason, again: true }
    this.#fleet.machines[node]!.onFailed(version)
    return { ...kept, durationMs: LAPSE_MS, hookFailure: { reason } }
  }

  #beginHook(node: number, { command, version }: HookCommand): Course | undefined {
    if (command === 'reload' || this.#cluster.predict(node, HOOK_OF[command], version).outcome !== 'hangs')
      return undefined
    this.#cluster.run(node, HOOK_OF[command], version)
    const durationMs = command === 'probe' || command === 'leader' ? PROBE_LIMIT_MS : HOOK_LIMIT_MS
    return { durationMs, reason: `the "${HOOK_OF[command]}" hook did not exit in time` }
  }

  endHook(node: number, { command, version }: HookCommand): HookOutcome {
    if (command !== 'check' && this.#hosts[node]!.watch === undefined)
      return { reason: 'the server is not running', declined: false }
    if (command === 'reload') return { reason: '', declined: false }
    const outcome = this.#cluster.run(node, HOOK_OF[command], version)
    const reason = outcome === 'succeeds' ? '' : `the "${HOOK_OF[command]}" hook ${outcome}`
    return { reason, declined: outcome === 'declines' && command !== 'check' }
  }

  /** Whether the unit is at rest because somebody other than the peer has stopped it. */
  isUnitStopped(node: number): boolean {
    return this.isUnitAtRest(node) && this.#hosts[node]!.isOwnExit !== true
  }

  isUnitAtRest(node: number): boolean {
    const { isStoppedByPeer, restartsAtMs } = this.#hosts[node]!
    return this.#isUnit && !isStoppedByPeer && restartsAtMs === undefined && !this.#cluster.members[node]!.process
  }

  /** Whether the `alive` hook keeps failing although the `ready` hook succeeds. */
  doHooksDisagree(node: number): boolean {
    const { watch } = this.#hosts[node]!
    return watch?.ready === true && watch.failures >= ALIVE_FAILURES
  }

  startUnit(node: number): void {
    const { version } = this.#cluster.members[node]!
    if (this.#isUnit && version > 0) this.#start(node, version)
  }

  /** Ends the process without the peer's doing. systemd restarts the unit neither after a `clean` stop nor after an exit with `zero`. */
  end(node: number, how: 'clean' | 'zero' | 'crash' | 'kill', cause: string): void {
    const host = this.#hosts[node]!
    const { process } = this.#cluster.members[node]!
    if (how === 'clean') host.restartsAtMs = undefined
    if (process === undefined) return
    host.isOwnExit = how === 'zero'
    if (this.#isUnit && how !== 'clean' && how !== 'zero' && !process.isStopping)
      host.restartsAtMs = this.#fleet.kernel.now + (this.#cluster.quirks.restartMs ?? UNIT_RESTART_MS)
    this.#cluster.exit(node, cause)
    if (host.watch === undefined) return
    this.#report(node, { ...host.watch, ready: false, overdue: false, failures: 0 }, { reason: '' })
    this.#fleet.machines[node]!.host.kill(OBJECT, how !== (this.#isUnit ? 'clean' : 'kill'))
  }

  tick(): void {
    const { now } = this.#fleet.kernel
    this.#cluster.update()
    for (const { node, process } of this.#cluster.members) {
      const host = this.#hosts[node]!
      const exit = process && findExit(this.#cluster.quirks, process)
      if (exit !== undefined && now >= exit.atMs)
        this.end(node, exit.code === 0 ? 'zero' : 'crash', `code ${exit.code}`)
      if (host.restartsAtMs !== undefined && now >= host.restartsAtMs) this.startUnit(node)
      if (host.watch !== undefined) this.#probeAlive(node, host.watch, now)
      if (host.watch !== undefined) this.#probeReady(node, host.watch, now)
    }
  }

  #start(node: number, version: number): void {
    this.#hosts[node]!.restartsAtMs = undefined
    if (this.#cluster.members[node]!.process === undefined) this.#cluster.start(node, version)
  }

  #stop(node: number, purpose: string): Course | undefined {
    const host = this.#hosts[node]!
    const member = this.#cluster.members[node]!
    const { kernel } = this.#fleet
    const { process } = member
    host.wasStoppedBefore = this.isUnitStopped(node)
    host.isStoppedByPeer = true
    host.restartsAtMs = undefined
    const isForced = kernel.now < (this.forced.get(node) ?? 0)
    this.forced.delete(node)
    if (process === undefined) return undefined
    const neededMs = savingMs(process.defect)
    if (process.isStopping !== true) {
      this.#cluster.signal(node, purpose, isForced)
      host.exitsAtMs = kernel.now + Math.min(neededMs, STOP_MS)
      kernel.at(host.exitsAtMs, EventKind.cluster, 0, 0, () => {
        if (member.process === process) this.#cluster.exit(node, 'as planned')
      })
    }
    const durationMs = host.exitsAtMs - kernel.now + 10
    if (neededMs <= STOP_MS) return { durationMs }
    // The peer may record the kill as a failure of the version that it stopped for.
    const machine = this.#fleet.machines[node]!
    machine.onFailed(machine.objects[OBJECT]!.target)
    return { durationMs, killed: 'the server did not stop in time, and was killed' }
  }

  #probeAlive(node: number, watch: Watch, now: number): void {
    if (now < watch.aliveAtMs || this.#cluster.members[node]!.process === undefined) return
    watch.aliveAtMs = now + ALIVE_INTERVAL_MS
    const hadFailed = watch.failures >= ALIVE_FAILURES
    if (this.#cluster.run(node, 'alive', watch.version) === 'succeeds') watch.failures = watch.sparedUntilMs = 0
    else if (now >= watch.sparedUntilMs) watch.failures += 1
    if (hadFailed !== watch.failures >= ALIVE_FAILURES) this.#report(node, watch, watch.last ?? { reason: '' })
  }

  #probeReady(node: number, watch: Watch, now: number): void {
    const minReady = this.recipeOf(watch.version)?.minReady
    if (minReady === undefined) return
    const hasNoProcess = this.#isUnit && this.#cluster.members[node]!.process === undefined
    const outcome = hasNoProcess || watch.hasNoProcess ? 'fails' : this.#cluster.run(node, 'ready', watch.version)
    watch.hangsUntilMs = outcome === 'hangs' ? (watch.hangsUntilMs ?? now + PROBE_LIMIT_MS) : undefined
    if (now < (watch.hangsUntilMs ?? 0)) return
    const ready = outcome === 'succeeds'
    if (watch.ready) watch.overdueAtMs = now + LAPSE_MS
    else [watch.readySinceMs, watch.pendingMs] = [now, [minReady.firstMs, minReady.othersMs]]
    const overdue = !ready && (now >= watch.overdueAtMs || this.isUnitAtRest(node))
    const reason = ready ? '' : `the "ready" hook ${outcome}`
    const hasChanged = ready !== watch.ready || overdue !== watch.overdue || reason !== watch.last?.reason
    if (hasChanged || hasNoProcess !== (watch.hasNoProcess ?? false))
      this.#report(node, Object.assign(watch, { ready, overdue, hasNoProcess }), { reason, minReady, hasNoProcess })
    const readyMs = now - watch.readySinceMs
    if (!ready || watch.pendingMs.every((ms) => ms > readyMs)) return
    watch.pendingMs = watch.pendingMs.filter((ms) => ms > readyMs)
    this.#report(node, watch, { reason, minReady, readyMs })
  }

  #report(node: number, watch: Watch, report: Report): void {
    const { version, ready, overdue, failures, sparedUntilMs } = watch
    const hangs = failures >= ALIVE_FAILURES && (sparedUntilMs === 0 || overdue)
    const { process } = this.#cluster.members[node]!
    const rest = {
      ...report,
      startMs: startLimitMs(this.#cluster.quirks, START_MS),
      ...(this.#isUnit && process !== undefined && { run: `${process.startedAtMs}` }),
      ...(hangs && { hang: 'its "alive" hook fails' })
    }
    watch.last = report
    if (this.recipeOf(version) !== undefined)
      this.#fleet.machines[node]!.onEvent({ type: 'readiness', object: OBJECT, version, ready, overdue, ...rest })
  }
}
