/** Remembers what the services of this host change in their data by merely starting (SPEC L55). The names in it may be users' data. */
import type { Resources } from '../../../peer/daemon/resources.ts'
import type { OwnChange } from '../findings.ts'

const STORE_KEY = 'own-changes'

/** The entries of the running version and of its successor. */
export type Step = readonly [from: string, to: string]

type Remembered = Readonly<Record<string, { step: Step; changes: readonly OwnChange[] }>>

/**
 * Whether a change will be the same at later starts, as emptying a table or writing the time into a row or a file is. A start that has expired
 * 300 rows may expire none tomorrow, and must not excuse a migration that loses four of them.
 */
const isLasting = ({ kind, count, of, files }: OwnChange): boolean =>
  count === of || (kind === 'changed' && (count === 1 || files !== undefined))

/**
 * Knowledge about a start applies only to the two versions between which it was observed. Each comparison passes on what it has seen
 * again, so a table that the application stops clearing is protected from the next release on.
 */
export class OwnChanges {
  readonly #store: Resources['store']
  #remembered: Remembered
  /** All that the last control of each object has shown. It is exact only for the attempt that follows at once. */
  readonly #justSeen = new Map<string, readonly OwnChange[]>()

  constructor({ store, snapshot }: Pick<Resources, 'store' | 'snapshot'>) {
    this.#store = store
    this.#remembered = (snapshot.get(STORE_KEY) ?? {}) as Remembered
  }

  list(object: string, [from]: Step, followsControl: boolean): readonly OwnChange[] {
    if (!followsControl) this.#justSeen.delete(object)
    const known = Object.hasOwn(this.#remembered, object) ? this.#remembered[object] : undefined
    return this.#justSeen.get(object) ?? (known?.step.includes(from) ? known.changes : [])
  }

  /** @param changes what the old version has changed by starting, together with the known changes that the comparison has seen again */
  onControlled(object: string, step: Step, changes: readonly OwnChange[]): void {
    this.#justSeen.set(object, changes)
    this.#remember(object, step, changes)
  }

  /** @param recurring the known changes that the comparison has seen again. Right after a control, most have had no time to recur. */
  onCompared(object: string, step: Step, recurring: readonly OwnChange[]): void {
    this.#remember(object, step, this.#justSeen.get(object) ?? recurring)
  }

  #remember(object: string, step: Step, all: readonly OwnChange[]): void {
    const changes = all.filter(isLasting)
    const { [object]: _, ...others } = this.#remembered
    const next = changes.length === 0 ? others : { ...others, [object]: { step, changes } }
    if (JSON.stringify(next) === JSON.stringify(this.#remembered)) return
    this.#store.commit({ put: [[STORE_KEY, next]], delete: [] })
    this.#remembered = next
  }
}
