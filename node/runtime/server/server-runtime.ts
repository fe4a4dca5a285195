/**
 * Manages a server's files, process and hooks from inside its hosted process (SPEC X2). The daemon decides when each step
 * happens.
 *
 * This class is used in two kinds of hosted process. The process that will run the server can write to the data, and it runs
 * none of the author's commands before `launch`. An inspection process can only read the data, and it runs the pre-commit hooks
 * in a read-only view.
 */
import { existsSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { MinReady } from '../../../src/overlay/protocol/events.ts'
import { parseDuration } from '../../../src/schedule/duration.ts'
import { HOOKS, type HookName, type ServerProgram } from '../../../src/upgrade/server-recipe.ts'
import { makeDirectories } from '../../files/directories.ts'
import { syncNow } from '../../files/file-sync.ts'
import { hostVariables } from '../../library/program/host-variables.ts'
import { type PackedFiles, unpackDurably } from '../../library/program/installation.ts'
import { basicEnvironment, nameLoopback, PATH, ProgramProcess } from '../../library/program/process.ts'
import { isExecutable } from '../../os/processes.ts'
import { filesOf, ObjectState, STATE_FILE } from '../../sqlite/object-state.ts'
import { commandWords, type HookResult, runHook } from './hook.ts'
import { OutputTail } from './output-tail.ts'
import { makeView, ServerFiles, type StagedFiles } from './server-files.ts'

/** The static `server` field of the module that `pack` generates. */
export interface PackedServer {
  recipe: ServerProgram & { packed?: PackedFiles }
  /** The base directory for the archive's relative path. */
  bundle: string
}

export interface ServerPlan {
  peer: string
  group: string | null
  version: number
  /** Absolute path of the module in the verified bundle. */
  module: string
  attemptDirectory: string
}

/** The parts of a recipe that the daemon needs to know. */
export interface ServerFacts {
  hooks: HookName[]
  startMs: number
  stopMs: number
  /** Null if the version was packed by a release that has no minimum ready time. */
  minReady: MinReady | null
}

export interface ServerOutward {
  log(message: string, fields: Record<string, string>): void
  /** Reports that the server exited without being asked to. @param isKilled whether another program killed it */
  exited(reason: string, isKilled: boolean): void
}

/** Hooks that run periodically. Their output is included in failure reports but is not logged. */
const PROBES: ReadonlySet<HookName> = new Set(['alive', 'ready', 'leader'])

export class ServerRuntime {
  readonly #plan: ServerPlan
  readonly #packed: PackedServer
  readonly #outward: ServerOutward
  readonly #files: ServerFiles
  /** The server's working directory, which holds its files and its data. */
  readonly #directory: string
  /** The working directory of the hooks. */
  #hookDirectory: string
  #process: ProgramProcess | undefined
  #isStopping = false

  private constructor(plan: ServerPlan, packed: PackedServer, outward: ServerOutward) {
    this.#plan = plan
    this.#packed = packed
    this.#outward = outward
    this.#directory = filesOf(plan.attemptDirectory, 'object')
    this.#hookDirectory = this.#directory
    this.#files = new ServerFiles(packed.bundle, packed.recipe.packed, this.#directory)
  }

  static async load(plan: ServerPlan, outward: ServerOutward): Promise<ServerRuntime> {
    const { default: exported } = await import(pathToFileURL(plan.module).href)
    if (exported?.server === undefined) throw new Error(`${plan.module} does not describe a server`)
    return new ServerRuntime(plan, exported.server, outward)
  }

  get facts(): ServerFacts {
    const { recipe } = this.#packed
    return {
      hooks: HOOKS.filter((name) => recipe[name] !== undefined),
      startMs: parseDuration(recipe.start.within)!,
      stopMs: parseDuration(recipe.stop.within)!,
      minReady:
        recipe.minReady === undefined
          ? null
          : { firstMs: parseDuration(recipe.minReady.first)!, othersMs: parseDuration(recipe.minReady.others)! }
    }
  }

  /** Prepares the version before the commit. @throws Error if the version definitely cannot start on this host */
  async stage(): Promise<StagedFiles> {
    hostVariables(this.#packed.recipe.environment)
    this.#makeState()
    const staged = await this.#files.stage()
    this.#findPrograms(staged)
    if (staged.kept.length > 0)
      this.#outward.log(
        'some files of this version were not installed because the server already has its own files at those paths',
        {
          files: staged.kept.slice(0, 10).join(', ')
        }
      )
    return staged
  }

  /**
   * Creates the directory and an empty key-value store. A server does not use the store, but backups, migrations and earlier
   * releases expect every attempt to have a store.
   */
  #makeState(): void {
    const { attemptDirectory } = this.#plan
    if (existsSync(this.#directory) && existsSync(join(attemptDirectory, STATE_FILE))) return
    makeDirectories(this.#directory)
    if (!existsSync(join(attemptDirectory, STATE_FILE))) new ObjectState(attemptDirectory).close()
    for (const path of [join(attemptDirectory, STATE_FILE), dirname(this.#directory), attemptDirectory]) syncNow(path)
  }

  /** Checks that the programs named in the recipe exist. Otherwise a wrong path would only be noticed after the commit. */
  #findPrograms({ unpacked, kept, removed }: StagedFiles): void {
    const { recipe } = this.#packed
    const path = this.#environment(this.#directory)['PATH'] ?? PATH
    for (const field of ['command', ...HOOKS] as const) {
      const [name] = commandWords(recipe[field] ?? '')
      if (name!.includes('/') && kept.includes(join(name!)))
        throw new Error(
          `"${field}" runs ${name}, but the server's directory already has a different file with that name; change the migration so that it copies only the data`
        )
      const data = removed.includes(join(name!)) ? [] : [this.#directory]
      const places = name!.includes('/') ? [...(unpacked === null ? [] : [unpacked]), ...data] : path.split(delimiter)
      if (places.some((place) => isExecutable(resolve(place, name!)))) continue
      throw new Error(
        `"${field}" runs ${name}, which is missing or not executable; correct the name, make the file executable, or list it in "needs.files" if it is installed on the host`
      )
    }
  }

  /** Creates a view of the server's directory and makes hooks run there. @param staged undefined if the files have not been unpacked yet */
  async inspect(staged: StagedFiles | undefined): Promise<void> {
    const { bundle, recipe } = this.#packed
    const unpack = async (packed: PackedFiles) => await unpackDurably(bundle, packed, join(tmpdir(), 'unpacked'))
    const unpacked = staged !== undefined || recipe.packed === undefined ? null : await unpack(recipe.packed)
    nameLoopback()
    this.#hookDirectory = join(tmpdir(), 'view')
    makeView(this.#hookDirectory, this.#directory, staged ?? { unpacked, kept: [], removed: [] })
  }

  /** Installs the files without starting the server, for a rehearsal. */
  async install(): Promise<void> {
    await this.#files.install()
  }

  /** Installs the files and starts the server. Called only after the commit. */
  async launch(): Promise<void> {
    await this.#files.install()
    const tail = new OutputTail()
    const process = await ProgramProcess.start({
      command: commandWords(this.#packed.recipe.command),
      files: [],
      bundle: this.#packed.bundle,
      service: this.#directory,
      environment: this.#environment(this.#directory),
      said: (line, stream) => {
        tail.add(line)
        this.#outward.log(line, { stream })
      }
    })
    this.#process = process
    void process.ended.then(({ how, killer }) => {
      if (!this.#isStopping) this.#outward.exited(tail.after(`the server ${how}`), killer !== null)
    })
    this.#files
      .removePrevious()
      .catch((error: Error) =>
        this.#outward.log('the files of the previous version could not be removed', { reason: error.message })
      )
  }

  async run(name: HookName, timeoutMs: number): Promise<HookResult> {
    const cwd = this.#hookDirectory
    return await runHook({
      name,
      command: this.#packed.recipe[name]!,
      cwd,
      env: { ...basicEnvironment(cwd, tmpdir()), ...this.#environment(cwd) },
      timeoutMs,
      ...(PROBES.has(name) ? {} : { said: (line) => this.#outward.log(line, { hook: name }) })
    })
  }

  /**
   * Sends the stop signal to the server, and kills the server if it does not exit within the recipe's timeout.
   * @returns what was killed and why, or null if nothing was killed
   */
  async stop(): Promise<string | null> {
    this.#isStopping = true
    const { signal, within } = this.#packed.recipe.stop
    const ending = await this.#process?.stop(parseDuration(within)!, signal)
    if (ending?.signal !== 'SIGKILL') return null
    return `the server was killed because it did not stop within ${within} of ${signal}`
  }

  #environment(directory: string): Record<string, string> {
    const { peer, group, version } = this.#plan
    return {
      ...hostVariables(this.#packed.recipe.environment),
      UPSTART_STATE: directory,
      UPSTART_PEER: peer,
      UPSTART_GROUP: group ?? '',
      UPSTART_VERSION: String(version)
    }
  }
}
