/** Makes up for a health check that gets only a 4xx, by requesting `/` once when a release or a restart begins to serve (SPEC Y52). */
import { setTimeout as delay } from 'node:timers/promises'
import type { FrontPage } from '../../../../src/overlay/protocol/annex-reports.ts'
import { NotStarted } from '../../../base/os/not-started.ts'
import { truncateText } from '../../../peer/status/problems/published-faults.ts'
import { type PageResult, requestFrontPage, type Started } from './front-page-request.ts'

/** The key of the reports in the peer's store. */
export const FRONT_PAGES = 'front-pages'

/** A first request may have to compile the page. Without `overlap`, the clients wait meanwhile. */
const NEW_PROCESS_MS = 10_000
/** The old process may hang, and must not hold up its own repair for long. */
const OLD_PROCESS_MS = 5_000
/** A web server gives the 404 by itself, and these statuses until the process behind it has started. */
const STARTING: ReadonlySet<number | undefined> = new Set([502, 503])
const RETRY_DELAYS_MS = [100, 500, 1_500, 3_000]

export type FrontPageReports = Record<string, FrontPage>

export interface FrontPagesInit {
  stored: FrontPageReports
  /** Stores and publishes the reports. */
  changed(reports: FrontPageReports): void
  /** Returns the committed version of an object, or undefined before its first installation. */
  versionOf(object: string): number | undefined
  isRollback(object: string, version: number): boolean
  /** @default requestFrontPage */
  request?: typeof requestFrontPage
}

/** How the process before a new one has done. It is `none` if there was no process to ask. */
type Before = 'works' | 'fails' | 'silent' | 'none'

/**
 * Keeps one report for each application with a weak check. A failure can refuse only a process that has had no client yet, and only in
 * favour of one that serves and whose page is not known to fail. Nothing here stops or restarts a process that serves.
 */
export class FrontPages {
  readonly #init: FrontPagesInit
  readonly #request: typeof requestFrontPage
  readonly #reports: Map<string, FrontPage>
  /** What was observed just before the old process stopped for an attempt, or for a restart. */
  readonly #beforeUpgrade = new Map<string, { attempt: number; before: Before }>()
  readonly #beforeRestart = new Map<string, Before>()
  /** The objects whose old process has to be asked even though its own check is not weak. */
  readonly #uncompared = new Set<string>()
  /** The report that returns if the process that was judged last never serves. */
  readonly #displaced = new Map<
    string,
    { by: Started['process']; version: number | undefined; report: FrontPage | undefined }
  >()

  constructor(init: FrontPagesInit) {
    this.#init = init
    this.#request = init.request ?? requestFrontPage
    this.#reports = new Map(Object.entries(init.stored))
  }

  async beforeUpgrade(object: string, attempt: number, old: Started | undefined): Promise<void> {
    const isNeedless = old !== undefined && old.process.hasWeakCheck !== true && !this.#uncompared.has(object)
    if (!isNeedless) this.#beforeUpgrade.set(object, { attempt, before: await this.#askOld(old) })
  }

  /** Judges a version that has started after the old one has stopped. @throws if it must not be committed */
  async beforeCommit(object: string, attempt: number, next: Started): Promise<void> {
    await this.#judge(object, next, async () => {
      if (this.#init.versionOf(object) === undefined) return 'none'
      const known = this.#beforeUpgrade.get(object)
      if (known?.attempt === attempt) return known.before
      if (this.#init.isRollback(object, next.version)) return 'none'
      this.#uncompared.add(object)
      throw new NotStarted('GET / has failed, so the upgrade is repeated to see whether the old version fails too')
    })
    this.#uncompared.delete(object)
  }

  /** Judges a process that has started next to the old one, for a version or a restart. @throws if it must not take over */
  beforeTakeOver(object: string, next: Started, serving: () => Started | undefined): Promise<void> {
    return this.#judge(object, next, () => this.#askOld(serving()))
  }

