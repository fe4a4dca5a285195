/**
 * Models the rows on one host's disk, and what the peer's commands do to them. As on a real host, a switch marks the directory that
 * it reads, `clean` turns a marked directory into an earlier state, and every other directory is deleted (SPEC L25).
 */

export type Rows = ReadonlySet<number>

export interface EarlierState {
  readonly name: string
  readonly rows: Rows
}

const MAX_STATES = 5

export class HostStates {
  /** The rows that clients have written, without those whose last copy the limit has evicted. */
  acknowledged = new Set<number>()
  /** Oldest first. */
  earlier: readonly EarlierState[] = []
  #directories = new Map<number, { rows: Set<number>; isMarked: boolean }>()

  copy(): HostStates {
    const copy = new HostStates()
    copy.acknowledged = new Set(this.acknowledged)
    copy.earlier = this.earlier
    copy.#directories = structuredClone(this.#directories)
    return copy
  }

  rowsOf(attempt: number | undefined): Rows {
    return this.#directories.get(attempt ?? 0)?.rows ?? new Set()
  }

  write(attempt: number, row: number): void {
    this.#directories.get(attempt)?.rows.add(row)
    this.acknowledged.add(row)
  }

  build(attempt: number, from: number | undefined, rows: Rows): void {
    const replaced = this.#directories.get(from ?? 0)
    if (replaced !== undefined) replaced.isMarked = true
    this.#directories.set(attempt, { rows: new Set(rows), isMarked: false })
  }

  abandon(attempt: number): void {
    this.#directories.delete(attempt)
  }

  clean(keep: number): void {
    for (const [attempt, { rows, isMarked }] of this.#directories) {
      if (attempt === keep) continue
      if (isMarked && attempt < keep) this.earlier = [...this.earlier, { name: `attempt-${attempt}`, rows }]
      this.#directories.delete(attempt)
    }
  }

  /** Enforces the limit, which never takes the newest state, and returns whether a state has gone. */
  evict(isHeld: (state: EarlierState) => boolean): boolean {
    const { earlier } = this
    if (earlier.length <= MAX_STATES) return false
    const lackOf = (state: EarlierState): number =>
      state.rows.difference(earlier[earlier.indexOf(state) + 1]!.rows).size
    const candidates = earlier.slice(0, -1).filter((one) => !isHeld(one))
    const [evicted] = candidates.sort((a, b) => lackOf(a) - lackOf(b))
    if (evicted === undefined) return false
    this.earlier = earlier.filter((one) => one !== evicted)
    this.acknowledged = this.acknowledged.difference(this.listDestroyed().intersection(evicted.rows))
    return true
  }

  /** Lists the acknowledged rows that are nowhere on the disk. */
  listDestroyed(): Rows {
    const copies = [...this.#directories.values(), ...this.earlier]
    return copies.reduce((missing, { rows }) => missing.difference(rows), this.acknowledged)
  }
}
