/**
 * Manages a server's files, process and hooks from inside its hosted process (SPEC X2). The daemon decides when each step
 * happens.
 *
 * This class is used in two kinds of hosted process. The process that will run the server can write to the data, and it runs
 * none of the author's commands before `launch`. An inspection process can only read the data, and it runs the pre-commit hooks
 * in a read-only view.
 */
import { existsSync, realpathSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, relative } from 'node:path'
import { pathToFileURL } from 'node:url'
import { parseDuration } from '../../../../src/schedule/duration.ts'
import { HOOKS, type HookName, type ServerProgram } from '../../../../src/upgrade/server-recipe.ts'
import { makeDirectories } from '../../../base/files/directories.ts'
import { syncNow } from '../../../base/files/file-sync.ts'
import { removeTree } from '../../../base/files/removed-trees.ts'
import { classifyFailedStart, isHostFault } from '../../../base/os/exit.ts'
import { NotStarted } from '../../../base/os/not-started.ts'
import { filesOf, ObjectState, STATE_FILE } from '../../../base/sqlite/object-state.ts'
import { Command } from '../../../library/program/command.ts'
import { hostVariables } from '../../../library/program/host-variables.ts'
import { type PackedFiles, unpackDurably } from '../../../library/program/installation.ts'
import { basicEnvironment, nameLoopback } from '../../../library/program/process.ts'
import type { PackedServer } from '../../../peer/process-protocol/packed-server.ts'
import { findOrphans } from '../../../peer/runtime/marked-orphans.ts'
import { commandWords, type HookExit, type HookFacts, runHook } from './hook.ts'
import { OutputTail } from './output-tail.ts'
import { factsOf, PROBES, type ServerFacts } from './server-facts.ts'
import { makeView, programsOf, ServerFiles, type StagedFiles } from './server-files.ts'
import { type CommandField, checkPrograms } from './server-programs.ts'

export interface ServerPlan {
  peer: string
  group: string | null
  version: number
  /** Absolute path of the module in the verified bundle. */
  module: string
  attemptDirectory: string
  /** Whether the version is a rollback, which a conflict between files must never block. @default false */
  isRollback?: boolean | undefined
  /** Whether systemd runs the server. The hosted process then only reads the recipe. @default false */
  isOfUnit?: boolean
}

/** The values that a server read from its environment file when it started. */
export interface StartVariables {
  file: string
  values: Record<string, string>
}

/**
 * The start that `verify` predicts: a restart of the installed version, the first start of staged files, or the first start
 * after a migration that has not run yet.
 */
export type NextStart = 'restart' | StagedFiles | 'after-migration'

export interface ServerOutward {
  log(message: string, fields: Record<string, string>): void
  /** Reports that the server exited without being asked to. @param isKilled whether another program killed it */
  exited(reason: string, isKilled: boolean): void
}

const ALL_COMMANDS: readonly CommandField[] = ['command', ...HOOKS]
const NO_FILES: StagedFiles = { unpacked: null, kept: [], removed: [] }

/**
 * Creates the server's directory and an empty key-value store. A server does not use the store, but backups, migrations and
 * earlier releases expect every attempt to have a store.
 */
function makeState(attemptDirectory: string): void {
  const directory = filesOf(attemptDirectory, 'object')
  if (existsSync(directory) && existsSync(join(attemptDirectory, STATE_FILE))) return
  makeDirectories(directory)
  if (!existsSync(join(attemptDirectory, STATE_FILE))) new ObjectState(attemptDirectory).close()
  for (const path of [join(attemptDirectory, STATE_FILE), dirname(directory), attemptDirectory]) syncNow(path)
}

/** Returns the recipe of a server that its own unit runs. The recipe is in a module, and the daemon never loads bundled code. */
export async function readUnitModule({ module, attemptDirectory }: ServerPlan): Promise<unknown> {
  const { default: exported } = await import(pathToFileURL(module).href)
  if (exported?.unit === undefined) throw new Error(`${module} does not describe a systemd unit`)
  makeState(attemptDirectory)
  return exported.unit
}

