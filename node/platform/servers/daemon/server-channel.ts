/** The daemon's side of a hosted process that runs `server-main.ts`. Its responses are validated, like those of all hosted code. */

import { z } from 'zod'
import type { Needs } from '../../../../src/upgrade/permissions.ts'
import { HOOKS, type HookName, type ServerProgram, serverProgramSchema } from '../../../../src/upgrade/server-recipe.ts'
import { EXIT_CAUSES, hasRun } from '../../../base/os/exit.ts'
import { familyOf, readProcessFile } from '../../../base/os/processes.ts'
import { within } from '../../../peer/process-protocol/deadlines.ts'
import { MAX_ERROR_LENGTH } from '../../../peer/process-protocol/ipc.ts'
import type { Log } from '../../../peer/process-protocol/log-throttle.ts'
import type { HostedProcess } from '../../../peer/processes/hosted-process.ts'
import type { ServerHost } from '../../../peer/processes/server-host.ts'
import type { HookExit, HookFacts, HookResult } from '../sandbox/hook.ts'
import type { ServerFacts } from '../sandbox/server-facts.ts'
import type { StagedFiles } from '../sandbox/server-files.ts'
import type { NextStart, ServerPlan, StartVariables } from '../sandbox/server-runtime.ts'
import { findHostChange, type StartedServer } from './host-changes.ts'
import type { OnExited, ServerRunner } from './server-runner.ts'
import { readContents, type ServerContents } from './version-change.ts'

/** One version of a server on this peer, with the directory of its data. */
export interface ServerVersion extends ServerPlan {
  host: ServerHost
  object: string
  className: string
  needs: Needs | undefined
  log: Log
  /** For hooks that talk to a running server, the version of that server. The hooks share its temporary directories. */
  runningVersion?: number
  /** Whether the version replaces another one, as a rollback or a correction does. */
  isReplacing?: boolean | undefined
  /** Set if the server's own systemd unit runs this version. No hosted process is involved then. */
  openUnit?(exited?: OnExited): Promise<ServerRunner>
}

/** Extra time for the hosted process to respond, on top of the timeout of the command that it runs, in milliseconds. */
const MARGIN_MS = 10_000

/** A hook's failure may name a program of 4,000 characters, and its interpreters. */
const MAX_TEXT_LENGTH = 10_000

const factsSchema = z.strictObject({
  hooks: z.array(z.enum(HOOKS)),
  startMs: z.int().min(0),
  stopMs: z.int().min(0),
  drainMs: z.int().min(0).optional(),
  halfClose: z.boolean(),
  hookMs: z.record(z.enum(HOOKS), z.int().min(0)),
  minReady: z.strictObject({ firstMs: z.int().min(0), othersMs: z.int().min(0) }).nullable()
})
const stagedSchema = z.strictObject({
  unpacked: z.string().nullable(),
  kept: z.array(z.string()),
  removed: z.array(z.string())
})
const killedSchema = z.string().max(1000).nullable()
const resultSchema = z.strictObject({
  code: z.int().nullable(),
  cause: z.enum(EXIT_CAUSES),
  text: z.string().max(MAX_TEXT_LENGTH)
})
const variablesSchema = z.strictObject({ file: z.string(), values: z.record(z.string(), z.string()) }).nullable()

export class ServerChannel implements ServerRunner {
  readonly hosted: HostedProcess
  facts: ServerFacts
  #version: ServerVersion
  #start: Pick<StartedServer, 'at' | 'values'> | undefined
  #contents: (ServerContents & { recipe: ServerProgram }) | undefined

  private constructor(hosted: HostedProcess, facts: ServerFacts, version: ServerVersion) {
    this.#version = version
    this.hosted = hosted
    this.facts = facts
  }

  /**
   * Starts the hosted process.
   * @param access `server` can write to the data. `hooks` can only read it, and `check` additionally has no network.
   * @param exited called if the server exits without being asked to
   */
  static async open(
    described: ServerVersion,
    access: 'server' | 'hooks' | 'check',
    exited: OnExited = () => undefined
  ): Promise<ServerChannel> {
    const { host, object, className, needs, log, runningVersion } = described
    const { peer, group, version, module, attemptDirectory, isRollback } = described
    if (host.startServer === undefined) throw new Error('this host cannot run servers')
    const plan: ServerPlan = { peer, group, version, module, attemptDirectory, isRollback }
    const { network: _, ...files } = needs ?? {}
    const [hosted, facts]: [HostedProcess, unknown] = await host.startServer({
      object,
      title: `${access === 'server' ? '' : `${access} of `}${className}@${plan.version}`,
      plan,
      runningVersion,
      isWriting: access === 'server',
      needs: access === 'check' ? files : needs,
      log,
      handlers: {
        exited: ([reason, isKilled]) =>
          exited(hosted.mask(String(reason).slice(0, MAX_ERROR_LENGTH)), isKilled === true)
      }
    })
    return new ServerChannel(hosted, factsSchema.parse(facts), described)
  }

