/** Counts the calls and histories that a check has run, by method and by phase. */
import type { Call, Phase, Side } from '../model/model.ts'
import { mutatorsOf, type Specification } from '../model/specification.ts'

export interface CoverageRow {
  side: 'old' | 'new'
  method: string
  phase: Phase
  served: number
  refused: number
}

export class Coverage {
  calls = 0
  histories = 0
  /** The number of steps in the longest history since this field was last reset. */
  longest = 0
  readonly #rows: Record<Side, Map<string, Record<Phase, CoverageRow> & { name: string; isMutator: boolean }>>
  /** The ordered pairs of mutators that have been called one after the other. */
  readonly #followed = new Set<string>()
  #last = ''

  constructor(spec: Specification) {
    const rowsOf = (side: Side) => {
      const mutators = mutatorsOf(spec[side])
      const row = (method: string, phase: Phase) => ({ side, method, phase, served: 0, refused: 0 })
      return new Map(
        Object.keys(spec[side].methods).map((method) => [
          method,
          {
            name: `${side}.${method}`,
            isMutator: mutators.includes(method),
            before: row(method, 'before'),
            after: row(method, 'after')
          }
        ])
      )
    }
    this.#rows = { old: rowsOf('old'), new: rowsOf('new') }
  }

  /** Records the start of a history. @param steps the number of steps in that history */
  begin(steps = 0): void {
    this.histories += 1
    this.longest = Math.max(this.longest, steps)
    this.#last = ''
  }

  call({ side, method }: Call, phase: Phase, refused: boolean): void {
    this.calls += 1
    const { name, isMutator, [phase]: row } = this.#rows[side].get(method)!
    if (refused) row.refused += 1
    else row.served += 1
    if (!isMutator) return
    if (this.#last !== '') this.#followed.add(`${this.#last} → ${name}`)
    this.#last = name
  }

  rows(): CoverageRow[] {
    return this.#methods().flatMap(({ before, after }) => [before, after])
  }
  /** The number of ordered mutator pairs that have been called one after the other, and the number of possible pairs. */
  get interleavings(): { seen: number; all: number } {
    return { seen: this.#followed.size, all: this.#methods().filter(({ isMutator }) => isMutator).length ** 2 }
  }

  #methods() {
    return [...this.#rows.old.values(), ...this.#rows.new.values()]
  }
}
