/** Runs the versions of one object on copies of its state, through the same driver as a peer's upgrade. */

import { existsSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { extname, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { errorMessage } from '../../../src/error-codes.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import { removeGradually } from '../../base/files/gradual-removal.ts'
import { copyTree } from '../../base/files/mirror.ts'
import { checkRoom, INPUT, sizeOf } from '../../base/files/state-files.ts'
import { NotStarted } from '../../base/os/not-started.ts'
import { isAtLimit, lacksSpace } from '../../base/os/system-errors.ts'
import { isolatedOutward, Trial, type TrialStep } from '../../peer/attempts/trial.ts'
import type { VersionPlan } from '../../peer/attempts/version-plan.ts'
import type { Outward } from '../../peer/process-protocol/host.ts'
import type { Log } from '../../peer/process-protocol/log-throttle.ts'
import { Interrupted } from '../../peer/processes/hosted-process.ts'
import { HOST_DEFAULTS } from '../../peer/processes/options.ts'
import { locateDisposable } from '../../peer/processes/volumes/volume-source.ts'
import { MIGRATION } from './findings.ts'
import { CopyCalls } from './fleet/copy-calls.ts'
import type { FormResult } from './form-trial.ts'
import type { RehearsalPlan } from './plan.ts'
import type { Target } from './replay/player.ts'
import type { Leg } from './report.ts'
import { type Inspector, NotInspected } from './state/inspector.ts'

export const CONVERSION = 'conversion of all entries'
/** The maximum number of output lines that a failure includes. */
const MAX_SAID = 1000
const MAX_LISTED = 8

/** Returns the name that release 0.5.0 gives to the start of a version. */
function nameEarlierStart({ links }: VersionPlan): string {
  const served = links.map((link) => link.version)
  return `start of versions ${served.length > MAX_LISTED ? `${served[0]} to ${served.at(-1)}` : served.join(', ')}`
}

export interface Run {
  version: VersionPlan
  directory: string
  /** The state to migrate into `directory`. @default the version starts on the state that is there */
  from?: string
  /** Receives the measurements. */
  leg?: Leg
  /** Whether to stop after the migration. @default false */
  isMigrationOnly?: boolean
  /** Is called after the migration. Only a release from a service file tells whether it has changed the data. */
  migrated?(outcome: Pick<Trial, 'isDataChanged' | 'replacedFiles'>): Promise<void>
  /** Runs while the object is serving. */
  use?(target: Target): Promise<void>
  /** Is called after a clean stop, before any file of the state is moved. */
  stopped?(): Promise<void>
}

/** Gives a state its code for the length of a run. */
export interface CodeLender {
  /** @param perform resolves or rejects once the processes of the run have exited */
  lendTo(run: Run, perform: (run: Run) => Promise<void>): Promise<void>
  onCopied(state: string, copy: string): void
}

export const currentOf = ({ links }: VersionPlan) => links.find(({ role }) => role === 'current')!

/**
 * Whether an error is caused by the host and not by the version. That includes a process that was killed from outside, because the
 * kernel kills the processes of a rehearsal first if memory runs out.
 */
export const isHostFailure = (error: unknown): boolean =>
  error instanceof Interrupted ||
  error instanceof NotInspected ||
  lacksSpace(error) ||
  isAtLimit(error) ||
  [NotStarted.name, 'NoSpace'].includes((error as Error).name)

/** What a run has written to a volume belongs to its state, so that later versions find it and other runs do not (SPEC Y60). */
async function copyDisposable(from: string, to: string): Promise<void> {
  if (existsSync(locateDisposable(from))) await copyTree(locateDisposable(from), locateDisposable(to))
}

type StagePlan = Pick<RehearsalPlan, 'host' | 'object' | 'peer' | 'group' | 'work' | 'signal' | 'step'> &
  Partial<Pick<RehearsalPlan, 'isIsolated' | 'database' | 'fleet'>>

/**
 * Runs one process at a time, and leaves none running. It remembers the current step and the output of the current run, so that
 * a failure can be described.
 */
export class Stage {
  step = ''
  /** How often the code has tried to call another object during the current run. */
  outwardCalls = 0
  /** Whether a version may read from the fleet while it starts. What it stores of that can make the data differ, so this is a last resort. */
  startsWithFleet = false
  /** Receives the output of the code until the next run begins. */
  onLine: ((line: string) => void) | undefined
  /** The names that earlier releases give to some steps. The id of a finding keeps that name. */
  readonly earlierNames = new Map<string, string>()
  readonly #plan: StagePlan
  readonly #code: CodeLender | undefined
  #said: string[] = []
  #directories = 0
  #runs = 0

  /** @param code @default each state has its own code */
  constructor(plan: StagePlan, code?: CodeLender) {
    this.#plan = plan
    this.#code = code
  }

  /** @throws if the rehearsal was stopped */
  begin(step: string): void {
    this.#plan.signal?.throwIfAborted()
    this.step = step
    this.#plan.step?.(step)
  }

  readonly progress = (share: number): void => this.#plan.step?.(this.step, share)

  /** Collects the output of the hosted code. */
  readonly log: Log = (message, { stream: _, link: __, stack, ...fields }: Record<string, Value>) => {
    const first = [message, ...Object.entries(fields).map(([name, value]) => `${name}: ${value}`)].join('; ')
    const frames = typeof stack === 'string' ? stack.split('\n').map((line) => `  ${line}`) : []
    for (const line of [first, ...frames]) {
      this.#said.push(line)
      this.onLine?.(line)
    }
    if (this.#said.length > 2 * MAX_SAID) this.#said = this.#said.slice(-MAX_SAID)
  }

  /** The last output of the current run. */
  get said(): string[] {
    return this.#said.slice(-MAX_SAID)
  }

  describeFailure(error: unknown): NonNullable<Leg['failure']> {
    return { step: this.step, reason: errorMessage(error), said: this.said }
  }

  /** Returns a path for a new state. It has a parent of its own, because a migration may read the parent. */
  async newDirectory(): Promise<string> {
    const parent = join(this.#plan.work, String(++this.#directories))
    await mkdir(parent)
    return join(parent, 'state')
  }

  /** Calls `use` with a temporary copy of a state. */
  async withCopy(state: string, use: (copy: string) => Promise<void>): Promise<void> {
    const copy = await this.copy(state)
    try {
      await use(copy)
    } finally {
      await this.#removeCopy(copy)
    }
  }

  async #removeCopy(copy: string): Promise<void> {
    await this.remove(locateDisposable(copy))
    await this.remove(copy)
  }

  /** Returns a copy of a state, which the caller removes. */
  async copy(state: string): Promise<string> {
    this.begin('copy of the state')
    const copy = await this.newDirectory()
    checkRoom(this.#plan.work, await sizeOf(state), HOST_DEFAULTS.reserveBytes)
    try {
      await copyTree(state, copy, {
        moves: [{ from: state, to: copy }],
        isBesideObject: this.#plan.isIsolated === true
      })
      await copyDisposable(state, copy)
    } catch (error) {
      await this.#removeCopy(copy)
      throw error
    }
    this.#code?.onCopied(state, copy)
    return copy
  }

  /** Migrates the state if asked to, starts the version, checks its health, and stops it as a peer would. */
  async run(run: Run): Promise<void> {
    const { database } = this.#plan
    if (typeof database === 'function') await database(run.version)
    await (this.#code?.lendTo(run, (one) => this.#run(one)) ?? this.#run(run))
  }

  async #run({ version, directory, from, leg, isMigrationOnly, migrated, use, stopped }: Run): Promise<void> {
    const { signal, fleet } = this.#plan
    const isolated = isolatedOutward(this.log)
    const calls = fleet && new CopyCalls(fleet, this.startsWithFleet)
    const members: Outward['members'] = () => fleet?.members ?? []
    const hosts: Outward['hosts'] = (className) => fleet?.hosts.get(className) ?? []
    const call: Outward['call'] = (one) => {
      this.outwardCalls += 1
      return (calls ?? isolated).call(one)
    }
    const steps: Record<TrialStep, string> = {
      import: 'import of the new code',
      migration: MIGRATION,
      start: `start of version ${currentOf(version).version}`,
      health: 'health probe'
    }
    if (from !== undefined) await copyDisposable(from, directory)
    this.earlierNames.set(steps.start, nameEarlierStart(version))
    await this.#withTrial({ version, directory, from }, { ...isolated, call, members, hosts }, steps, async (trial) => {
      // The object's code may need the network as soon as it is imported.
      if (isMigrationOnly !== true) await trial.warm()
      await trial.migrate()
      await migrated?.(trial)
      if (leg !== undefined) leg.transformMs = trial.transformMs
      // A peer does not report the size, and would have to look at all code for it.
      if (leg !== undefined && this.#code === undefined) leg.newStateBytes = await sizeOf(directory)
      if (isMigrationOnly === true) return
      const process = await trial.prove()
      if (leg !== undefined) leg.startMs = trial.startMs
      let exit: string | undefined
      void process.ended.then((reason) => {
        exit = reason
      })
      const check = (): void => {
        signal?.throwIfAborted()
        if (exit !== undefined)
          throw new (process.interrupted === true ? Interrupted : Error)(`the object's process has exited: ${exit}`)
      }
      process.serve()
      calls?.serve(process)
      const outwardCalls = (): number => calls?.backgroundCalls ?? this.outwardCalls
      await use?.({ process, links: version.links, outwardCalls, calls, check })
      this.begin('stop')
      await process.stop(HOST_DEFAULTS.stopGraceMs)
      signal?.throwIfAborted()
      // The last responses may have failed only because the process was being killed.
      if (process.interrupted === true) throw new Interrupted(`the object's process was killed: ${await process.ended}`)
    })
    await this.remove(join(directory, INPUT))
    await stopped?.()
  }

  /** Tests the round trip of every entry. Returns undefined if the new class has no new form. */
  async tryForm(
    old: VersionPlan,
    next: VersionPlan,
    state: string,
    inspector: Inspector
  ): Promise<FormResult | undefined> {
    const directory = await this.newDirectory()
    const module = `${directory}.mjs`
    const source = (path: string) => JSON.stringify(pathToFileURL(path).href)
    const lines = [
      `import Newer from ${source(currentOf(next).module!)}`,
      `import Older from ${source(currentOf(old).module!)}`,
      `import { rehearsalOf } from ${source(join(import.meta.dirname, `form-trial${extname(import.meta.filename)}`))}`,
      'export default rehearsalOf(Newer, Older)'
    ]
    await writeFile(module, lines.join('\n'))
    const version = { ...next, migration: { ...next.migration!, module } }
    try {
      const run = { version, directory, from: state }
      await this.#withTrial(run, isolatedOutward(this.log), { migration: CONVERSION }, (trial) => trial.migrate())
      return (await inspector.run('readForm', directory)) ?? undefined
    } finally {
      await this.remove(directory)
    }
  }

  /** Deletes a copy. On a peer, freeing a large copy at once would stall the writes of the live service. */
  remove(directory: string): Promise<void> {
    const { isIsolated, signal } = this.#plan
    return removeGradually(directory, { isUrgent: () => !isIsolated || signal?.aborted === true })
  }

  async #withTrial(
    {
      version: { links, needs, migration },
      directory,
      from
    }: Pick<Run, 'version' | 'directory'> & { from: string | undefined },
    outward: Outward,
    steps: Partial<Record<TrialStep, string>>,
    use: (trial: Trial) => Promise<void>
  ): Promise<void> {
    const { host, object, peer = 'rehearsal', group = null, signal } = this.#plan
    const identity = { object, peer, group }
    // Keep the output of the first run together with what the caller logged before it.
    if (this.#runs++ > 0) this.#said = []
    this.outwardCalls = 0
    this.onLine = undefined
    await using trial = new Trial({
      host,
      plan: { ...identity, needs, links, attemptDirectory: directory, skipsWaits: true },
      migration: from === undefined ? undefined : { ...identity, ...migration!, oldDirectory: from },
      outward,
      log: this.log,
      progress: this.progress,
      begin: (step) => this.begin(steps[step] ?? step)
    })
    const end = () => void trial.end()
    signal?.addEventListener('abort', end)
    try {
      await use(trial)
    } finally {
      signal?.removeEventListener('abort', end)
    }
  }
}
