/** The source of the problems of a server that its record does not show: a kill at a stop, a withheld restart and flapping (SPEC X4). */
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import type { OwnProblem } from '../../status/problems/kinds.ts'

/** The store key. The kill usually happens while the peer exits, so only its next run can report it. */
export const SERVER_KILLS = 'server-kills'
/** A kill counts as a problem for this long. */
const KILL_MS = 24 * 3_600_000

/** What the process of a server shows. The process of any other object has neither field. */
export interface TroubledProcess {
  /** Resolves with the reason if the server has to be killed when it is stopped. Otherwise it never settles. */
  readonly killedAtStop?: Promise<string>
  /** Set while the `alive` hook fails and the server is left running all the same. */
  readonly withheldRestart?: { canProbe: boolean; isReady?: true; reason: string } | undefined
}

/** The last kill of each object. `at` is a Unix time in milliseconds. */
export type ServerKills = Record<string, { at: number; reason: string }>

export interface ServerTroublesInit {
  core: Pick<PeerQueries, 'objects' | 'now'>
  processOf(object: string): object | undefined
  stored: ServerKills
  store(kills: ServerKills): void
  /** Returns the wall-clock time in milliseconds. */
  now(): number
}

export class ServerTroubles {
  readonly #init: ServerTroublesInit
  readonly #watched = new WeakSet<object>()
  #kills: ServerKills

  constructor(init: ServerTroublesInit) {
    this.#init = init
    this.#kills = init.stored
  }

  /** Called after each step of the core, so that no process starts and stops unseen. */
  onSettled(): void {
    for (const [object, process] of this.#processes()) {
      if (this.#watched.has(process)) continue
      this.#watched.add(process)
      void process.killedAtStop?.then((reason) => this.#onKilled(object, reason))
    }
  }

  *problems(): Iterable<OwnProblem> {
    for (const [object, { at, reason: detail }] of Object.entries(this.#kills)) {
      const since = new Date(at).toISOString()
      if (this.#init.now() - at < KILL_MS)
        yield { kind: 'stop-killed', subject: { object }, severity: 'poor', facts: {}, since, detail }
    }
    for (const [object, { withheldRestart }] of this.#processes()) {
      if (withheldRestart === undefined) continue
      const { reason: detail, ...facts } = withheldRestart
      // If the hook cannot run, or `ready` contradicts it, the server may be perfectly healthy.
      const severity = facts.canProbe ? 'bad' : 'poor'
      yield { kind: 'restart-withheld', subject: { object }, severity, facts, detail }
    }
    const { core } = this.#init
    for (const [object, { server, state }] of core.objects) {
      const detail = server?.readiness?.findFlapping(core.now)
      if (detail === undefined) continue
      yield {
        kind: 'flapping',
        subject: { object, version: state.current!.version },
        severity: 'poor',
        facts: {},
        detail
      }
    }
  }

  *#processes(): Iterable<[object: string, process: TroubledProcess]> {
    for (const [object, { server }] of this.#init.core.objects) {
      const process = server === undefined ? undefined : this.#init.processOf(object)
      if (process !== undefined) yield [object, process]
    }
  }

  #onKilled(object: string, reason: string): void {
    // The core records a kill for an upgrade, and halts the roll-out.
    if (this.#init.core.objects.get(object)?.state.phase.name === 'draining') return
    this.#kills = { ...this.#kills, [object]: { at: this.#init.now(), reason } }
    this.#init.store(this.#kills)
  }
}
