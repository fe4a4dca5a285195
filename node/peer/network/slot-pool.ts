/**
 * A bounded pool of slots (SPEC N20). When the pool is full, the least valuable slot is evicted, so idle clients that arrived
 * early cannot lock out operators or other clients.
 */

export interface SlotHolder {
  /** The peer or network that the slot is counted against. Eviction picks the holder with the most slots. */
  readonly holder: string
  /** Among a holder's slots, the slot with the lowest value is evicted. A slot whose value is Infinity is never evicted. */
  value(): number
  evict(): void
}

export class SlotPool {
  readonly #max: number
  /** The occupied slots in order of arrival. Ties are broken by evicting the oldest slot. */
  readonly #holders = new Set<SlotHolder>()

  constructor(max: number) {
    this.#max = max
  }

  /** Takes a slot, evicting another if necessary. Returns false if the pool is full and no slot can be evicted. */
  acquire(one: SlotHolder): boolean {
    if (this.#holders.size >= this.#max) {
      const evicted = this.#leastValuable()
      if (evicted === undefined) return false
      this.#holders.delete(evicted)
      evicted.evict()
    }
    this.#holders.add(one)
    return true
  }

  release(one: SlotHolder): void {
    this.#holders.delete(one)
  }

  #leastValuable(): SlotHolder | undefined {
    const counts = new Map<string, number>()
    for (const { holder } of this.#holders) counts.set(holder, (counts.get(holder) ?? 0) + 1)
    let found: SlotHolder | undefined
    let most: number = 0
    let least: number = Number.POSITIVE_INFINITY
    for (const one of this.#holders) {
      const count = counts.get(one.holder)!
      const value = one.value()
      if (value === Number.POSITIVE_INFINITY || count < most || (count === most && value >= least)) continue
      found = one
      most = count
      least = value
    }
    return found
  }
}
