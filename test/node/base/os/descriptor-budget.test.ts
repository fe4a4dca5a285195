import assert from 'node:assert/strict'
import { type ClientSlot, DescriptorBudget } from '../../../../node/base/os/descriptor-budget.ts'

const BUSY = Number.POSITIVE_INFINITY

describe('the budget of file descriptors', () => {
  let limit = 0
  let own = 0
  let now = 0
  let open: Set<number>
  let isExhausted: boolean
  let budget: DescriptorBudget
  beforeEach(() => {
    ;[limit, own, now, open, isExhausted] = [256, 30, 0, new Set(), false]
    const measure = () => {
      if (isExhausted) throw Object.assign(new Error('too many open files'), { code: 'EMFILE' })
      return { limit, open: own + 2 * open.size }
    }
    budget = new DescriptorBudget(measure, () => now)
  })
  /** Connects clients with the ids from `first` on, and returns how many were admitted. */
  const connect = (first: number, count: number, idleSince: (id: number) => number): number =>
    Array.from({ length: count }, (_, at) => first + at).filter((id) => {
      const slot: ClientSlot = { descriptors: 2, idleSince: () => idleSince(id), evict: () => open.delete(id) }
      return budget.acquire(slot) && open.add(id)
    }).length

  it('closes the connection that has been idle the longest, and never a busy one', () => {
    connect(0, 64, (id) => (id === 0 ? BUSY : id === 1 ? 500 : id))
    assert.equal(budget.poll(), undefined)
    assert.equal(connect(64, 2, Number), 2)
    assert.deepEqual([...open].slice(0, 3), [0, 1, 4])
    assert.deepEqual(budget.poll(), { limit: 256, effect: 'closing' })
  })

  it('refuses clients instead of giving them the reserve, and reports that for five minutes', () => {
    assert.equal(
      connect(0, 100, () => BUSY),
      64
    )
    now = 299_000
    assert.deepEqual(budget.poll(), { limit: 256, effect: 'refusing' })
    now = 300_000
    assert.equal(budget.poll(), undefined)
  })

  it("the clients' share shrinks when the peer itself needs more", () => {
    connect(0, 64, Number)
    own = 120
    assert.equal(budget.poll()?.effect, 'closing')
    assert.equal(open.size, 36)
  })

  it('a process that cannot even measure is reported', () => {
    budget.poll()
    isExhausted = true
    assert.deepEqual(budget.poll(), { limit: 256, effect: 'refusing' })
  })

  it('a raised limit ends the shortage at once', () => {
    connect(0, 100, () => BUSY)
    limit = 65_536
    assert.equal(budget.poll(), undefined)
    assert.equal(
      connect(100, 1000, () => BUSY),
      1000
    )
  })
})
