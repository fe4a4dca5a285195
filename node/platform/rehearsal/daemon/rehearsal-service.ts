/**
 * Performs the core's `rehearsal` effects. Most of the code is loaded only when a version is rehearsed, so that it does not slow
 * down the start of a peer.
 */

import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { errorMessage } from '../../../../src/error-codes.ts'
import type { DriverFields } from '../../../../src/overlay/protocol/annex.ts'
import type { Effect, EventOf } from '../../../../src/overlay/protocol/events.ts'
import { parseDuration } from '../../../../src/schedule/duration.ts'
import { DEFAULT_REHEARSAL_LIMIT_MS, deriveRehearsalWish } from '../../../../src/upgrade/bundle-facts.ts'
import type { RehearsalWish } from '../../../../src/upgrade/peer-rehearsal.ts'
import { MAX_LIMIT_MS, type RehearsalSettings } from '../../../../src/upgrade/rehearsal-settings.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import { listPostgresDirectories } from '../../../base/os/postgres-programs.ts'
import { readDescription } from '../../../peer/bundles/description-file.ts'
import { commandVersion } from '../../../peer/processes/chain-plan.ts'
import { readRehearsalSettings } from '../../rehearsal/settings.ts'
import { Comparisons } from './comparisons.ts'
import type { RehearsalOrder, RehearsingPeer } from './hosted-rehearsal.ts'
import { SpaceWatch } from './needed-space.ts'
import type { RehearsalDetails, Rehearsed } from './results.ts'

/** The pause before a request is tried again, if the peer could not even read the bundle or load its own code. */
const TRY_AGAIN_MS = 5_000
/** Each change of the annex is sent to all peers, so a rehearsal publishes its steps only once it has run for this long. */
const QUIET_MS = 3_000
/** After a longer comparison, the search for other writers of the old state is repeated (SPEC Y41). It takes a part of this time. */
const BRIEF_COMPARISON_MS = 250
/** How often the host is searched for the programs of PostgreSQL. */
const SEARCH_MS = 10_000

type Requested = Extract<Effect, { type: 'rehearsal' }>
type RunRequest = Extract<Requested['request'], { step: 'run' }>
type CompareRequest = Extract<Requested['request'], { step: 'compare' }>
type Response = Pick<EventOf<'rehearsal'>, 'wish' | 'result' | 'lists' | 'needsRollback' | 'outdated'>

/** Runs one rehearsal at a time, and keeps the details of each object's last rehearsal in memory. */
export class RehearsalService {
  readonly space: SpaceWatch
  readonly comparisons: Comparisons
  /** For each object, the attempt whose data has last been compared, and the Unix time in milliseconds before that. */
  readonly intact = new Map<string, { attempt: number; at: number }>()
  readonly #init: RehearsingPeer
  readonly #listLater: () => RehearsalDetails[]
  readonly #publish: () => void
  readonly #directory: string
  readonly #pending = new Map<number, AbortController>()
  readonly #details = new Map<string, RehearsalDetails>()
  #queue: Promise<unknown> = Promise.resolve()
  #socket: Promise<Disposable | undefined> | undefined
  #isClosed = false
  #programs = { dueAt: 0, areFound: false }
  #running: { object: string; quietUntil: number; activity: string } | undefined

