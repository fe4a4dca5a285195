/** Performs the core's requests to compare an object's real data (SPEC L55), and deletes the files that they leave. */

import { randomUUID } from 'node:crypto'
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { errorMessage } from '../../../../src/error-codes.ts'
import { failedComparisonId, haltedBy } from '../../../../src/upgrade/peer-rehearsal.ts'
import type { RehearsalSettings } from '../../../../src/upgrade/rehearsal-settings.ts'
import { removeGradually } from '../../../base/files/gradual-removal.ts'
import type { AttemptId, DataComparisons } from '../../../peer/daemon/objects/extension.ts'
import type { ObjectProcess } from '../../../peer/process-protocol/host.ts'
import { endSurvivors } from '../../../peer/processes/orphans.ts'
import type { HostedComparison } from './hosted-comparison.ts'
import type { RehearsingPeer } from './hosted-rehearsal.ts'
import { OwnChanges } from './own-changes.ts'
import type { Rehearsed } from './results.ts'

const NOT_RUN = 'the migrated data was not compared, because the comparison could not be run'

/** It loads no further code, because that may be what has failed. */
function describeFailure(object: string, version: number, reason: string): Rehearsed {
  const finding = { id: failedComparisonId(object, 'error'), rank: 'unknown', level: 'data', text: NOT_RUN } as const
  const { id, rank } = finding
  return {
    result: {
      version,
      scope: 'conversions',
      comparison: 'done',
      ...haltedBy([finding]),
      notes: [],
      skipped: [NOT_RUN]
    },
    lists: { findings: [finding], notCompared: [NOT_RUN] },
    isDataUnchanged: false,
    details: {
      object,
      version,
      compared: 'nothing',
      findings: [{ id, rank, summary: NOT_RUN, halts: true, examples: [], declaration: null }],
      failures: [{ step: 'the comparison itself', reason, output: [] }],
      skipped: [NOT_RUN],
      ignored: []
    }
  }
}

/** What the comparison of one attempt holds, from its preparation until either version serves. */
interface Session {
  readonly attempt: number
  readonly directory: string
  /** Resolves with undefined if the service has no data. */
  readonly opened: Promise<HostedComparison | undefined>
  /** The core's request for a control, which the next start of the object fulfils. */
  control?: { signal: AbortSignal; resolve(judged: Rehearsed | undefined): void }
}

/**
 * A service is down while its data is compared. A comparison therefore loads its code and starts its process while the old version
 * serves, waits for no other, and does not wait for the removal of its files.
 */
export class Comparisons implements DataComparisons {
  readonly #peer: RehearsingPeer
  readonly #readSettings: (object: string, entry: string) => Promise<RehearsalSettings>
  readonly #directory: string
  readonly #ownChanges: OwnChanges
  readonly #sessions = new Map<string, Session>()
  /** The sessions that have ended, including those that a crash has left, until their files are deleted. */
  readonly #removals = new Set<Promise<unknown>>()

  constructor(peer: RehearsingPeer, readSettings: (object: string, entry: string) => Promise<RehearsalSettings>) {
    this.#peer = peer
    this.#readSettings = readSettings
    this.#ownChanges = new OwnChanges(peer)
    this.#directory = join(peer.options.data, 'host', 'comparisons')
    if (existsSync(this.#directory))
      for (const one of readdirSync(this.#directory)) this.#remove(join(this.#directory, one))
  }

  async prepare({ object, attempt }: AttemptId): Promise<void> {
    const { state, host } = this.#peer.core.objects.get(object)!
    if (!('entry' in state.phase) || host.rehearsals?.mayCompare(state) !== true) return
    const session = this.#open(object, state.phase.entry, attempt)
    try {
      await (await session.opened)?.warm()
    } catch {
      // The comparison tries again, and reports the failure if it recurs. A later attempt may have its own session by now.
      if (this.#sessions.get(object) === session) this.release(object)
    }
  }

  #open(object: string, entry: string, attempt: number): Session {
    const known = this.#sessions.get(object)
    if (known?.attempt === attempt) return known
    this.release(object)
    const directory = join(this.#directory, randomUUID())
    const open = async (): Session['opened'] => {
      const settings = await this.#readSettings(object, entry)
      if (settings.release?.data.length === 0) return undefined
      const { HostedComparison } = await import('./hosted-comparison.ts')
      const order = { object, entry, attempt, settings, directory, ownChanges: this.#ownChanges }
      return await HostedComparison.open(this.#peer, order)
    }
    const session = { attempt, directory, opened: open() }
    this.#sessions.set(object, session)
    return session
  }

  /** Never rejects, and resolves with undefined if the service has no data. */
  async compare(
    { object, entry }: { object: string; entry: string },
    { attempt, followsControl }: { attempt: number; followsControl: boolean },
    signal: AbortSignal
  ): Promise<Rehearsed | undefined> {
    try {
      return await (await this.#open(object, entry, attempt).opened)?.compare(followsControl, signal)
    } catch (error) {
      return describeFailure(object, this.#peer.core.log.get(entry)!.version, errorMessage(error))
    }
  }

  /** Resolves after the next start of the object, with undefined if that start has shown nothing. */
  control(object: string, signal: AbortSignal): Promise<Rehearsed | undefined> {
    const session = this.#sessions.get(object)
    return new Promise((resolve) => {
      if (session === undefined) resolve(undefined)
      else session.control = { signal, resolve }
    })
  }

  async watchStart<Result extends { process: ObjectProcess }>(object: string, start: () => Promise<Result>) {
    const { control, opened } = this.#sessions.get(object) ?? {}
    if (control === undefined || control.signal.aborted) return await start()
    const giveUp = (error: unknown): undefined =>
      void this.#peer.logs.objects.warn({ object, reason: errorMessage(error) }, 'the start could not be watched')
    try {
      const comparison = (await opened)!
      const isWatched = await comparison.beginControl(control.signal).then(() => true, giveUp)
      const started = await start()
      if (isWatched) control.resolve(await comparison.endControl(started.process, control.signal).catch(giveUp))
      return started
    } finally {
      this.release(object)
    }
  }

  release(object: string): void {
    const session = this.#sessions.get(object)
    if (session === undefined) return
    this.#sessions.delete(object)
    session.control?.resolve(undefined)
    // A session that could not be opened has nothing to end, and `compare` reports why.
    const ended = Promise.allSettled([session.opened.then((one) => one?.[Symbol.asyncDispose]())])
    this.#remove(session.directory, ended)
  }

  /** Resolves when all files are deleted. The caller has cancelled the comparisons. */
  async close(): Promise<void> {
    for (const object of [...this.#sessions.keys()]) this.release(object)
    await Promise.all(this.#removals)
  }

  #remove(directory: string, unused?: Promise<unknown>): void {
    const remove = async (): Promise<void> => {
      await unused
      if (!existsSync(directory)) return
      // A crash of the peer may have left the processes of a reverse migration.
      const reversed = join(directory, 'reversed')
      if (existsSync(reversed)) await endSurvivors(reversed, undefined, () => undefined)
      // The application has just started, and may need the space.
      await removeGradually(directory, { isUrgent: () => true })
    }
    const warn = (error: unknown): void =>
      this.#peer.logs.objects.warn(
        { directory, reason: errorMessage(error) },
        'the files of a comparison could not be deleted'
      )
    const removal = remove()
      .catch(warn)
      .finally(() => this.#removals.delete(removal))
    this.#removals.add(removal)
  }
}
