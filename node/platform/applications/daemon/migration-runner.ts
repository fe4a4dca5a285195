/**
 * Performs the core's `migrate-once` effects (SPEC L40). The command runs in a temporary installation of the release, so it is
 * independent of the object, which keeps serving and may even take another version meanwhile.
 */
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { errorMessage } from '../../../../src/error-codes.ts'
import type { Effect, EventOf } from '../../../../src/overlay/protocol/events.ts'
import { withDefaults } from '../../../../src/upgrade/application/application-description.ts'
import { makeDirectories } from '../../../base/files/directories.ts'
import { removeTree } from '../../../base/files/removed-trees.ts'
import { readDescription } from '../../../peer/bundles/description-file.ts'
import { isDamage } from '../../../peer/daemon/bundle-effects.ts'
import type { Resources } from '../../../peer/daemon/resources.ts'
import type { RunningCore } from '../../../peer/daemon/running-core.ts'
import type { CommandExit, HostedCommand } from '../../../peer/process-protocol/command.ts'
import { commandVersion } from '../../../peer/processes/chain-plan.ts'
import { parkIn, SpareCode } from '../spare-code.ts'

type Requested = Extract<Effect, { type: 'migrate-once' }>
type Ending = Pick<EventOf<'migrated'>, 'outcome' | 'reason'> & Pick<CommandExit, 'lacksCode'>
type RunnerInit = Pick<Resources, 'options' | 'host' | 'release'> & Pick<RunningCore, 'core' | 'loop' | 'logs' | 'post'>

/** Each repair waits up to 30 seconds for other peers. */
const MAX_REPAIRS = 20

const STOPPED: Ending = { outcome: 'stopped', reason: 'an operator has stopped it' }
const SHUT_DOWN: Ending = { outcome: 'interrupted', reason: 'its peer was stopped' }

/** A command that was killed may have left a statement running in the database, so only an exit code is an outcome. */
function judgeExit({ code, reason, isInterrupted, lacksCode }: CommandExit): Ending {
  if (code === 0) return { outcome: 'succeeded', reason: '' }
  return { outcome: code === null || isInterrupted ? 'interrupted' : 'failed', reason, lacksCode }
}

export class MigrationRunner {
  readonly #init: RunnerInit
  readonly #directory: string
  /** The reason of an abort is the ending of the run. */
  readonly #runs = new Map<string, { ending: AbortController; done: Promise<void> }>()
  readonly #tidied: Promise<void>
  #isClosed = false

  constructor(init: RunnerInit) {
    this.#init = init
    this.#directory = join(init.options.data, 'host', 'migrate-once')
    this.#tidied = existsSync(this.#directory) ? this.#remove(this.#directory) : Promise.resolve()
  }

