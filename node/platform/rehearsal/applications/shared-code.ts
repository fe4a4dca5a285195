/**
 * Lets the states of a large application's rehearsal share the peer's spare directory of code (SPEC Y43). Only one version runs at a
 * time, so a state has the code while its version runs, and is parked otherwise.
 */
import { decodeModule } from '../../../../src/upgrade/module-names.ts'
import { SpareCode } from '../../applications/spare-code.ts'
import type { RehearsalPlan } from '../plan.ts'
import type { CodeLender, Run } from '../stage.ts'
import type { Inspector } from '../state/inspector.ts'

type LendingPlan = Pick<RehearsalPlan, 'object' | 'spareCodeIn' | 'next' | 'rollback' | 'isCorrected'>

export class SharedCode implements CodeLender {
  readonly #plan: LendingPlan
  readonly #spare: SpareCode
  readonly #inspector: Inspector
  /** The states that keep their code, because a `revert` may have to run in a copy of them. */
  readonly #whole = new Set<string>()

  /** Returns undefined unless the snapshot is parked. */
  static of(plan: LendingPlan, inspector: Inspector): SharedCode | undefined {
    const { spareCodeIn, object } = plan
    return spareCodeIn === undefined ? undefined : new SharedCode(plan, new SpareCode(spareCodeIn, object), inspector)
  }

  private constructor(plan: LendingPlan, spare: SpareCode, inspector: Inspector) {
    this.#plan = plan
    this.#spare = spare
    this.#inspector = inspector
  }

  async lendTo(run: Run, perform: (run: Run) => Promise<void>): Promise<void> {
    const { directory, version, from = directory } = run
    // A state whose parking was interrupted looks empty, and a migration would lose nothing there.
    if (this.#spare.isHalfParked(from)) await this.#reclaim(from)
    if (this.#whole.has(directory)) return await perform(run)
    await this.#spare.lendToParked(directory)
    const migrated: Run['migrated'] = async (outcome) => {
      if (version === this.#plan.next && this.#mayRevert(outcome.isDataChanged)) this.#whole.add(directory)
      await run.migrated?.(outcome)
    }
    try {
      await perform({ ...run, migrated })
    } catch (error) {
      // The failure of the run matters more than that of the cleanup.
      await Promise.allSettled([this.#reclaim(directory)])
      throw error
    }
    await this.#reclaim(directory)
  }

  onCopied(state: string, copy: string): void {
    if (this.#whole.has(state)) this.#whole.add(copy)
  }

  #mayRevert(isDataChanged: boolean | undefined): boolean {
    const { rollback, isCorrected } = this.#plan
    const hasRevert = decodeModule(rollback?.migration?.module ?? '').role === 'revert'
    return hasRevert && (isDataChanged === true || isCorrected === true)
  }

  async #reclaim(directory: string): Promise<void> {
    if (!this.#whole.has(directory))
      await this.#spare.reclaim(directory, (...given) => this.#inspector.run('parkState', ...given))
  }
}