  async stage(): Promise<StagedFiles> {
    return stagedSchema.parse(await this.hosted.conversation.request('stage'))
  }

  /** @throws Error if the start would certainly fail */
  async verify(start: NextStart): Promise<void> {
    await this.hosted.conversation.request('verify', start)
  }

  /** Plans the installation again, because the old version may have changed its files since they were staged, even during shutdown. */
  async prepareCommit(): Promise<undefined> {
    await this.stage()
  }

  /** Starts the server. Returns undefined if the server has no environment file. */
  async launch(): Promise<StartVariables | undefined> {
    const { conversation, mark = null } = this.hosted
    // The recipe is needed for the next upgrade, by when this process may hang.
    await this.readContents()
    const at = Date.now()
    const variables = variablesSchema.parse(await conversation.request('launch', mark)) ?? undefined
    this.#start = { at, values: variables?.values ?? {} }
    return variables
  }

  async readContents(): Promise<ServerContents & { recipe: ServerProgram }> {
    if (this.#contents !== undefined) return this.#contents
    const { packed, ...fields } = JSON.parse(z.string().parse(await this.#ask('recipe')))
    // A later release may add fields that this one can ignore.
    const recipe = z.object(serverProgramSchema.shape).parse(fields)
    this.#contents = { ...(await readContents(this.#version.module, recipe, packed)), recipe }
    return this.#contents
  }

  async findsServer(): Promise<boolean> {
    return this.#start !== undefined && (await this.#ask('pid')) !== null
  }

  async findRestartReasons(): Promise<string[]> {
    const { needs, attemptDirectory } = this.#version
    const { recipe } = await this.readContents()
    if (process.platform !== 'linux') throw new Error('only Linux shows which files a process uses')
    const pid = (await this.findsServer()) ? await this.findPid() : undefined
    if (pid === undefined) return ['the server is not running']
    const started = { ...this.#start!, recipe, pids: familyOf(pid), needed: needs?.files ?? [] }
    const change = await findHostChange(started, attemptDirectory)
    return change === undefined ? [] : [change]
  }

  /** The sandbox of the running server cannot read the new bundle, so the process of the new version installs the files. */
  async switchTo(next: ServerChannel): Promise<void> {
    const contents = await next.readContents()
    // With packages, the files are known to be the same, and linking the packages again would briefly remove them.
    if (contents.hasPackages !== true) await next.install()
    await this.#ask('switch', next.#version.version, contents.recipe)
    this.#contents = contents
    this.#version = next.#version
    this.facts = next.facts
  }

  #ask(...request: Parameters<HostedProcess['conversation']['request']>): Promise<unknown> {
    const late = () => new Error('its hosted process is not responding')
    return within(this.hosted.conversation.request(...request), MARGIN_MS, late)
  }

  /** Returns the id under which the host knows the server's main process, or undefined if that process is gone. */
  async findPid(): Promise<number | undefined> {
    const inner = z
      .int()
      .nullable()
      .parse(await this.hosted.conversation.request('pid'))
    if (inner === null || process.platform !== 'linux') return inner ?? undefined
    // The line lists the ids of a process from the outermost namespace to the innermost.
    const innerOf = (pid: number): number =>
      Number(/^NSpid:.*\t(\d+)$/m.exec(readProcessFile(pid, 'status'))?.[1] ?? pid)
    return (await this.hosted.pids()).find((pid) => innerOf(pid) === inner)
  }

  async reload(): Promise<void> {
    await this.#ask('reload')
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

  /** @param running the variables of the running server, for a hook of the next version that talks to that server */
  async run(name: HookName, running?: StartVariables, facts: HookFacts = {}): Promise<HookExit & HookResult> {
    const late = () => new Error(`the process that runs the "${name}" hook is not responding`)
    const request = this.hosted.conversation.request('run', name, running ?? null, facts)
    const exit = resultSchema.parse(await within(request, this.facts.hookMs[name] + MARGIN_MS, late))
    return { ...exit, text: this.hosted.mask(exit.text), hasRun: hasRun(exit.cause) }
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
): Promise<ServerRunner> {
  if (version.openUnit !== undefined) return await version.openUnit()
  const channel = await ServerChannel.open(version, access)
  try {
    await channel.hosted.conversation.request('inspect', staged ?? null)
    return channel
  } catch (error) {
    await channel.hosted.kill('its read-only view of the data could not be created')
    throw error
  }
}