  async beforeRestart(object: string, old: Started | undefined): Promise<void> {
    // A restart is announced again when the old process has stopped.
    if (old === undefined && this.#beforeRestart.has(object)) return
    const isWeak = old?.process.hasWeakCheck === true
    this.#beforeRestart.set(object, isWeak ? await this.#askOld(old) : 'none')
  }

  /** The old process is gone, so a failure is only reported. A start after a crash or a reboot only checks an earlier server error. */
  async afterStart(object: string, process: Started['process']): Promise<void> {
    this.onServing(object, process)
    const before = this.#beforeRestart.get(object)
    this.#beforeRestart.delete(object)
    if (process.hasWeakCheck !== true) return this.#set(object, undefined)
    const version = this.#init.versionOf(object)!
    const { status, failure } = this.#find(object, version) ?? {}
    // A request without a response may be what has crashed the process.
    const hadServerError = failure !== undefined && status !== undefined
    // The peer may have crashed between judging a version and committing it.
    const isOfOther = (this.#reports.get(object)?.version ?? version) !== version
    const isDue = hadServerError || isOfOther
    if (before === undefined && !isDue) return
    this.#report(object, version, await this.#askNew({ version, process }), before ?? (isOfOther ? 'none' : 'fails'))
  }

  onServing(object: string, process: Started['process']): void {
    const displaced = this.#displaced.get(object)
    this.#displaced.delete(object)
    if (displaced === undefined || displaced.by === process) return
    if (displaced.version === this.#init.versionOf(object)) this.#set(object, displaced.report)
  }

  /** A client has requested the page successfully. */
  onServed(object: string, version: number, status: number): void {
    const { failure, ...report } = this.#find(object, version) ?? { version }
    if (failure !== undefined) this.#set(object, { ...report, status })
  }

  onRemoved(object: string): void {
    this.#set(object, undefined)
  }

  async #judge(object: string, next: Started, compare: () => Promise<Before>): Promise<void> {
    const { version, process } = next
    const result = process.hasWeakCheck === true ? await this.#askNew(next) : undefined
    const before = result?.failure === undefined ? 'none' : await compare()
    const running = this.#init.versionOf(object)
    const report = this.#find(object, running)
    const isOldBetter = before === 'silent' ? report?.failure === undefined : before === 'works'
    // The operator may need a rollback for a fault that is worse than this page.
    const isRollingBack = version !== running && this.#init.isRollback(object, version)
    if (isOldBetter && !isRollingBack) throw new Error(result!.failure)
    // The report is stored before the commit, so that no crash leaves the new version without it.
    if ((report ?? result) !== undefined) this.#displaced.set(object, { by: process, version: running, report })
    if (result === undefined) this.#set(object, undefined)
    else this.#report(object, version, result, before)
  }

  async #askNew(next: Started): Promise<PageResult & Pick<FrontPage, 'healthStatus'>> {
    const end = performance.now() + NEW_PROCESS_MS
    let result = await this.#request(next, NEW_PROCESS_MS)
    for (const delayMs of RETRY_DELAYS_MS) {
      const leftMs = Math.floor(end - performance.now() - delayMs)
      if (result.failure === undefined || leftMs <= 0) break
      if (!STARTING.has(result.status)) break
      await delay(delayMs)
      const again = await this.#request(next, leftMs)
      // A retry that runs out of time does not take back the error.
      if ((again.status ?? again.failure) !== undefined) result = again
    }
    const { healthStatus } = next.process
    return { ...result, ...(healthStatus !== undefined && { healthStatus }) }
  }

  async #askOld(old: Started | undefined): Promise<Before> {
    if (old === undefined) return 'none'
    const { status, failure } = await this.#request(old, OLD_PROCESS_MS)
    if (failure !== undefined) return 'fails'
    return status === undefined ? 'silent' : 'works'
  }

  #report(object: string, version: number, { failure: text, ...response }: PageResult, before: Before): void {
    const running = this.#init.versionOf(object)
    const earlier = this.#find(object, running)?.failure
    const isUnobserved = text === undefined && response.status === undefined
    if (isUnobserved && this.#find(object, version)?.failure !== undefined) return
    if (text === undefined) return this.#set(object, { version, ...response })
    // A restart or a release that changes nothing must not end a problem.
    const wasProblem = earlier !== undefined && earlier.isInherited !== true
    const failure: NonNullable<FrontPage['failure']> = { text: truncateText(text) }
    if (before === 'fails' && !wasProblem) failure.isInherited = true
    this.#set(object, { version, ...response, failure })
  }

  #find(object: string, version: number | undefined): FrontPage | undefined {
    const report = this.#reports.get(object)
    return report?.version === version ? report : undefined
  }

  #set(object: string, report: FrontPage | undefined): void {
    if (report !== undefined) this.#reports.set(object, report)
    else if (!this.#reports.delete(object)) return
    this.#init.changed(Object.fromEntries(this.#reports))
  }
}
