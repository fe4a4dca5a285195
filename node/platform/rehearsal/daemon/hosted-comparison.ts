/** Connects the comparison of the real data (SPEC L55) to the running peer: its states, its processes, its code, and the limits of its host. */

import { dirname, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { errorMessage } from '../../../../src/error-codes.ts'
import { DEFAULT_REHEARSAL_LIMIT_MS } from '../../../../src/upgrade/bundle-facts.ts'
import type { RehearsalSettings } from '../../../../src/upgrade/rehearsal-settings.ts'
import { makeDirectories } from '../../../base/files/directories.ts'
import { readDescription } from '../../../peer/bundles/description-file.ts'
import type { ObjectProcess } from '../../../peer/process-protocol/host.ts'
import { commandVersion } from '../../../peer/processes/chain-plan.ts'
import { openMask } from '../../../peer/processes/process-secrets.ts'
import { pauseObjects } from '../../backups/paused-objects.ts'
import { RealComparison } from '../real-comparison.ts'
import type { RehearsalReport } from '../report.ts'
import { type RehearsingPeer, reverseHosted } from './hosted-rehearsal.ts'
import { neededBytes } from './needed-space.ts'
import type { OwnChanges, Step } from './own-changes.ts'
import { describeReport, type Rehearsed } from './results.ts'

/** The new version may have run a timer before it was paused. The old version gets this long to do the same. */
const CONTROL_IDLE_MS = 1_000

export interface ComparisonOrder {
  object: string
  /** The hash of the entry that is being installed. */
  entry: string
  /** The attempt that holds the migrated data. */
  attempt: number
  settings: RehearsalSettings
  /** A new directory for temporary files. The caller deletes it. */
  directory: string
  ownChanges: OwnChanges
}

/** Compares one attempt with the current state, and then, if the core asks for it, watches what the old version does by starting. */
export class HostedComparison implements AsyncDisposable {
  readonly #peer: RehearsingPeer
  readonly #order: ComparisonOrder
  readonly #step: Step
  readonly #after: string
  readonly #comparison: RealComparison
  readonly #mask: (text: string) => string
  #warmed: Promise<void> | undefined
  #recurring: RehearsalReport['ownChanges']

  static async open(peer: RehearsingPeer, order: ComparisonOrder): Promise<HostedComparison> {
    const { log, objects } = peer.core
    const entries = [order.entry, objects.get(order.object)!.state.current!.entry]
    const codeOf = (hash: string) =>
      commandVersion(log.schemaOf(hash), order.object, log.get(hash)!.version, (one) => peer.loop.bundles.codeOf(one))
    return new HostedComparison(peer, order, await Promise.all(entries.map(codeOf)))
  }

  private constructor(
    peer: RehearsingPeer,
    order: ComparisonOrder,
    versions: Awaited<ReturnType<typeof commandVersion>>[]
  ) {
    const { core, host, objects } = peer
    const { object, entry, attempt, settings, directory: work } = order
    if (host.warmInspection === undefined) throw new Error('this host cannot inspect states')
    const current = core.objects.get(object)!.state.current!
    this.#peer = peer
    this.#order = order
    this.#step = [current.entry, entry]
    this.#after = objects.directoryOf(object, attempt)
    // An example quotes a row, which may hold a secret.
    const files = versions.flatMap(({ needs }) => needs?.files ?? [])
    this.#mask = openMask({ files }, readDescription(versions[0]!.module)?.program?.environment?.file)
    for (const one of [work, this.#after]) makeDirectories(one)
    this.#comparison = new RealComparison({
      host: { warmInspection: host.warmInspection.bind(host) },
      states: { before: objects.directoryOf(object, current.attempt), after: this.#after },
      work,
      declared: settings,
      isConverted: settings.hasForm === true,
      code: [...new Set(versions.map(({ module }) => dirname(module)))],
      reserveBytes: neededBytes(0)
    })
  }

  get #limitMs(): number {
    return Math.ceil(this.#order.settings.limitMs ?? DEFAULT_REHEARSAL_LIMIT_MS)
  }

  #limit(signal: AbortSignal): AbortSignal {
    return AbortSignal.any([signal, AbortSignal.timeout(this.#limitMs)])
  }

  /** An attempt that has gone back to waiting is warmed again. */
  warm(): Promise<void> {
    this.#warmed ??= this.#comparison.warm()
    return this.#warmed
  }

  async compare(followsControl: boolean, cancelled: AbortSignal): Promise<Rehearsed> {
    const { object, ownChanges, entry, settings, directory } = this.#order
    const signal = this.#limit(cancelled)
    const reversal = { object, entry, settings, directory: join(directory, 'reversed'), signal }
    const report = await this.#whilePaused(this.#peer.objects.proving(object), () =>
      this.#comparison.compare({
        signal,
        ownChanges: ownChanges.list(object, this.#step, followsControl),
        roundTrip: () => reverseHosted(this.#peer, { ...reversal, limitMs: this.#limitMs }, this.#after)
      })
    )
    this.#recurring = report.ownChanges
    if (report.obstacle === null) ownChanges.onCompared(object, this.#step, report.ownChanges ?? [])
    return this.#describe(report)
  }

  /** Must resolve before the old version starts. */
  beginControl(cancelled: AbortSignal): Promise<void> {
    return this.#comparison.keepOriginals(this.#limit(cancelled))
  }

  /** @param old has started, and has had no call, because whatever a client deletes would count as its own change */
  async endControl(old: ObjectProcess, cancelled: AbortSignal): Promise<Rehearsed> {
    const signal = this.#limit(cancelled)
    await old.health()
    await delay(CONTROL_IDLE_MS, undefined, { signal })
    const { ownChanges, report } = await this.#whilePaused(old, () => this.#comparison.learnOwnChanges(signal))
    this.#order.ownChanges.onControlled(this.#order.object, this.#step, [...ownChanges, ...(this.#recurring ?? [])])
    return this.#describe(report)
  }

  /** The comparison reports an obstacle if a database changes while it reads, so a process that cannot be paused may still pass. */
  async #whilePaused<Result>(process: ObjectProcess | undefined, read: () => Promise<Result>): Promise<Result> {
    const { options, logs } = this.#peer
    const findOwn = async (): Promise<number[]> => (await process?.pids?.()) ?? []
    const pause = await pauseObjects(options.data, this.#limitMs, findOwn).catch((error: unknown) => {
      const fields = { object: this.#order.object, reason: errorMessage(error) }
      logs.objects.warn(fields, 'the service could not be paused for the comparison of its data')
    })
    try {
      return await read()
    } finally {
      await pause?.end()
    }
  }

  #describe(report: RehearsalReport): Rehearsed {
    const { object, entry, settings } = this.#order
    const { version } = this.#peer.core.log.get(entry)!
    const findings = report.findings.map((one) => ({ ...one, examples: one.examples.map(this.#mask) }))
    // This scope keeps other peers from taking the result for a full rehearsal and skipping their own.
    const kind = { scope: 'conversions', mustCompareData: true, isReal: true } as const
    const subject = { ...kind, object, version, isRelease: settings.release !== undefined, limitMs: this.#limitMs }
    const described = describeReport(subject, { ...report, findings }, [])
    const { changed } = this.#comparison
    return changed.length === 0 ? described : { ...described, lists: { ...described.lists, changed } }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#comparison[Symbol.asyncDispose]()
  }
}
