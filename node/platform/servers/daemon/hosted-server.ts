/**
 * Runs one object as a server, a program that clients connect to directly (SPEC X). It manages the server's processes, upgrade
 * attempts and hooks, and the ports that the peer holds for it across versions. Peers without servers do not load this module.
 */
import type { DoneMember, HookCommand } from '../../../../src/overlay/protocol/events.ts'
import type { HookName } from '../../../../src/upgrade/server-recipe.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import type { Running } from '../../../peer/daemon/calls/object-service.ts'
import type { Server, ServerInit } from '../../../peer/daemon/objects/server-extension.ts'
import type { Attempt, UpgradeAttempt } from '../../../peer/daemon/objects/upgrade-attempt.ts'
import { currentLink } from '../../../peer/processes/chain-plan.ts'
import type { HookFacts } from '../sandbox/hook.ts'
import type { StagedFiles } from '../sandbox/server-files.ts'
import { ManagedUnit } from '../units/managed-unit.ts'
import { UnitRunner } from '../units/unit-runner.ts'
import { readUnitVersion } from '../units/unit-version.ts'
import { HeldPorts, type HeldPortsInit } from './held-ports.ts'
import { ServerAttempt } from './server-attempt.ts'
import { openInspection, type ServerVersion } from './server-channel.ts'
import { ServerProcess } from './server-process.ts'
import { type HookOutcome, runWithLimit, type ServerRunner } from './server-runner.ts'
import { checkSettings, variablesOf } from './start-checks.ts'

export interface HostedServerInit extends Omit<ServerInit, 'counted'> {
  ports: HeldPortsInit
  /** Whether a member of the server's cluster is upgrading. */
  isRollingOut(): boolean
}

/** The hook for each command, and the exit code with which the hook declines. 75 is EX_TEMPFAIL from sysexits.h. */
const HOOK_OF: Readonly<Record<Exclude<HookCommand['command'], 'check' | 'reload'>, [name: HookName, no: number]>> = {
  leader: ['leader', 1],
  'hand-over': ['beforeStop', 75],
  'after-abort': ['afterAbort', 75],
  finish: ['finish', 75],
  probe: ['ready', 1]
}

const formatDone = (done: readonly DoneMember[] = []): HookFacts => ({
  UPSTART_DONE: done.map(({ name }) => name).join(' '),
  UPSTART_DONE_ADDRESSES: done.flatMap(({ hosts }) => hosts).join(' ')
})

export class HostedServer implements Server {
  readonly ports: HeldPorts
  /** Undefined unless the server's own systemd unit runs it. */
  unit: ManagedUnit | undefined
  readonly #init: HostedServerInit

  constructor(init: HostedServerInit) {
    this.#init = init
    this.ports = new HeldPorts(init.ports)
  }

