/** The host that runs each object, transform and probe in a separate process (SPEC H1). */

import { existsSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { z } from 'zod'
import { cached } from '../../../src/caches.ts'
import { isSystemError } from '../../../src/error-codes.ts'
import { nameSchema, versionSchema } from '../../../src/names.ts'
import type { ScheduleFacts, ScheduleResult } from '../../../src/schedule/custom-api.ts'
import { exactDuration } from '../../../src/schedule/duration.ts'
import {
  checkFeatures,
  findDescribedProgram,
  withDefaults
} from '../../../src/upgrade/application/application-description.ts'
import { isInWritable } from '../../../src/upgrade/application/volumes.ts'
import { grantedNeeds, type Needs } from '../../../src/upgrade/permissions.ts'
import { MAX_OUTWARD_TIMEOUT_MS, PROVIDED } from '../../../src/versions/chain-interface.ts'
import { MAX_HELP_LENGTH, MAX_SERIES } from '../../../src/versions/class-metrics.ts'
import { MAX_TRIAL_DIRECTORIES } from '../../../src/versions/in-place-transform.ts'
import { isWithin } from '../../base/files/byte-paths.ts'
import { makeDurableDirectory } from '../../base/files/state-files.ts'
import { NotStarted } from '../../base/os/not-started.ts'
import { obstacle } from '../../base/os/system-errors.ts'
import { PACKAGE_DIRECTORY, RELEASE } from '../../base/startup/package.ts'
import { locateSecrets } from '../../library/program/host-variables.ts'
import { readDescription } from '../bundles/description-file.ts'
import type { AttachedCommand, Attachment, CommandPlan, HostedCommand } from '../process-protocol/command.ts'
import { within } from '../process-protocol/deadlines.ts'
import type {
  ApplicationSetting,
  CallerSideOutward,
  CallerSidePlan,
  CallerSideProcess,
  FollowingCopy,
  InspectingProcess,
  LinkPlan,
  ObjectPlan,
  ObjectProcess,
  Outward,
  TransformPlan,
  TransformProcess
} from '../process-protocol/host.ts'
import { type Handlers, MAX_ERROR_LENGTH } from '../process-protocol/ipc.ts'
import { type Log, RateLimit, type ThrottledLog, throttled } from '../process-protocol/log-throttle.ts'
import { readRootMark } from '../process-protocol/root-mark.ts'
import { STABLE_ATTEMPT, STABLE_VOLUMES } from '../process-protocol/stable-paths.ts'
import { ChildObject, encodedSchema } from './child-object.ts'
import { EtcCopies } from './etc-copies.ts'
import { HealthCheckLines } from './health-check-lines.ts'
import { HostNames, type NameHolder } from './host-names.ts'
import { HostedProcess, type ProcessLog, type Settings } from './hosted-process.ts'
import { HOST_DEFAULTS, type HostOptions } from './options.ts'
import { endSurvivors, ProcessRecords } from './orphans.ts'
import type { OutputLine, OutputLog } from './output-log.ts'
import { maskLine, openMask, UNMASKED } from './process-secrets.ts'
import { RecentOutput } from './recent-output.ts'
import { type Reach, resolveSandbox } from './sandbox.ts'
import { sealHandlers, sealsIn } from './seal-store.ts'
import type { Mask } from './secret-mask.ts'
import type { ServerHost, ServerLaunch } from './server-host.ts'
import { type HeldTemporary, ServerTemporaries } from './server-temporaries.ts'
import { RootWatch, type VolatileFiles } from './volatile-files.ts'
import { DISPOSABLE_VOLUMES, type OpenVolumes, type VolumeUser } from './volumes/volume-source.ts'

const MIB = 1024 * 1024
/** Custom schedules need few resources, so they get lower limits. */
const ASK_RESIDENT_BYTES = 256 * MIB
const ASK_FRAME_BYTES = MIB

/**
 * The schemas of messages from hosted code. A signature proves where the code came from, not that it is correct, so every
 * message is validated.
 */
const outwardCallSchema = z.strictObject({
  class: z.union([z.literal(PROVIDED), nameSchema]),
  version: versionSchema,
  method: nameSchema,
  to: z
    .union([
      z.literal('any'),
      z.strictObject({ peer: z.string().max(200) }),
      z.strictObject({
        group: z.string().max(200),
        key: z.string().max(10_000).optional(),
        roster: z.number().optional()
      })
    ])
    .optional(),
  callId: z.string().max(1000),
  held: z.boolean(),
  timeoutMs: z.number().min(0).max(MAX_OUTWARD_TIMEOUT_MS),
  observersOnly: z.boolean(),
  isFromRehearsal: z.boolean().optional(),
  position: z.string().optional(),
  simulates: versionSchema.optional(),
  shippedBy: versionSchema.optional()
})

const followedSchema = z.strictObject({ count: z.int(), left: z.int() })

const reasonsSchema = z.array(z.string())

const transformedSchema = z.object({
  unkept: reasonsSchema,
  outcome: z
    .object({
      isDataChanged: z.boolean(),
      replaced: z.array(z.string()).max(100)
    })
    .optional()
})

const trialDirectorySchema = z.tuple([z.string().max(4096), z.int().min(0).max(0o777)])
const trialSchema = z.union([
  z.strictObject({
    columns: z.string().max(64),
    directories: z.array(trialDirectorySchema).max(MAX_TRIAL_DIRECTORIES).optional()
  }),
  z.strictObject({ doubt: z.string().transform((text) => text.slice(0, MAX_ERROR_LENGTH)) })
])

const metricNameSchema = z.string().regex(/^[a-z][a-z0-9_]{0,63}$/)

const countsSchema = z
  .array(
    z.strictObject({
      name: metricNameSchema,
      help: z.string().max(MAX_HELP_LENGTH),
      labels: z.record(metricNameSchema, z.string().max(100)),
      by: z.number().min(0)
    })
  )
  .max(MAX_SERIES)

const delegateCallSchema = z.strictObject({
  run: z.int(),
  method: nameSchema,
  timeoutMs: z.number().min(0)
})

/** The paths and permissions that a process gets on top of the defaults for all hosted processes. */
interface Places {
  writable: string[]
  readable: string[]
  needs?: Needs | undefined
  volumes?: (OpenVolumes & { isMounted: boolean }) | undefined
  /** The directory that an application would see at its stable path. */
  attemptDirectory?: string | undefined
  /** The modules that decide whether the root file system is read-only. @default it is writable */
  modules?: string[]
  /** The object for which files on a writable root file system are reported. @default they are not reported */
  watchedAs?: string
  /** The server whose temporary directories the process uses. @default the process has its own */
  temporaryOf?: [object: string, version: number]
  /** The object whose lasting /var/tmp the process uses. @default the process has its own */
  varTmpOf?: string | undefined
  seesHardware?: boolean
  /** It is set if the process may run concurrently with another one of its service. @default it has the machine's host name */
  namedFor?: NameHolder | undefined
}

/** The rate limits on the output that is stored for `upstart logs`. */
const KEPT_PER_SECOND = 1000
const KEPT_AT_ONCE = 20_000

/**
 * The times that release 0.5.0 compiled into the bundles of applications. Those bundles have no description, so the only sign of an
 * application is that its class has an installation step.
 */
const COMPILED_APPLICATION = { startMs: 50_000, stopMs: 4_000 }

const NOTHING: Reach = { writable: [], readable: [], network: false }

/** Starts and tracks all hosted processes of one peer. After `close`, every process has been killed and no new process can start. */
export class ProcessHost implements ServerHost {
  lacksHostNames = false
  #settings: Settings
  readonly #records: ProcessRecords
  readonly #running = new Set<HostedProcess>()
  readonly #etc: EtcCopies
  readonly #hostNames = new HostNames()
  readonly #temporaries: ServerTemporaries
  readonly #watches = new Set<RootWatch>()
  #closed = false
  #overrides: ApplicationSetting['overrides']
  /**
   * For each entry point, a promise that resolves when its compiled code is in the cache. An unsandboxed process fills the
   * cache. Sandboxed processes may only read the cache, because otherwise they could alter each other's code.
   */
  readonly #compiled = new Map<string, Promise<void>>()
  #output: Promise<OutputLog> | undefined
  readonly #firstLoading = Promise.withResolvers<void>()
  readonly firstLoading = this.#firstLoading.promise

  constructor(options: HostOptions) {
    this.#settings = { ...HOST_DEFAULTS, compiledDirectory: compiledIn(options.directory), ...options }
    this.#records = new ProcessRecords(join(options.directory, 'processes'))
    this.#etc = new EtcCopies(join(options.directory, 'etc'))
    this.#temporaries = new ServerTemporaries(options.directory)
  }

  async warm(plan: ObjectPlan, outward: Outward): Promise<ObjectProcess> {
    // The sandbox can only mount directories that exist when the process starts.
    await makeDurableDirectory(plan.attemptDirectory)
    const current = plan.links.find((link) => link.role === 'current')
    const setting = await this.#settingOf(current?.module)
    const { volumes, volumeTargets } = await this.#openVolumes(setting, { ...plan, version: current?.version ?? 0 })
    const checks = new HealthCheckLines((line) => this.#keep(plan.object, line))
    const mask = maskOf(plan, setting)
    const log = this.#logOf(plan.object, titleOf(current), (...line) => outward.log(...line), mask, checks)
    const recent = setting.application && new RecentOutput(mask)
    const role = ['object', plan.object, String(current?.version)]
    const gone = new AbortController()
    const { links, needs } = plan
    const modules = links.flatMap(({ module }) => module ?? [])
    const places = {
      writable: [plan.attemptDirectory],
      attemptDirectory: setting.hasStablePaths ? plan.attemptDirectory : undefined,
      readable: modulesOf(links),
      needs,
      volumes,
      modules,
      watchedAs: plan.object,
      varTmpOf: plan.isTrial === true ? undefined : plan.object,
      namedFor: setting.application?.overlap && { peer: plan.peer, object: plan.object, purpose: 'web' }
    }
    if (plan.ahead === true && current?.module != null) await this.#tidyCompiled(current.module, log)
    const hosted = await this.#start(role, places, log, {
      ...this.#sealHandlers(setting),
      outward: ([request, args]) =>
        outward.call({
          to: undefined,
          ...outwardCallSchema.parse(request),
          args: encodedSchema.parse(args),
          signal: gone.signal
        }),
      log: ([message, fields]) => {
        recent?.add(String(message))
        log(String(message), fields)
      },
      begun: ([ids]) => hosted.conversation.begun(ids),
      waiting: ([ids]) => hosted.conversation.waiting(ids),
      hosts: ([className, version]) => outward.hosts?.(nameSchema.parse(className), versionSchema.parse(version)) ?? [],
      faulty: ([version, reason]) => outward.faulty?.(Number(version), mask(brief(reason))),
      counted: ([className, version, counts]) =>
        outward.counted?.(nameSchema.parse(className), versionSchema.parse(version), countsSchema.parse(counts)),
      fatal: ([reason, isFull]) => void hosted.kill(mask(brief(reason)), isFull === true)
    })
    void hosted.ended.then(() => gone.abort())
    this.#note(plan.object, `${titleOf(current)} starts`)
    void hosted.ended.then((reason) => this.#note(plan.object, `${titleOf(current)} has ended: ${reason}`))
    const request = { ...plan, ...setting, volumeTargets, mark: hosted.mark }
    const hasInstallation = (await this.#ready(hosted, 'warm', request)) === true
    const application = setting.application ?? (hasInstallation ? COMPILED_APPLICATION : undefined)
    const output = { checks, recent, mask }
    return new ChildObject(hosted, plan, outward, this.#settings, (module) => this.probe(module), application, output)
  }

  /** @throws Error if the module belongs to an application that needs a later release */
  async #settingOf(module: string | null | undefined): Promise<ApplicationSetting> {
    const written = module == null ? undefined : readDescription(module)
    const application = written && withDefaults(written)
    if (application !== undefined) checkFeatures(application)
    const { sandbox, directory, allowed, borrowedSeals } = this.#settings
    const isConfined = (await resolveSandbox(sandbox)).bwrap !== null
    // The mount would hide whatever the host itself keeps at that path.
    const isTaken = [directory, PACKAGE_DIRECTORY, process.execPath, ...allowed].some((path) =>
      isWithin(path, STABLE_ATTEMPT)
    )
    const program = written && findDescribedProgram(written)
    const seals = { directory: this.#sealDirectory, isRehearsal: borrowedSeals !== undefined }
    return { application, program, hasStablePaths: isConfined && !isTaken, seals, overrides: this.#overrides }
  }

  /** @throws NotStarted if a volume cannot be used now */
  async #openVolumes(
    { application }: ApplicationSetting,
    user: VolumeUser & Pick<ObjectPlan, 'isTrial'>
  ): Promise<Pick<Places, 'volumes'> & Pick<ApplicationSetting, 'volumeTargets'>> {
    if (application?.volumes === undefined) return {}
    const { sandbox, volumes: source = DISPOSABLE_VOLUMES } = this.#settings
    // A trial also shows that the real directories can be used.
    const checked = await source.open(application.volumes, user)
    const opened = user.isTrial === true ? await DISPOSABLE_VOLUMES.open(application.volumes, user) : checked
    const volumes = { ...opened, isMounted: (await resolveSandbox(sandbox)).bwrap !== null }
    if (!volumes.isMounted) return { volumes, volumeTargets: volumes.directories }
    const targets = Object.keys(volumes.directories).map((path) => [path, join(STABLE_VOLUMES, path)])
    return { volumes, volumeTargets: Object.fromEntries(targets) }
  }

  get #sealDirectory(): string {
    return this.#settings.borrowedSeals ?? sealsIn(this.#settings.directory)
  }

  /** Only a process that runs the peer's own code for applications may seal a directory. */
  #sealHandlers({ application }: ApplicationSetting): Handlers {
    return application === undefined ? {} : sealHandlers(this.#sealDirectory)
  }

  async warmTransform(plan: TransformPlan, log: Log = () => undefined): Promise<TransformProcess> {
    const { newDirectory, oldDirectory, module, needs, isTrial = false } = plan
    const setting = await this.#settingOf(module)
    if (isTrial && (await resolveSandbox(this.#settings.sandbox)).bwrap === null)
      throw new Error('this peer has no sandbox')
    await makeDurableDirectory(newDirectory)
    let report: ((fraction: number) => void) | undefined
    const title = `transform ${plan.object}@${plan.to}${isTrial ? ' (trial)' : ''}`
    const said = this.#logOf(plan.object, title, log, maskOf(plan, setting))
    // The parent directory is synced at the end, so it must be readable.
    const readable = [dirname(newDirectory), oldDirectory, ...(module === null ? [] : [dirname(module)])]
    const role = ['transform', plan.object, String(plan.to)]
    const handlers: Handlers = {
      ...this.#sealHandlers(setting),
      progress: ([fraction]) => report?.(Number(fraction)),
      log: ([message, fields]) => said(String(message), fields)
    }
    const settings = plan.isForServer === true ? this.#serverSettings : this.#settings
    const modules = module === null ? [] : [module]
    const places = { writable: [newDirectory], readable, needs, modules, seesHardware: plan.isForServer === true }
    const attemptDirectory = setting.hasStablePaths ? newDirectory : undefined
    const hosted = await this.#start(role, { ...places, attemptDirectory }, said, handlers, settings)
    await this.#ready(hosted, 'warm-transform', { ...plan, ...setting })
    const { conversation } = hosted
    const { reserveBytes } = this.#settings
    const step = (progress: typeof report, kind: string, ...args: unknown[]) => {
      report = progress
      return conversation.request(kind, reserveBytes, ...args)
    }
    /**
     * Whether the transform may have started child processes that are still writing to the new state. An incremental conversion
     * starts none.
     */
    let hasOwnProcesses = module !== null
    let outcome: TransformProcess['outcome']
    const following: FollowingCopy = {
      copyFiles: (progress) => step(progress, 'copy-apart', false),
      copyStore: (progress) => step(progress, 'copy-apart', true),
      convert: async (progress) => {
        if ((await step(progress, 'convert-ahead')) === true) hasOwnProcesses = false
      },
      follow: async (changes) => followedSchema.parse(await conversation.request('follow', changes)),
      end: () => conversation.notify('end-ahead')
    }
    return {
      following,
      get outcome() {
        return outcome
      },
      pids: () => hosted.pids(),
      isDerived: async () => (await step(undefined, 'is-derived')) === true,
      copyAhead: (progress) => step(progress, 'copy-ahead'),
      copySnapshot: async (isLast) => reasonsSchema.parse(await step(undefined, 'copy-snapshot', isLast)),
      tryMigrate: async () => {
        const trial = trialSchema.parse(await step(undefined, 'try-migrate'))
        return 'doubt' in trial ? { doubt: hosted.mask(trial.doubt) } : trial
      },
      run: async (progress, hasStore = false, trial) => {
        try {
          const { unkept, ...result } = transformedSchema.parse(
            await step(progress, 'transform', hasStore, trial ?? null)
          )
          outcome = result.outcome
          if (unkept.length > 0) await this.#completeCopy(plan, outcome !== undefined, unkept, said)
        } finally {
          const ended = hosted.halt('the migration has finished')
          if (hasOwnProcesses) await ended
          else
            ended.catch((error: Error) => said('the migration process could not be killed', { reason: error.message }))
        }
      },
      kill: () => hosted.kill('the peer terminated it')
    }
  }

  /**
   * Restores the file ownership and permissions that the sandbox could not copy, because other users of the host are not
   * visible inside it.
   * @param isInPlace whether the transform function has worked on the copy itself
   */
  async #completeCopy(plan: TransformPlan, isInPlace: boolean, unkept: string[], log: Log) {
    const { oldDirectory, newDirectory, module, restore } = plan
    const hasFunction = module !== null && restore === undefined
    const isCopy = isInPlace || !hasFunction
    // These modules are rarely needed, so they are not loaded at startup.
    const [{ copyForeignRights }, { filesOf }] = await Promise.all([
      import('../../base/files/foreign-rights.ts'),
      import('../../base/sqlite/object-state.ts')
    ])
    const from = filesOf(oldDirectory, '')
    const to = filesOf(newDirectory, '')
    // Files written by a transform function keep the permissions that the function gave them.
    const left = isCopy ? await copyForeignRights(from, to) : unkept
    if (left.length > 0) log('some file metadata could not be preserved when the state was copied', { unkept: left })
  }

  async startCommand(plan: CommandPlan, log: Log): Promise<HostedCommand> {
    const note = (text: string): void => this.#note(plan.object, `${plan.title} ${text}`)
    note('starts')
    const command = await this.attachCommand(plan, log).catch((error: Error) => {
      note(`could not start: ${error.message}`)
      throw error
    })
    void command.ended.then(({ reason }) => note(`has ended: ${reason}`))
    return command
  }

  async attachCommand(plan: CommandPlan, log: Log, attachment?: Attachment): Promise<AttachedCommand> {
    const { role, title, object, version, module, attemptDirectory, needs } = plan
    const { ChildCommand, outputHandlers, withholdOutput } = await import('./hosted-command.ts')
    const setting = await this.#settingOf(module)
    const { volumes, volumeTargets } = await this.#openVolumes(setting, plan)
    const mask = maskOf(plan, setting)
    // The failure of a migration is published, and a database quotes rows in its errors. A rehearsal keeps its output to itself.
    const mayQuoteRows = role === 'once' && setting.application?.database !== undefined && !('databaseCopy' in plan)
    const said = Object.assign(this.#logOf(object, title, log, mayQuoteRows ? withholdOutput : mask), { mask })
    const places = {
      writable: [attemptDirectory],
      attemptDirectory: setting.hasStablePaths ? attemptDirectory : undefined,
      readable: [dirname(module)],
      needs,
      volumes,
      modules: [module],
      varTmpOf: 'databaseCopy' in plan ? undefined : object,
      namedFor: { peer: plan.peer, object, purpose: plan.name ?? role }
    }
    const hosted = await this.#start([role, object, String(version)], places, said, {
      ...outputHandlers(attachment),
      ...(plan.installs === true && this.#sealHandlers(setting)),
      log: ([message, fields]) => said(String(message), fields)
    })
    const streams = attachment && { terminal: attachment.terminal, isMerged: attachment.isMerged }
    await this.#ready(hosted, 'start-command', { ...plan, ...setting, volumeTargets, streams, mark: hosted.mark })
    return new ChildCommand(hosted, mayQuoteRows)
  }

  async startServer(launch: ServerLaunch): Promise<[HostedProcess, unknown]> {
    const { object, title, plan, isWriting, runningVersion, needs } = launch
    if (isWriting) await makeDurableDirectory(plan.attemptDirectory)
    const log = this.#logOf(object, title, launch.log, openMask(needs))
    const data = [plan.attemptDirectory]
    const code = [dirname(plan.module)]
    const paths = isWriting ? { writable: data, readable: code } : { writable: [], readable: [...code, ...data] }
    const places: Places = { ...paths, needs, modules: [plan.module], seesHardware: true }
    if (isWriting) places.watchedAs = object
    const shared = isWriting ? plan.version : runningVersion
    if (shared !== undefined) Object.assign(places, { temporaryOf: [object, shared], varTmpOf: object })
    const handlers: Handlers = { ...launch.handlers, log: ([message, fields]) => log(String(message), fields) }
    const role = ['server', object, String(plan.version)]
    const hosted = await this.#start(role, places, log, handlers, this.#serverSettings)
    if (isWriting) void hosted.ended.then((reason) => this.#note(object, `${title} has ended: ${reason}`))
    return [hosted, await this.#ready(hosted, 'load', plan)]
  }

  openLog(object: string, title: string, log: Log): Log {
    return this.#logOf(object, title, log)
  }

  volatileFiles(): VolatileFiles[] {
    return [...this.#watches].flatMap((watch) => watch.poll() ?? [])
  }

  get #serverSettings(): Settings {
    return { ...this.#settings, maxResidentBytes: this.#settings.maxServerResidentBytes }
  }

  async warmCallerSide(plan: CallerSidePlan, outward: CallerSideOutward): Promise<CallerSideProcess> {
    const by = `${titleOf(plan.links.at(-1))} for callers`
    const log = this.#logOf(plan.object, by, (message, fields) => outward.log(message, fields))
    const role = ['guest', plan.object, String(plan.links.at(-1)?.version)]
    const hosted = await this.#start(role, { writable: [], readable: modulesOf(plan.links) }, log, {
      delegate: ([call, args]) =>
        outward.delegate({ ...delegateCallSchema.parse(call), args: encodedSchema.parse(args) }),
      log: ([message, fields]) => log(String(message), fields)
    })
    await this.#ready(hosted, 'warm-guest', plan)
    const { conversation, ended } = hosted
    return {
      ended,
      call: (visit) => {
        const { run, method, args, callId, held, timeoutMs, source } = visit
        return conversation.call('visit', visit, [run, method, callId, held, timeoutMs, source?.via ?? 'program', args])
      },
      kill: () => hosted.kill('the peer terminated it')
    }
  }

  async ask(module: string, facts: ScheduleFacts): Promise<ScheduleResult> {
    const { askTimeoutMs } = this.#settings
    const settings = { ...this.#settings, maxResidentBytes: ASK_RESIDENT_BYTES, maxFrameBytes: ASK_FRAME_BYTES }
    const places = { writable: [], readable: [dirname(module)] }
    const hosted = await this.#start(['schedule'], places, () => undefined, {}, settings)
    try {
      const late = () => new Error(`no response within ${exactDuration(askTimeoutMs)}`)
      return (await within(hosted.conversation.request('ask', module, facts), askTimeoutMs, late)) as ScheduleResult
    } finally {
      await hosted.kill('the schedule has been evaluated')
    }
  }

  async probe(module: string): Promise<void> {
    const places = { writable: [], readable: [dirname(module)] }
    await this.#requestOnce(await this.#start(['probe'], places, () => undefined, {}), 'probe', module)
  }

  /** Starts a process that can access only the given directories. */
  async warmInspection(module: string, writable: string[], readable: string[] = []): Promise<InspectingProcess> {
    const hosted = await this.#start(['inspection'], { writable, readable }, () => undefined, {})
    await this.#ready(hosted, 'probe', module)
    return {
      run: (...args) => hosted.conversation.request('inspect', module, args),
      pids: () => hosted.pids(),
      kill: () => hosted.kill('the inspection has finished')
    }
  }

  async endSurvivors(waiting?: (text: string) => void): Promise<number> {
    return await endSurvivors(this.#settings.directory, this.#settings.stateDirectory, waiting)
  }

  async close(): Promise<void> {
    this.#closed = true
    this.#etc.close()
    await Promise.all([...this.#running].map((hosted) => hosted.kill('the host was closed')))
    await this.#temporaries.settle()
    await (await this.#output)?.close()
  }

  /**
   * Returns a logger that passes hosted code's output to `log` and, with a higher rate limit, to the object's log file. Only that
   * file gets the secrets in the output (Y46).
   */
  #logOf(
    object: string,
    by: string,
    log: Log,
    mask = UNMASKED,
    checks?: HealthCheckLines
  ): ThrottledLog & { mask: Mask } {
    const limited = throttled((text, fields) => {
      const shown = maskLine(mask, { text, fields }) ?? { text, fields }
      log(shown.text, shown.fields)
    })
    if (this.#settings.outputDirectory === undefined) return Object.assign(limited, { mask })
    const store: Log = (text, fields) => {
      const line: OutputLine = { at: new Date().toISOString(), by: findAuthor(by, fields), text }
      if (Object.keys(fields).length > 0) line.fields = fields
      const masked = maskLine(mask, { text, fields })
      if (masked !== undefined) line.masked = masked
      if (checks === undefined) this.#keep(object, line)
      else checks.add(line)
    }
    const keep = throttled(store, new RateLimit(KEPT_PER_SECOND, KEPT_AT_ONCE))
    const both: Log = (message, fields) => {
      keep(message, fields)
      limited(message, fields)
    }
    const flush = (): void => {
      keep.flush()
      checks?.flush()
      limited.flush()
    }
    return Object.assign(both, { flush, mask })
  }

  /** Writes a message from the host itself to the object's log file. */
  #note(object: string, text: string): void {
    this.#keep(object, { at: new Date().toISOString(), by: 'peer', text })
  }

  #keep(object: string, line: OutputLine): void {
    const { outputDirectory } = this.#settings
    if (outputDirectory === undefined) return
    // This is loaded on demand, because a peer without objects does not need it.
    this.#output ??= import('./output-log.ts').then(({ OutputLog }) => new OutputLog(outputDirectory))
    this.#output.then(
      (output) => output.write(object, line),
      () => {
        // The import can fail at the open file limit. The next line of output retries it.
        this.#output = undefined
      }
    )
  }

  /**
   * Gives the `rehearse.variables` of a release to the applications that start from now on. The old code gets them too, so that
   * both versions are compared under the same conditions (SPEC Q42).
   */
  useRehearsalVariablesOf(module: string): void {
    this.#overrides = readDescription(module)?.rehearsalVariables
  }

  /** Sets the extra access for processes that start from now on. A process is granted this access only if its upgrade declares the need. */
  allow(allowed: readonly string[]): void {
    this.#settings = { ...this.#settings, allowed }
  }

  async #start(role: string[], places: Places, log: ProcessLog, handlers: Handlers, settings = this.#settings) {
    const sandbox = await resolveSandbox(settings.sandbox)
    if (sandbox.bwrap === null) return await this.#track(role, settings, NOTHING, log, handlers)
    // The first word of the role selects the entry point of the process.
    const program = role[0] === 'server' ? 'server' : 'compile'
    // After a restart, objects do not wait for a cache that an earlier daemon has filled. Other processes still refresh it, because
    // the sources in a checkout can change without a new release.
    const isUrgent = role[0] === 'object' || role[0] === 'server'
    const mayRefresh = !isUrgent && settings.isCacheBorrowed !== true
    if (mayRefresh || !existsSync(this.#compiledMark(program)))
      await cached(this.#compiled, program, (one) => this.#compile(one))
    const { reach, temporary } = await this.#prepareSandbox(places, settings).catch((cause: unknown) => {
      if (!isSystemError(cause)) throw cause
      throw new NotStarted(`the sandbox could not be prepared: ${obstacle(cause)}`, { cause })
    })
    const hostName = places.namedFor && this.#acquireHostName(places.namedFor, sandbox)
    const release = async (): Promise<void> => {
      if (hostName !== undefined) this.#hostNames.release(hostName)
      // The next daemon removes a directory that cannot be removed now.
      await temporary
        ?.release()
        .catch((error) => log('a temporary directory could not be removed', { reason: obstacle(error) }))
    }
    const hosted = await this.#track(role, settings, { ...reach, hostName }, log, handlers).catch(
      async (error: unknown) => {
        await release()
        throw error
      }
    )
    void hosted.ended.then(release)
    places.volumes?.usedUntil?.(hosted.ended, places.volumes.isMounted)
    if (places.watchedAs !== undefined && reach.hasReadOnlyRoot !== true) {
      const watch = new RootWatch(places.watchedAs, hosted.pid)
      this.#watches.add(watch)
      void hosted.ended.then(() => this.#watches.delete(watch))
    }
    return hosted
  }

  #acquireHostName(holder: NameHolder, { keepsHostName }: { keepsHostName?: true }): string | undefined {
    this.lacksHostNames = keepsHostName === true
    if (this.lacksHostNames) return undefined
    const name = this.#hostNames.acquire(holder)
    this.#etc.addHostName(name)
    return name
  }

  async #prepareSandbox(places: Places, settings: Settings): Promise<{ reach: Reach; temporary?: HeldTemporary }> {
    const { writable, attemptDirectory, modules = [], seesHardware = false, temporaryOf } = places
    const { network, files: granted } = grantedNeeds(places.needs, settings.allowed)
    const readableInVolumes = granted.filter((path) => isInWritable(path, settings.allowed))
    const files = granted.filter((path) => !readableInVolumes.includes(path))
    // One module from an earlier release is enough to keep the root writable, because all modules share the process.
    const hasReadOnlyRoot = modules.length > 0 && (await Promise.all(modules.map(readRootMark))).every(Boolean)
    if (this.#closed) throw new Error('the host was closed')
    this.#etc.update()
    const own = [settings.compiledDirectory, this.#sealDirectory, ...settings.codeDirectories]
    const readable = [...own, ...places.readable, ...files]
    const relocated = files.map((path) => [path, locateSecrets(path)] as const).filter(([path, at]) => at !== path)
    const substitutes = new Map([...(settings.substitutes ?? []), ...relocated])
    const etcDirectory = this.#etc.directory
    const varTmp = settings.varTmpDirectory && places.varTmpOf && join(settings.varTmpDirectory, places.varTmpOf)
    if (varTmp !== undefined) await makeDurableDirectory(varTmp)
    const reach = {
      writable,
      attemptDirectory,
      readable,
      substitutes,
      volumes: places.volumes?.directories,
      readableInVolumes,
      network,
      hasReadOnlyRoot,
      seesHardware,
      varTmp,
      etcDirectory
    }
    if (temporaryOf === undefined) return { reach }
    const temporary = this.#temporaries.acquire(...temporaryOf)
    return { reach: { ...reach, temporaryDirectory: temporary.directory }, temporary }
  }

  /** Only unsandboxed processes write to the cache. A cache that other programs share is left to its owner. */
  async #tidyCompiled(module: string, log: Log): Promise<void> {
    const { sandbox, directory, compiledDirectory } = this.#settings
    if (dirname(compiledDirectory) !== directory || (await resolveSandbox(sandbox)).bwrap !== null) return
    try {
      await (await import('./stale-compiled-code.ts')).dropStaleCompiledCode(compiledDirectory, module)
    } catch (error) {
      if (!isSystemError(error)) throw error
      log('the compile cache could not be tidied', { reason: obstacle(error) })
    }
  }

  async #compile(program: string): Promise<void> {
    const hosted = await this.#track([program], { ...this.#settings, sandbox: 'none' }, NOTHING, () => undefined, {})
    await this.#requestOnce(hosted, 'compile', null)
    // The mark only saves time, so a full disk must not keep the process from starting.
    await Promise.allSettled([writeFile(this.#compiledMark(program), '')])
  }

  /** Returns the path of an empty file, which shows that the cache has been filled for an entry point of this release. */
  #compiledMark(program: string): string {
    return join(this.#settings.compiledDirectory, `${program}-${RELEASE}-${process.version}`)
  }

  /** Sends the only request of a short-lived process, and then kills the process. */
  async #requestOnce(hosted: HostedProcess, kind: string, argument: unknown): Promise<void> {
    await this.#ready(hosted, kind, argument)
    await hosted.kill(`its ${kind} request has finished`)
  }

  async #track(role: string[], settings: Settings, confinement: Reach, log: ProcessLog, handlers: Handlers) {
    const records = this.#records
    const sendsSockets = role[0] === 'object' || role[0] === 'smoke'
    const hosted = await HostedProcess.start({ role, settings, records, confinement, sendsSockets, handlers, log })
    // If the host was closed while this process was starting, `close` has missed it, so kill it here.
    if (this.#closed) {
      await hosted.kill('the host was closed')
      throw new Error('the host was closed')
    }
    this.#running.add(hosted)
    void hosted.ended.then(() => this.#running.delete(hosted))
    return hosted
  }

  /** Sends the first request, which imports the code, with a time limit. Kills the process if the request fails. */
  async #ready(hosted: HostedProcess, kind: string, argument: unknown): Promise<unknown> {
    const { warmTimeoutMs } = this.#settings
    try {
      const late = () => new Error(`its code was not imported within ${exactDuration(warmTimeoutMs)}`)
      const loaded = hosted.conversation.request(kind, argument)
      this.#firstLoading.resolve()
      return await within(loaded, warmTimeoutMs, late)
    } catch (error) {
      await hosted.kill(`${kind} failed`)
      throw error
    }
  }
}

/**
 * Returns the directory of the compile cache. It is separate from the caches of other programs, which hosted code must not be
 * able to read.
 */
export function compiledIn(directory: string): string {
  const shared = process.env['NODE_COMPILE_CACHE']
  return shared === undefined ? join(directory, 'compiled') : resolve(shared, 'hosted')
}

const titleOf = (link: LinkPlan | undefined): string => `${link?.className}@${link?.version}`

/** A future adapter belongs to its own version, although it runs in the process of an older one. */
function findAuthor(process: string, { link }: Parameters<Log>[1]): string {
  const versionOf = (title: string): number => Number(/^[\w.-]{1,64}@(\d{1,9})$/.exec(title)?.[1])
  return typeof link === 'string' && versionOf(link) > versionOf(process) ? link : process
}

const maskOf = ({ needs }: Pick<Places, 'needs'>, { program }: ApplicationSetting): Mask =>
  openMask(needs, program?.environment?.file)

const brief = (reason: unknown): string => String(reason).slice(0, MAX_ERROR_LENGTH)

function modulesOf(links: LinkPlan[]): string[] {
  return links.flatMap((link) => (link.module === null ? [] : [dirname(link.module)]))
}
