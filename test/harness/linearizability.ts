/**
 * Checks whether the history of one key is linearizable, with the search of Wing and Gong. Some order of the operations, each
 * at one instant between its call and its reply, must explain every reply. Every write has a unique value, so the value
 * identifies what a compare-and-set expected. An operation without a reply may have taken effect at any time, or never.
 */
export type Operation = {
  what: string
  calledAt: number
  /** Infinity means that there was no reply, so the operation may not have taken effect. */
  repliedAt: number
  /** Returns the value after the operation, or undefined if the operation cannot give this reply on `value`. */
  apply(value: string | null): { value: string | null } | undefined
}

export function explain(operations: Operation[]): boolean {
  const refuted = new Set<string>()
  const search = (done: bigint, value: string | null): boolean => {
    const rest = operations.filter((_, i) => !(done & (1n << BigInt(i))))
    if (rest.every((one) => one.repliedAt === Number.POSITIVE_INFINITY)) return true
    const state = `${done}:${value}`
    if (refuted.has(state)) return false
    const firstReply = Math.min(...rest.map((one) => one.repliedAt))
    for (const [i, one] of operations.entries()) {
      if (done & (1n << BigInt(i)) || one.calledAt > firstReply) continue
      const next = one.apply(value)
      if (next && search(done | (1n << BigInt(i)), next.value)) return true
    }
    refuted.add(state)
    return false
  }
  return search(0n, null)
}
