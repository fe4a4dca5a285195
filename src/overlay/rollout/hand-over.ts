/**
 * Runs the hooks that have to agree before a server stops (SPEC X6, X7): first `leader`, then `beforeStop`. Every planned stop
 * passes through this step once it holds the permit, whether it is an upgrade, a restart or maintenance. The hooks run one at a
 * time, and the first refusal ends the hand-over.
 */
import { type Wait, wait } from '../../schedule/verdict.ts'
import { shortened } from '../../waiting-times.ts'
import type { Done, HookCommand } from '../protocol/events.ts'

/** The delays before `beforeStop` runs again after it has responded with "not yet", and after it has failed. */
const [NOT_YET_MS, BROKEN_MS] = [1_000, 30_000]

export type HandOverHook = Extract<HookCommand, { command: 'leader' | 'hand-over' }>

/** A `leader` hook that fails counts as `leader`, because that at worst delays the member. */
export type HandOverResult = 'pending' | 'agreed' | 'leader' | 'not yet' | 'failed'

export class HandOver {
  readonly #run: (hook: HandOverHook) => void
  /** The hook that is running, followed by the hooks that have not started. */
  #hooks: readonly HandOverHook[] = []
  #refusal: { kind: 'beforeStop' | 'hook'; sentence: string; until: number } | undefined

  constructor(run: (hook: HandOverHook) => void) {
    this.#run = run
  }

  get isRunning(): boolean {
    return this.#hooks.length > 0
  }

  /** Returns why the member must not request the permit again yet, or undefined if it may. */
  backOff(now: number): Wait | undefined {
    const refusal = this.#refusal
    if (refusal === undefined || now >= refusal.until) return undefined
    return wait(refusal.kind, {}, refusal.sentence, refusal.until - now)
  }

  /** Starts the first of the hooks. Returns false if there is none. */
  begin(hooks: readonly HandOverHook[]): boolean {
    this.#hooks = hooks
    if (hooks.length > 0) this.#run(hooks[0]!)
    return this.isRunning
  }

  /** Handles the exit of a hook, and ignores hooks that this hand-over is not waiting for. */
  onDone({ command, object, attempt, ok, declined, reason }: Done, now: number): HandOverResult {
    const [running, ...later] = this.#hooks
    if (running?.command !== command || running.object !== object || running.attempt !== attempt) return 'pending'
    if (command === 'leader' ? declined === true : ok) return this.begin(later) ? 'pending' : 'agreed'
    this.#hooks = []
    if (command === 'leader') return 'leader'
    this.#refusal =
      declined === true
        ? { kind: 'beforeStop', sentence: `waits until it is allowed to stop: ${reason}`, until: now + NOT_YET_MS }
        : { kind: 'hook', sentence: `cannot stop, and keeps running: ${reason}`, until: now + shortened(BROKEN_MS) }
    return declined === true ? 'not yet' : 'failed'
  }
}
