/** Performs the core's requests to compare a real migration (SPEC L55), and deletes the copies that they leave. */

import { randomUUID } from 'node:crypto'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { errorMessage } from '../../../../src/error-codes.ts'
import { haltedBy, notComparedId } from '../../../../src/upgrade/peer-rehearsal.ts'
import type { RehearsalSettings } from '../../../../src/upgrade/rehearsal-settings.ts'
import { removeGradually } from '../../../base/files/gradual-removal.ts'
import type { ComparisonOrder } from './hosted-comparison.ts'
import type { RehearsingPeer } from './hosted-rehearsal.ts'
import type { Rehearsed } from './results.ts'

const NOT_RUN = 'the migrated data was not compared, because the comparison could not be run'

/** It loads no further code, because that may be what has failed. */
function describeFailure(object: string, version: number, reason: string): Rehearsed {
  const finding = { id: notComparedId(object, 'error'), rank: 'unknown', level: 'data', text: NOT_RUN } as const
  const { id, rank } = finding
  return {
    result: { version, scope: 'conversions', ...haltedBy([finding]), notes: [], skipped: [NOT_RUN] },
    lists: { findings: [finding], notCompared: [NOT_RUN] },
    isDataUnchanged: false,
    details: {
      object,
      version,
      compared: 'nothing',
      findings: [{ id, rank, summary: NOT_RUN, halts: true, examples: [], declaration: null }],
      failures: [{ step: 'the rehearsal itself', reason, output: [] }],
      skipped: [NOT_RUN],
      ignored: []
    }
  }
}

/**
 * A service is down while its data is compared. A comparison therefore waits for no other, is never retried, and does not wait for
 * the removal of its copies.
 */
export class Comparisons {
  readonly #peer: RehearsingPeer
  readonly #directory: string
  /** Resolves when the copies that a crash has left are deleted. */
  readonly #cleaned: Promise<void> | undefined
  /** Each comparison, until its copies are deleted. */
  readonly #running = new Set<Promise<unknown>>()

  constructor(peer: RehearsingPeer) {
    this.#peer = peer
    this.#directory = join(peer.options.data, 'host', 'comparisons')
    if (existsSync(this.#directory)) this.#cleaned = this.#remove(this.#directory)
  }

  /** Never rejects. A comparison that cannot run has a result that waits for the operator. */
  run(
    order: Omit<ComparisonOrder, 'settings' | 'directory'>,
    readSettings: () => Promise<RehearsalSettings>
  ): Promise<Rehearsed> {
    const { version } = this.#peer.core.log.get(order.entry)!
    const directory = join(this.#directory, randomUUID())
    const compare = async (): Promise<Rehearsed> => {
      const { compareHosted } = await import('./hosted-comparison.ts')
      await this.#cleaned
      return await compareHosted(this.#peer, { ...order, directory, settings: await readSettings() })
    }
    const compared = compare().catch((error: unknown) => describeFailure(order.object, version, errorMessage(error)))
    const removed = compared.then(() => this.#remove(directory)).finally(() => this.#running.delete(removed))
    this.#running.add(removed)
    return compared
  }

  /** Resolves when all copies are deleted. The caller has cancelled the comparisons. */
  async close(): Promise<void> {
    await Promise.all([this.#cleaned, ...this.#running])
  }

  async #remove(directory: string): Promise<void> {
    try {
      // The application is about to start, and may need the space.
      if (existsSync(directory)) await removeGradually(directory, { isUrgent: () => true })
    } catch (error) {
      const fields = { directory, reason: errorMessage(error) }
      this.#peer.logs.objects.warn(fields, 'the copies for the comparison of a migration could not be deleted')
    }
  }
}