  /** @param isCommitted false while the version may still be discarded */
  async warm(version: number, attemptDirectory: string, isCommitted: boolean): Promise<ServerProcess> {
    const { object, isRollingOut, log, post } = this.#init
    return await ServerProcess.warm({
      ...(await this.#describe(version, attemptDirectory)),
      server: this.#constraint(version),
      isCommitted,
      ports: this.ports,
      isRollingOut,
      onReadiness: (readiness, pid) => {
        if (readiness.ready && readiness.readyMs === undefined) log('the server is ready', { version })
        post({ type: 'readiness', object, version, ...readiness, ...(pid === undefined ? {} : { pid }) })
      }
    })
  }

  /**
   * @param state the attempt that migrates the data. If the data stays in place, this is the number of the attempt that owns
   * the data's directory.
   */
  beginAttempt(number: number, version: number, state: UpgradeAttempt | number): ServerAttempt {
    const { directoryOf, schema, object, log } = this.#init
    const { ports = [], leader, beforeStop } = this.#constraint(version)
    return new ServerAttempt({
      number,
      version,
      log,
      state:
        typeof state === 'number'
          ? { inPlace: state, warm: () => this.warm(version, directoryOf(state), false) }
          : { migration: state },
      checkPorts: ({ process }) =>
        this.ports.check(ports, this.unit === undefined ? async () => (await process.pids?.()) ?? [] : undefined),
      hasStopHooks: leader === true || beforeStop === true,
      openHooks: (one, old, staged) => this.#openHooks(one, old, staged),
      signed: (one) => {
        const { upgrade, entry } = schema(one).at(object, one)!
        return { upgrade, replaces: entry.manifest.replaces }
      }
    })
  }

  /** Runs the hook for a command, and returns the fields of the command's `done` event. */
  async runHook(
    hook: HookCommand,
    running: Running | undefined,
    next: Attempt | undefined
  ): Promise<{ ok: boolean; declined: boolean; reason: string; drainMs?: number }> {
    const { command, attempt, version } = hook
    if (command === 'check') {
      const { code, text } = await checkSettings(await this.#describe(version, this.#init.directoryOf(attempt)))
      return { ok: code === 0, declined: false, reason: code === 0 ? '' : text }
    }
    if (running === undefined) throw new Error('the server is not running')
    const own = running.version === version && running.process instanceof ServerProcess ? running.process : undefined
    if (command === 'reload') {
      if (own === undefined) throw new Error('the server is not running')
      await own.reload()
      return { ok: true, declined: false, reason: '' }
    }
    const [name, no] = HOOK_OF[command]
    const facts = hook.command === 'hand-over' ? formatDone(hook.done) : {}
    const run = () => {
      if (command === 'after-abort') return this.#runAfterAbort(version, running)
      if (own !== undefined) return own.runHook(name, facts)
      if (next instanceof ServerAttempt && next.number === attempt) return next.runHook(running, name, facts)
      throw new Error('the attempt was abandoned')
    }
    const { code, text, drainMs } = await run()
    return {
      ok: code === 0,
      declined: code === no,
      reason: code === 0 ? '' : text,
      ...(drainMs === undefined ? {} : { drainMs })
    }
  }

  /** The attempt is over and its files are gone, so the hook gets a process of its own, which unpacks the files again. */
  async #runAfterAbort(version: number, old: Running): Promise<HookOutcome> {
    const channel = await this.#openHooks(version, old, undefined)
    try {
      return await runWithLimit(channel, 'afterAbort', variablesOf(old.process))
    } finally {
      await channel.hosted.kill('its hook has finished')
    }
  }

  /** Starts a process for the hooks that a new version runs against the old server. */
  async #openHooks(version: number, old: Running, staged: StagedFiles | undefined): Promise<ServerRunner> {
    const directory = this.#init.directoryOf(old.attempt)
    const runningVersion = old.process instanceof ServerProcess ? old.process.launchedVersion : old.version
    const described = { ...(await this.#describe(version, directory)), runningVersion }
    return await openInspection(described, 'hooks', staged)
  }

  #constraint(version: number) {
    return decodeVersion(this.#init.schema(version).at(this.#init.object, version)!.upgrade).server!
  }

  async #describe(version: number, attemptDirectory: string): Promise<ServerVersion> {
    const { object, host, peer, group, schema, bundlePath, log } = this.#init
    const { module, className } = await currentLink(schema(version), object, version, bundlePath)
    const { upgrade, entry } = schema(version).at(object, version)!
    const plan = {
      peer,
      group,
      version,
      module: module!,
      attemptDirectory,
      isRollback: decodeVersion(upgrade).downgradeTo !== undefined
    }
    const isReplacing = entry.manifest.replaces !== undefined
    const described = { ...plan, isReplacing, host, object, className, needs: upgrade.needs, log }
    const signed = decodeVersion(upgrade).unit
    if (signed === undefined) return described
    const { name } = signed
    if (this.unit?.name !== name) {
      this.unit?.close()
      this.unit = new ManagedUnit({ name, log: host.openLog?.(object, name, log) ?? log })
    }
    const { unit } = this
    return {
      ...described,
      openUnit: async (exited) => new UnitRunner(unit, await readUnitVersion(described, signed), exited)
    }
  }
}