  /**
   * @param publish updates the annex
   * @param listLater returns the details of the comparisons after a commit
   */
  constructor(init: RehearsingPeer, publish: () => void, listLater = (): RehearsalDetails[] => []) {
    this.#listLater = listLater
    this.#publish = publish
    this.#init = init
    this.#directory = join(init.options.data, 'host', 'rehearsal')
    this.comparisons = new Comparisons(init, (object, entry) => this.readSettings({ object, entry }))
    if (existsSync(this.#directory)) this.#queue = this.#removeLeftovers()
    const warn = (reason: string) =>
      init.logs.objects.warn({ reason }, 'the space for a rehearsal could not be measured')
    this.space = new SpaceWatch({
      data: init.options.data,
      states: () => this.#listStates(),
      evictableBytes: () => init.previous?.evictableBytes ?? 0,
      warn
    })
  }

  #listStates(): [object: string, directory: string][] {
    const { core, objects, sandbox } = this.#init
    if (sandbox.bwrap === null) return []
    return [...core.objects].flatMap(
      ([
        object,
        {
          state: { current }
        }
      ]): [string, string][] => {
        const upgrade = current && core.log.schema.at(object, current.version)?.upgrade
        return upgrade && decodeVersion(upgrade).server === undefined
          ? [[object, objects.directoryOf(object, current.attempt)]]
          : []
      }
    )
  }

  perform(effect: Requested): void {
    const { number, request } = effect
    if (request.step === 'cancel') return this.#pending.get(number)?.abort()
    if (this.#isClosed) return
    const cancelled = new AbortController()
    const { signal } = cancelled
    this.#pending.set(number, cancelled)
    if (request.step === 'read') void this.#respond(effect, signal, () => this.#readWish(effect))
    else if (request.step === 'compare')
      void this.#respond(effect, signal, () => this.#compare(effect, request, signal))
    else if (request.step === 'control') void this.#respond(effect, signal, () => this.#control(effect, signal))
    else {
      const run = () => this.#rehearse(effect, request, signal)
      this.#queue = this.#queue.then(() => this.#respond(effect, signal, run))
    }
  }

  /** Returns what the annex says about the rehearsal that is running. */
  poll(): Pick<DriverFields, 'rehearsalSteps'> {
    const running = this.#running
    const isQuiet = running === undefined || performance.now() < running.quietUntil
    return { rehearsalSteps: isQuiet ? undefined : { [running.object]: running.activity } }
  }

  /** Lets `deploy` say before it signs that this host could not rehearse a database. */
  pollPrograms(): Pick<DriverFields, 'lacksPostgres'> {
    const now = performance.now()
    if (now >= this.#programs.dueAt)
      this.#programs = { dueAt: now + SEARCH_MS, areFound: listPostgresDirectories().length > 0 }
    return { lacksPostgres: this.#programs.areFound ? undefined : true }
  }

  /** Returns the details of each object's last rehearsal. They contain users' data. */
  details(): RehearsalDetails[] {
    return [...this.#details.values(), ...this.#listLater()]
  }

  /** Cancels all rehearsals, and resolves when their copies are deleted. */
  async close(): Promise<void> {
    this.#isClosed = true
    for (const cancelled of this.#pending.values()) cancelled.abort()
    await Promise.all([this.#queue, this.comparisons.close()])
    const socket = await this.#socket
    socket?.[Symbol.dispose]()
  }

  /** Repeats a step until it succeeds. Giving up would let the peer upgrade without knowing whether it has to rehearse. */
  async #respond({ object, number }: Requested, signal: AbortSignal, step: () => Promise<Response>): Promise<void> {
    const { post, logs } = this.#init
    for (let lastReason = ''; !signal.aborted;) {
      try {
        const response = await step()
        if (!signal.aborted) post({ type: 'rehearsal', object, number, ...response })
        break
      } catch (error) {
        const reason = errorMessage(error)
        if (reason !== lastReason) logs.objects.warn({ object, reason }, 'the rehearsal cannot begin yet')
        lastReason = reason
        await delay(TRY_AGAIN_MS, undefined, { signal }).catch((cause: unknown) => {
          if (!signal.aborted) throw cause
        })
      }
    }
    this.#pending.delete(number)
  }

  async readSettings({ object, entry: hash }: Pick<Requested, 'object' | 'entry'>): Promise<RehearsalSettings> {
    const { core, loop } = this.#init
    const { version, manifest } = core.log.get(hash)!
    const { className } = core.log.schemaOf(hash).at(object, version)!
    return await readRehearsalSettings(await loop.bundles.codeOf(manifest.bundle.sha256), className)
  }

  async #readWish(effect: Requested): Promise<{ wish?: RehearsalWish }> {
    const wish = deriveRehearsalWish(await this.readSettings(effect))
    return wish === undefined ? {} : { wish }
  }

  async #rehearse(effect: Requested, request: RunRequest, signal: AbortSignal): Promise<Response> {
    const { scope, mustFinish, lacksRollback, database } = request
    const { object, entry } = effect
    const { release, logs } = this.#init
    const checkRelease = (): void => {
      const reason = release.replaced()
      if (reason !== undefined) throw new Error(reason)
    }
    checkRelease()
    const settings = await this.readSettings(effect)
    const { limitMs = DEFAULT_REHEARSAL_LIMIT_MS } = settings
    const begun = performance.now()
    const onActivity = (activity: string): void => {
      // The rehearsal of a database is published at once. Otherwise the status could show this host as waiting for the other hosts,
      // while they are waiting for this rehearsal.
      this.#running = { object, quietUntil: database === undefined ? begun + QUIET_MS : begun, activity }
      this.#publish()
    }
    const order = {
      object,
      entry,
      scope,
      settings,
      limitMs,
      signal,
      onActivity,
      lacksRollback,
      directory: this.#directory,
      mayEndEarly: mustFinish !== true && database === undefined
    }
    logs.objects.info({ object, scope }, 'rehearsing the upgrade on a copy of the state')
    const { result, lists, details, isDataUnchanged } = await this.#rehearseParts(order, request).finally(() => {
      this.#running = undefined
      if (!this.#isClosed) this.#publish()
    })
    if (signal.aborted) return {}
    // A rehearsal that could not begin, as for the repair of a release that is down, would gain nothing from the rollback.
    const hasBegun = result.compared !== undefined || result.level !== undefined
    if (lacksRollback && hasBegun && !isDataUnchanged) return { needsRollback: true }
    const isRelease = settings.release !== undefined || database !== undefined
    if (result.level !== undefined && isRelease) await this.#checkCode(effect, begun, signal)
    if (signal.aborted) return {}
    // A result from a mixture of two releases says nothing about the version.
    checkRelease()
    await this.#offer(details)
    // The result is nested, because its `level` would replace the level of the log entry.
    logs.objects.info({ object, result }, 'the rehearsal has ended')
    return { result, lists }
  }

  async #compare(effect: Requested, request: CompareRequest, signal: AbortSignal): Promise<Response> {
    const { object } = effect
    const { objects, logs } = this.#init
    logs.objects.info({ object }, 'comparing the migrated data with the old data')
    this.intact.set(object, { attempt: request.attempt, at: Date.now() })
    const begun = performance.now()
    const compared = await this.comparisons.compare(effect, request, signal)
    const isLate = performance.now() - begun > BRIEF_COMPARISON_MS && !signal.aborted
    const outdated = isLate ? await objects.afterComparison(object).catch(errorMessage) : undefined
    return outdated === undefined ? await this.#report(compared, signal) : { outdated }
  }

  async #control({ object }: Requested, signal: AbortSignal): Promise<Response> {
    return await this.#report(await this.comparisons.control(object, signal), signal)
  }

  async #report(compared: Rehearsed | undefined, signal: AbortSignal): Promise<Response> {
    if (compared === undefined || signal.aborted) return {}
    const { result, lists, details } = compared
    const rehearsed = this.#details.get(details.object)
    // A clean comparison must not displace the examples of the rehearsal, unless those are of an earlier version or attempt.
    const isNews = lists.findings.length > 0 || rehearsed?.version !== details.version || rehearsed.isReal === true
    const offered = isNews ? this.#offer({ ...details, isReal: true }) : undefined
    // The service is down, and nobody asks for the details of a clean comparison at once.
    if (lists.findings.length > 0) await offered
    this.#init.logs.objects.info(
      { object: details.object, result },
      'the migrated data has been compared with the old data'
    )
    return { result, lists }
  }