export class ServerRuntime {
  #plan: ServerPlan
  #packed: PackedServer
  readonly #outward: ServerOutward
  readonly #files: ServerFiles
  /** The server's working directory, which holds its files and its data. */
  readonly #directory: string
  /** The working directory of the hooks. */
  #hookDirectory: string
  #server: Command | undefined
  /** What the environment file held when the server was launched. The file may have changed since then. */
  #startValues: Record<string, string> | undefined
  #isStopping = false

  private constructor(plan: ServerPlan, packed: PackedServer, outward: ServerOutward) {
    this.#plan = plan
    this.#packed = packed
    this.#outward = outward
    this.#directory = filesOf(plan.attemptDirectory, 'object')
    this.#hookDirectory = this.#directory
    this.#files = new ServerFiles(packed.bundle, packed.recipe.packed, this.#directory, {
      programs: programsOf(packed.recipe),
      isRollback: plan.isRollback,
      log: (message) => outward.log(message, {})
    })
  }

  static async load(plan: ServerPlan, outward: ServerOutward): Promise<ServerRuntime> {
    const { default: exported } = await import(pathToFileURL(plan.module).href)
    if (exported?.server === undefined) throw new Error(`${plan.module} does not describe a server`)
    return new ServerRuntime(plan, exported.server, outward)
  }

  get facts(): ServerFacts {
    const { recipe } = this.#packed
    return factsOf(recipe, parseDuration(recipe.stop.within)!)
  }

  /** The recipe as JSON, with the archive's path relative to the version's module. A rollback has it in a subdirectory. */
  get recipe(): string {
    const { bundle, recipe } = this.#packed
    const below = relative(realpathSync(dirname(this.#plan.module)), realpathSync(bundle))
    const packed = recipe.packed && { ...recipe.packed, archive: join(below, recipe.packed.archive) }
    return JSON.stringify({ ...recipe, packed })
  }

  /** Applies the recipe of a version that keeps the running server (SPEC X26). Another process has installed its files. */
  switchTo(version: number, recipe: ServerProgram): void {
    this.#plan = { ...this.#plan, version }
    this.#packed = { ...this.#packed, recipe }
  }

  /** Prepares the version before the commit. @throws Error if the version definitely cannot start on this host */
  async stage(): Promise<StagedFiles> {
    hostVariables(this.#packed.recipe.environment)
    makeState(this.#plan.attemptDirectory)
    const staged = await this.#files.stage()
    await this.verify(staged)
    return staged
  }

  /** Checks the environment file and the programs that a start needs. @throws Error if that start would certainly fail */
  async verify(start: NextStart): Promise<void> {
    const { bundle, recipe } = this.#packed
    const directory = this.#directory
    const path = this.#environment(directory, hostVariables(recipe.environment))['PATH']!
    // A missing hook does not keep an installed server from starting.
    if (start === 'restart') return checkPrograms(recipe, ['command'], { ...NO_FILES, directory, path })
    // A hook that the restored version could do without must not block a rollback.
    const fields = this.#plan.isRollback === true ? (['command', 'ready'] as const) : ALL_COMMANDS
    if (start !== 'after-migration') return checkPrograms(recipe, fields, { ...start, directory, path })
    const place = join(tmpdir(), 'verified')
    try {
      const unpacked = recipe.packed === undefined ? null : await unpackDurably(bundle, recipe.packed, place)
      checkPrograms(recipe, fields, { ...NO_FILES, unpacked, directory: null, path })
    } finally {
      await removeTree(place)
    }
  }

  /** Creates a view of the server's directory and makes hooks run there. @param staged undefined if the files have not been unpacked yet */
  async inspect(staged: StagedFiles | undefined): Promise<void> {
    const { bundle, recipe } = this.#packed
    const unpack = async (packed: PackedFiles) => await unpackDurably(bundle, packed, join(tmpdir(), 'unpacked'))
    const unpacked = staged !== undefined || recipe.packed === undefined ? null : await unpack(recipe.packed)
    nameLoopback()
    this.#hookDirectory = join(tmpdir(), 'view')
    makeView(this.#hookDirectory, this.#directory, staged ?? { ...NO_FILES, unpacked })
  }

  /** Installs the files without starting the server, for a rehearsal or for a server that keeps running. */
  async install(): Promise<void> {
    await this.#files.install()
  }

  /**
   * Installs the files and starts the server. Called only after the commit.
   * @param mark identifies the processes of this hosted process (SPEC H5), or is null if the host cannot mark them
   * @returns null if the recipe has no environment file
   */
  async launch(mark: string | null): Promise<StartVariables | null> {
    const { command, environment } = this.#packed.recipe
    await this.#files.install()
    nameLoopback()
    const values = hostVariables(environment)
    const words = commandWords(command)
    const tail = new OutputTail()
    this.#server = await Command.start({
      words,
      cwd: this.#directory,
      env: this.#environment(this.#directory, values),
      said: (line, stream) => {
        tail.add(line)
        this.#outward.log(line, { stream })
      },
      findOrphans: () => (mark === null ? [] : findOrphans(mark))
    }).catch((error: Error) => {
      const { cause, how } = classifyFailedStart(error)
      throw new (isHostFault(cause) ? NotStarted : Error)(`${words[0]} ${how}`, { cause: error })
    })
    this.#startValues = values
    void this.#server.ended.then(({ how, cause }) => {
      if (!this.#isStopping) this.#outward.exited(tail.after(`the server ${how}`), isHostFault(cause))
    })
    this.#files
      .removePrevious()
      .catch((error: Error) =>
        this.#outward.log('the files of the previous version could not be removed', { reason: error.message })
      )
    return environment === undefined ? null : { file: environment.file, values }
  }

  /** The id of the server's main process within the sandbox, or null if the server is not running. */
  get pid(): number | null {
    return this.#server === undefined || this.#server.isOver ? null : this.#server.pid
  }

  reload(): void {
    if (this.pid === null) throw new Error('the server is not running')
    process.kill(this.pid, this.#packed.recipe.reload?.signal ?? 'SIGHUP')
  }

  /** @param running the variables of the running server, if the hook belongs to the version that will replace that server */
  async run(name: HookName, running: StartVariables | null, facts: HookFacts = {}): Promise<HookExit> {
    const cwd = this.#hookDirectory
    return await runHook({
      name,
      command: this.#packed.recipe[name]!,
      cwd,
      environment: () => ({ ...this.#environment(cwd, this.#startValues ?? this.#valuesFor(running)), ...facts }),
      timeoutMs: this.facts.hookMs[name],
      ...(PROBES.has(name) ? {} : { said: (line) => this.#outward.log(line, { hook: name }) })
    })
  }

  /**
   * Returns the host's variables for a hook of a version that has not started. If the hook talks to the running server, it needs
   * the password or port that this server was started with. The file supplies the names that the server did not have.
   */
  #valuesFor(running: StartVariables | null): Record<string, string> {
    const { environment } = this.#packed.recipe
    if (running === null || running.file !== environment?.file) return hostVariables(environment)
    return { ...hostVariables({ file: running.file, names: [] }), ...running.values }
  }

  /**
   * Stops the server and the processes that it leaves behind, with the recipe's signal and time limit.
   * @returns what was killed and why, or null if nothing was killed
   */
  async stop(): Promise<string | null> {
    this.#isStopping = true
    if (this.#server === undefined) return null
    const { signal, within } = this.#packed.recipe.stop
    const hadExited = this.#server.isOver
    const { exit, killed } = await this.#server.stop(signal, parseDuration(within)!)
    if (exit.cause === 'timeout') return `the server was killed because it did not stop within ${within} of ${signal}`
    if (exit.cause === 'killed' && !hadExited)
      return `another program killed the server while it was stopping: it ${exit.how}`
    if (killed.length === 0) return null
    return `the server left processes behind (${killed.slice(0, 3).join(', ')}), which were killed because they did not stop within ${within} of ${signal}`
  }

  /** @param values the variables from the environment file, which override those of the recipe */
  #environment(directory: string, values: Record<string, string>): Record<string, string> {
    const { peer, group, version } = this.#plan
    return {
      ...basicEnvironment(directory, tmpdir()),
      ...this.#packed.recipe.variables,
      ...values,
      UPSTART_STATE: directory,
      UPSTART_PEER: peer,
      UPSTART_GROUP: group ?? '',
      UPSTART_VERSION: String(version)
    }
  }
}
