/** The daemon's side of a hosted process that runs `server-main.ts`. Its responses are validated, like those of all hosted code. */
import { z } from 'zod'
import type { Needs } from '../../src/upgrade/permissions.ts'
import { HOOKS, type HookName } from '../../src/upgrade/server-recipe.ts'
import type { HostedProcess } from '../host/hosted-process.ts'
import type { ServerHost } from '../host/server-host.ts'
import { within } from '../host-protocol/deadlines.ts'
import { MAX_ERROR_LENGTH } from '../host-protocol/ipc.ts'
import type { Log } from '../host-protocol/log-throttle.ts'
import type { HookResult } from '../runtime/server/hook.ts'
import type { StagedFiles } from '../runtime/server/server-files.ts'
import type { ServerFacts, ServerPlan } from '../runtime/server/server-runtime.ts'

/** One version of a server on this peer, with the directory of its data. */
export interface ServerVersion extends ServerPlan {
  host: ServerHost
  object: string
  className: string
  needs: Needs | undefined
  log: Log
}

/** The timeouts of hooks for which the recipe sets no limit, in milliseconds. */
const PROBE_MS = 10_000
const HAND_OVER_MS = 60_000
const FINISH_MS = 24 * 3_600_000
/** Extra time for the hosted process to respond, on top of the timeout of the command that it runs, in milliseconds. */
const MARGIN_MS = 10_000

const factsSchema = z.strictObject({
  hooks: z.array(z.enum(HOOKS)),
  startMs: z.int().min(0),
  stopMs: z.int().min(0),
  minReady: z.strictObject({ firstMs: z.int().min(0), othersMs: z.int().min(0) }).nullable()
})
const stagedSchema = z.strictObject({
  unpacked: z.string().nullable(),
  kept: z.array(z.string()),
  removed: z.array(z.string())
})
const killedSchema = z.string().max(1000).nullable()
const resultSchema = z.strictObject({ code: z.int().nullable(), hasRun: z.boolean(), text: z.string().max(1000) })

export class ServerChannel {
  readonly hosted: HostedProcess
  readonly facts: ServerFacts

  private constructor(hosted: HostedProcess, facts: ServerFacts) {
    this.hosted = hosted
    this.facts = facts
  }

  /**
   * Starts the hosted process.
   * @param access `server` can write to the data. `hooks` can only read it, and `check` additionally has no network.
   * @param exited called if the server exits without being asked to
   */
  static async open(
    { host, object, className, needs, log, peer, group, version, module, attemptDirectory }: ServerVersion,
    access: 'server' | 'hooks' | 'check',
    exited: (reason: string, isKilled: boolean) => void = () => undefined
  ): Promise<ServerChannel> {
    if (host.startServer === undefined) throw new Error('this host cannot run servers')
    const plan: ServerPlan = { peer, group, version, module, attemptDirectory }
    const { network: _, ...files } = needs ?? {}
    const [hosted, facts] = await host.startServer({
      object,
      title: `${access === 'server' ? '' : `${access} of `}${className}@${plan.version}`,
      plan,
      isWriting: access === 'server',
      needs: access === 'check' ? files : needs,
      log,
      handlers: { exited: ([reason, isKilled]) => exited(String(reason).slice(0, MAX_ERROR_LENGTH), isKilled === true) }
    })
    return new ServerChannel(hosted, factsSchema.parse(facts))
  }

  async stage(): Promise<StagedFiles> {
    return stagedSchema.parse(await this.hosted.conversation.request('stage'))
  }

  async install(): Promise<void> {
    await this.hosted.conversation.request('install')
  }

  /**
   * Stops the server within the timeout from its recipe.
   * @returns what had to be killed and why, or undefined if nothing was killed
   * @throws Error if the hosted process has exited or does not respond
   */
  async stop(): Promise<string | undefined> {
    const late = () => new Error('its hosted process is not responding')
    const killed = await within(this.hosted.conversation.request('stop'), this.facts.stopMs + MARGIN_MS, late)
    return killedSchema.parse(killed) ?? undefined
  }

  async run(name: HookName): Promise<HookResult> {
    const limits: Partial<Record<HookName, number>> = {
      check: this.facts.startMs,
      beforeStop: HAND_OVER_MS,
      finish: FINISH_MS
    }
    const timeoutMs = limits[name] ?? PROBE_MS
    const late = () => new Error(`the process that runs the "${name}" hook is not responding`)
    const request = this.hosted.conversation.request('run', name, timeoutMs)
    return resultSchema.parse(await within(request, timeoutMs + MARGIN_MS, late))
  }
}

/**
 * Starts a process that runs pre-commit hooks in a read-only view of the data.
 * @param staged undefined if the files have not been unpacked yet
 */
export async function openInspection(
  version: ServerVersion,
  access: 'hooks' | 'check',
  staged: StagedFiles | undefined
): Promise<ServerChannel> {
  const channel = await ServerChannel.open(version, access)
  try {
    await channel.hosted.conversation.request('inspect', staged ?? null)
    return channel
  } catch (error) {
    await channel.hosted.kill('its read-only view of the data could not be created')
    throw error
  }
}