  async #rehearseParts(order: RehearsalOrder, { database }: RunRequest): Promise<Rehearsed> {
    const { rehearseHosted, rehearseHostedDatabase } = await import('./hosted-rehearsal.ts')
    if (database === undefined) return await rehearseHosted(this.#init, order)
    const hasFiles = database === 'with files' && deriveRehearsalWish(order.settings)?.peers !== undefined
    const limitMs = await this.#readDatabaseLimit(order)
    return await rehearseHostedDatabase(this.#init, { ...order, limitMs }, hasFiles)
  }

  async #readDatabaseLimit({ object, entry }: RehearsalOrder): Promise<number> {
    const { core, loop } = this.#init
    const { version } = core.log.get(entry)!
    const { module } = await commandVersion(core.log.schemaOf(entry), object, version, (one) =>
      loop.bundles.codeOf(one)
    )
    const limitMs = parseDuration(readDescription(module)?.database?.limit ?? '')
    return Math.min(limitMs ?? DEFAULT_REHEARSAL_LIMIT_MS, MAX_LIMIT_MS)
  }

  /** @throws Error if a bundle was damaged, in which case the findings say nothing about the version */
  async #checkCode({ object, entry }: Requested, begun: number, signal: AbortSignal): Promise<void> {
    const { core, loop } = this.#init
    const repaired = loop.bundles.repair(core.log.schemaOf(entry).versions(object), begun)
    if ((await Promise.race([repaired, once(signal, 'abort')])) === true) throw new Error('a stored bundle was damaged')
  }

  async #offer(details: RehearsalDetails): Promise<void> {
    this.#details.set(details.object, details)
    await this.serveDetails()
  }

  /** Opens the socket of `upstart findings`, unless it is open. Never rejects. */
  async serveDetails(): Promise<void> {
    this.#socket ??= this.#openSocket()
    await this.#socket
  }

  async #openSocket(): Promise<Disposable | undefined> {
    const { options, logs } = this.#init
    try {
      const { serveFindings } = await import('./findings-socket.ts')
      return await serveFindings(options.data, () => this.details())
    } catch (error) {
      this.#socket = undefined
      logs.objects.warn({ reason: errorMessage(error) }, '"upstart findings" cannot show the details of the rehearsal')
      return undefined
    }
  }

  async #removeLeftovers(): Promise<void> {
    try {
      await (await import('./rehearsal-process.ts')).removeRehearsal(this.#directory)
    } catch (error) {
      const fields = { directory: this.#directory, reason: errorMessage(error) }
      this.#init.logs.objects.warn(fields, 'the copies of an interrupted rehearsal could not be deleted')
    }
  }
}
