/** Runs `migrateOnce` and the two versions of an application for the rehearsal of its database, in the process of that rehearsal. */
import { dirname, join } from 'node:path'
import { findDescribedProgram } from '../../../../src/upgrade/application/application-description.ts'
import { isInWritable } from '../../../../src/upgrade/application/volumes.ts'
import { grantedNeeds } from '../../../../src/upgrade/permissions.ts'
import { makeDirectories } from '../../../base/files/directories.ts'
import { listPostgresDirectories } from '../../../base/os/postgres-programs.ts'
import { programVariables } from '../../../library/program/host-variables.ts'
import { readDescription } from '../../../peer/bundles/description-file.ts'
import type { CommandPlan } from '../../../peer/process-protocol/command.ts'
import type { DatabaseCopy } from '../../../peer/process-protocol/database-copy.ts'
import type { HostOptions } from '../../../peer/processes/options.ts'
import { resolveSandbox } from '../../../peer/processes/sandbox.ts'
import { parkIn, SpareCode } from '../../applications/spare-code.ts'
import { SharedCode } from '../../rehearsal/applications/shared-code.ts'
import { readVolumes } from '../../rehearsal/applications/volume-gaps.ts'
import type { RehearsalPlan } from '../../rehearsal/plan.ts'
import { rehearseDatabase } from '../../rehearsal/postgres/database-rehearsal.ts'
import type { Code, DatabasePlan, RehearsedCode, StartedMigration, Traffic } from '../../rehearsal/postgres/plan.ts'
import { EMPTY_VOLUME, LACKS_NEEDS, mayLackNeeds } from '../../rehearsal/replay/evidence.ts'
import type { Target } from '../../rehearsal/replay/player.ts'
import type { RehearsalReport } from '../../rehearsal/report.ts'
import { Stage } from '../../rehearsal/stage.ts'
import { Inspector } from '../../rehearsal/state/inspector.ts'
import type { IsolatedHost } from './isolated-host.ts'

export type Versions = Pick<RehearsalPlan, 'snapshot' | 'old' | 'next' | 'reads'>

export type Command = Pick<CommandPlan, 'object' | 'peer' | 'group' | 'version' | 'module' | 'needs'>

export interface DatabaseJob extends Pick<RehearsalPlan, 'work' | 'spareCodeIn'> {
  /** The release whose `migrateOnce` is rehearsed. */
  command: Command
  /** The earlier release that this host runs. */
  oldCommand: Command | undefined
  /** The versions that get the requests, or the reason why none is started. */
  versions: Versions | string
  limitMs: number
}

type Hooks = Pick<DatabasePlan, 'signal' | 'interim' | 'activity' | 'files'> & Pick<Traffic, 'collectWrites'>

function readMigration(command: Command | undefined): readonly string[] | undefined {
  const description = command && readDescription(command.module)
  return description && findDescribedProgram(description)?.application.migrateOnce
}

class BundledCode implements RehearsedCode, AsyncDisposable {
  readonly #job: DatabaseJob
  readonly #host: IsolatedHost
  readonly #signal: AbortSignal
  readonly #stack = new AsyncDisposableStack()
  #stage: Stage | undefined
  #migrations = 0

  constructor(job: DatabaseJob, host: IsolatedHost, signal: AbortSignal) {
    this.#job = job
    this.#host = host
    this.#signal = signal
  }

  redirect(copy: DatabaseCopy, socketDirectory: string): void {
    this.#host.offerDatabase(copy, socketDirectory)
  }

  get hasOldMigration(): boolean {
    return readMigration(this.#job.oldCommand) !== undefined
  }

  async migrate(code: Code, onLine: (line: string) => void): Promise<StartedMigration> {
    const { work, spareCodeIn } = this.#job
    const command = code === 'old' ? this.#job.oldCommand! : this.#job.command
    const attemptDirectory = join(work, `migration-${++this.#migrations}`, 'state')
    const spare = spareCodeIn === undefined ? undefined : new SpareCode(spareCodeIn, command.object)
    makeDirectories(attemptDirectory)
    await spare?.lend(attemptDirectory)
    const plan = { ...command, role: 'once', title: 'migrateOnce', installs: true } as const
    const started = await this.#host.startCommand({ ...plan, attemptDirectory, words: readMigration(command)! }, onLine)
    const end = async (): Promise<void> => {
      await started.kill('the rehearsal has ended it')
      await spare?.reclaim(attemptDirectory, parkIn(this.#host))
    }
    return { ended: started.ended, end }
  }

  /** The old code runs on the snapshot itself, and so leaves it as a stop would. */
  async serve(code: Code, onLine: (line: string) => void, use: (target: Target) => Promise<void>): Promise<void> {
    const versions = this.#job.versions as Versions
    this.#stage ??= this.#openStage(versions)
    const stage = this.#stage
    const { snapshot, old, next } = versions
    const run =
      code === 'old'
        ? { version: old, directory: snapshot }
        : { version: next, directory: await stage.newDirectory(), from: snapshot }
    const listen = (target: Target): Promise<void> => {
      stage.onLine = onLine
      return use(target)
    }
    await stage.run({ ...run, use: listen }).catch((error: unknown) => {
      if (stage.onLine === undefined) for (const line of stage.said) onLine(line)
      throw error
    })
  }

  #openStage(versions: Versions): Stage {
    const { command, work, spareCodeIn } = this.#job
    const { object, peer, group } = command
    const own = { host: this.#host, signal: this.#signal, isIsolated: true, rollback: undefined }
    const plan = { ...versions, ...own, object, peer, group, work, spareCodeIn }
    return new Stage(plan, SharedCode.of(plan, this.#stack.use(new Inspector(plan))))
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#stack.disposeAsync()
  }
}

/**
 * Returns why the new code may fail only because of the sandbox. Comparing it with the old code cannot reveal a missing dependency
 * that only the new code has.
 */
function findExcuse({ old, next }: Versions): string | undefined {
  if (mayLackNeeds({ old, next, isIsolated: true })) return LACKS_NEEDS
  const known = readVolumes(old)
  return Object.keys(readVolumes(next)).some((path) => !(path in known)) ? EMPTY_VOLUME : undefined
}

/** @param options have the permissions of the live service */
export async function rehearseBundledDatabase(
  job: DatabaseJob,
  host: IsolatedHost,
  { allowed = [], directory }: HostOptions,
  { collectWrites, ...hooks }: Hooks
): Promise<RehearsalReport> {
  const { command, oldCommand, versions, limitMs } = job
  const program = findDescribedProgram(readDescription(command.module)!)!
  const { database, scratchTables = [] } = program.application
  const { network, files } = grantedNeeds(command.needs, allowed)
  const { bwrap } = await resolveSandbox('bwrap')
  await using code = new BundledCode(job, host, hooks.signal)
  return await rehearseDatabase({
    ...hooks,
    settings: database!,
    scratchTables,
    variables: programVariables(program),
    grants: { network, readable: files.filter((path) => !isInWritable(path, allowed)) },
    bwrap: bwrap!,
    installations: listPostgresDirectories(),
    directory,
    code,
    codeDirectories: [command, oldCommand].flatMap((one) => (one === undefined ? [] : dirname(one.module))),
    traffic:
      typeof versions === 'string' ? versions : { reads: versions.reads, collectWrites, excuse: findExcuse(versions) },
    limitMs
  })
}