  perform(effect: Requested): void {
    if (effect.step === 'stop') return this.#runs.get(effect.run)?.ending.abort(STOPPED)
    const ending = new AbortController()
    if (this.#isClosed) ending.abort(SHUT_DOWN)
    this.#runs.set(effect.run, { ending, done: this.#run(effect, ending.signal) })
  }

  /** Gives the commands some time to finish, because the outcome of one that is killed is unknown. Returns undefined if none runs. */
  close(boundMs: number): Promise<unknown> | undefined {
    this.#isClosed = true
    const runs = [...this.#runs.values()]
    if (runs.length === 0) return undefined
    const timer = setTimeout(() => {
      for (const { ending } of runs) ending.abort(SHUT_DOWN)
    }, boundMs)
    return Promise.all(runs.map(({ done }) => done)).finally(() => clearTimeout(timer))
  }

  async #run(effect: Requested, signal: AbortSignal): Promise<void> {
    const { logs, post } = this.#init
    const { run, object } = effect
    const directory = join(this.#directory, run)
    await this.#tidied
    logs.objects.info({ object, run }, 'running "migrateOnce"')
    const { lacksCode: _, ...ending } = await this.#tryWithRepairs(effect, directory, signal)
    logs.objects[ending.outcome === 'succeeded' ? 'info' : 'warn'](
      { object, run, ...ending },
      '"migrateOnce" has ended'
    )
    // The outcome must not wait for the directory, and the upgrade that follows the outcome waits only for a return that has begun.
    const reclaimed = this.#reclaimCode(object, directory)
    post({ type: 'migrated', run, ...ending })
    await reclaimed
    await this.#remove(directory)
    this.#runs.delete(run)
  }

  /** A command that lacks its code has not started, so another try does not repeat it. */
  async #tryWithRepairs(effect: Requested, directory: string, signal: AbortSignal): Promise<Ending> {
    const { core, loop } = this.#init
    const aborted = once(signal, 'abort')
    for (let repairs = 0; ; repairs++) {
      const ending = await this.#try(effect, directory, signal)
      if (ending.lacksCode !== true || repairs === MAX_REPAIRS) return ending
      // This also waits for a download that began before the run.
      await Promise.race([loop.bundles.repair(core.log.schemaOf(effect.entry).versions(effect.object), 0), aborted])
    }
  }

  async #try(effect: Requested, directory: string, signal: AbortSignal): Promise<Ending> {
    const onFailure = (error: unknown): Ending => {
      if (signal.aborted) return signal.reason
      return { outcome: 'failed', reason: `it could not start: ${errorMessage(error)}`, lacksCode: isDamage(error) }
    }
    return await this.#start(effect, directory, signal).then(
      ({ command, stopMs }) => watch(command, stopMs, signal),
      onFailure
    )
  }

  async #start({ object, entry: hash }: Requested, attemptDirectory: string, signal: AbortSignal) {
    const { core, loop, host, options, release, logs } = this.#init
    const replaced = release.replaced()
    if (replaced !== undefined) throw new Error(`${replaced}; restart the peer`)
    if (host.startCommand === undefined) throw new Error('this peer starts no processes')
    const schema = core.log.schemaOf(hash)
    const { version } = core.log.get(hash)!
    const code = await commandVersion(schema, object, version, (sha256) => loop.bundles.codeOf(sha256))
    const { migrateOnce: words, stopMs } = withDefaults(readDescription(code.module) ?? { requires: [] })
    if (words === undefined) throw new Error(`the bundle of version ${version} has no such command`)
    makeDirectories(attemptDirectory)
    await this.#spareOf(object).lend(attemptDirectory)
    signal.throwIfAborted()
    const title = `migrateOnce ${schema.at(object, version)!.className}@${version}`
    const identity = { role: 'once', title, peer: core.id, group: options.group } as const
    const plan = { ...code, ...identity, attemptDirectory, words, installs: true }
    // The fields are nested, so that hosted code cannot forge the daemon's log lines.
    const command = await host.startCommand(plan, (message, fields) => logs.objects.info({ object, fields }, message))
    return { command, stopMs }
  }

  async #reclaimCode(object: string, directory: string): Promise<void> {
    const { host, logs } = this.#init
    try {
      await this.#spareOf(object).reclaim(directory, parkIn(host))
    } catch (error) {
      logs.objects.warn(
        { object, reason: errorMessage(error) },
        'the code of "migrateOnce" could not be kept for reuse'
      )
    }
  }

  #spareOf(object: string): SpareCode {
    return new SpareCode(join(this.#init.options.data, 'host'), object)
  }

  async #remove(directory: string): Promise<void> {
    try {
      await removeTree(directory)
    } catch (error) {
      const fields = { directory, reason: errorMessage(error) }
      this.#init.logs.objects.warn(fields, 'the files of a run of "migrateOnce" could not be deleted')
    }
  }
}

/** A command that is told to stop may exit with 0 although it has not finished, so its exit code does not count then. */
async function watch(command: HostedCommand, stopMs: number, signal: AbortSignal): Promise<Ending> {
  const aborted = Promise.withResolvers<undefined>()
  if (signal.aborted) aborted.resolve(undefined)
  else signal.addEventListener('abort', () => aborted.resolve(undefined), { once: true })
  const exit = await Promise.race([command.ended, aborted.promise])
  if (exit !== undefined) return judgeExit(exit)
  if (signal.reason === STOPPED) await command.stop(stopMs)
  else await command.kill(SHUT_DOWN.reason)
  return signal.reason
}
