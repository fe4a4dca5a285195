/**
 * The turn for the pause of a backup (SPEC X24). A paused server is as good as down for its cluster, so the pause takes the group's
 * permit. A missing backup is the greater risk, however, so the backup goes ahead if it does not get its turn in time.
 */
import { formatDuration } from '../../../src/schedule/duration.ts'
import { shortened } from '../../../src/waiting-times.ts'
import { type HostTurn, NO_REASON, takeHostTurn } from './host-turn.ts'

/** Clusters elect a new leader only after several missed heartbeats, which are typically 100 ms apart. */
const HARMLESS_PAUSE_MS = 100
const PATIENCE_MS = 10 * 60_000

export class BackupTurn {
  /** Says why the backup went ahead without its turn, if it did. */
  note: string | undefined
  readonly #data: string
  readonly #say: (text: string) => void
  readonly #patienceMs: number
  #hasAsked = false
  #turn: HostTurn | undefined

  constructor(data: string, say: (text: string) => void, patienceMs = shortened(PATIENCE_MS)) {
    this.#data = data
    this.#say = say
    this.#patienceMs = patienceMs
  }

  async take(expectedMs: number): Promise<boolean> {
    if (this.#hasAsked || expectedMs < HARMLESS_PAUSE_MS) return false
    this.#hasAsked = true
    const turn = await takeHostTurn({
      ...{ data: this.#data, purpose: 'backup', note: '', unlessLeader: false, isForced: false },
      waitMs: this.#patienceMs,
      waiting: (reason) => this.#say(`waiting: ${reason || NO_REASON}`)
    })
    if (!('outcome' in turn)) this.#turn = turn
    else {
      const waited = `this host did not get its turn within ${formatDuration(this.#patienceMs)} (${turn.reason})`
      this.note = `the servers were paused without their group's permit, because ${turn.outcome === 'time is over' ? waited : turn.reason}`
    }
    return true
  }

  end(): void {
    this.#turn?.end()
    this.#turn = undefined
  }
}
