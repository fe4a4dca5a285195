import assert from 'node:assert/strict'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'
import { CallLane } from '../../../../node/peer/processes/call-lane.ts'
import { CallError } from '../../../../src/errors.ts'

const ARGS = Encoded.of([])

/** Simulates a process that starts one call every `msPerCall` of virtual time, and records the outcome of each call. */
class Load {
  nowMs = 0
  readonly lane = new CallLane('Seats', () => this.nowMs)
  readonly begun: string[] = []
  readonly refused: CallError[] = []
  /** The names of the calls that started after their deadline. */
  readonly late: string[] = []
  #given: { name: string; endsAt: number }[] = []
  #restMs = 0

  offer(name: string, from: string, timeoutMs: number): void {
    const endsAt = this.nowMs + timeoutMs
    const give = () => void this.#given.push({ name, endsAt })
    try {
      const turn = this.lane.enter({ from, timeoutMs, args: ARGS })
      if (turn === undefined) give()
      else turn.then(give, (error) => this.refused.push(error))
    } catch (error) {
      this.refused.push(error as CallError)
    }
  }

  async pass(ms: number, msPerCall: number): Promise<void> {
    this.nowMs += ms
    this.#restMs += ms
    while (this.#restMs >= msPerCall && this.#given.length > 0) {
      this.#restMs -= msPerCall
      const { name, endsAt } = this.#given.shift()!
      if (endsAt <= this.nowMs) this.late.push(name)
      else this.begun.push(name)
      this.lane.begun()
      // Let the calls that have just been admitted reach the process.
      await Promise.resolve()
      await Promise.resolve()
    }
    if (this.#given.length === 0) this.#restMs = 0
  }

  close(): void {
    this.lane.refuseAll(new CallError('Unavailable', 'over'))
  }
}

describe("the queue of calls for an object's process", () => {
  let load: Load
  beforeEach(() => {
    load = new Load()
  })
  afterEach(() => load.close())

  it('under twofold and tenfold overload, throughput stays near capacity and the excess is Unavailable', async () => {
    for (const times of [2, 10]) {
      const one = new Load()
      const msPerCall = 5
      const steps = 2_000
      for (let step = 0; step < steps; step++) {
        for (let count = 0; count < times; count++) one.offer('', 'a', 1_000)
        await one.pass(msPerCall, msPerCall)
      }
      assert.ok(one.begun.length > 0.95 * steps, `${one.begun.length} of ${steps} at ${times} times the load`)
      assert.ok(one.refused.length >= (times - 1) * steps - 400)
      assert.deepEqual(new Set(one.refused.map(({ name }) => name)), new Set(['Unavailable']))
      assert.ok(one.refused.every(({ retryAfterMs = 0 }) => retryAfterMs >= 1_000 && retryAfterMs <= 10_000))
      one.close()
    }
  })

  it('one slow call does not make an object look overloaded', async () => {
    for (let ms = 0; ms < 1_600; ms++) {
      for (let count = 0; count < 2; count++) load.offer('', 'a', 5_000)
      const isSlow = ms >= 100 && ms < 1_100
      await load.pass(1, isSlow ? 1_000 : 0.1)
    }
    assert.deepEqual([load.refused.length, load.late.length], [0, 0])
    assert.ok(load.begun.length > 3_000)
  })

  it("a new caller goes ahead of callers with a backlog, and each caller's calls stay in order", async () => {
    for (let count = 0; count < 100; count++) load.offer(`a${count}`, 'a', 60_000)
    for (let count = 0; count < 3; count++) load.offer(`b${count}`, 'b', 60_000)
    load.offer('c0', 'c', 60_000)
    for (let step = 0; step < 104; step++) await load.pass(1, 1)
    const waited = load.begun.slice(64)
    assert.deepEqual(waited.slice(0, 7), ['c0', 'b0', 'a64', 'b1', 'a65', 'b2', 'a66'])
    const ofA = load.begun.filter((name) => name.startsWith('a'))
    assert.deepEqual(
      ofA,
      Array.from({ length: 100 }, (_, index) => `a${index}`)
    )
  })

  it('callers with one call each are served equally', async () => {
    const callers = Array.from({ length: 200 }, (_, index) => `caller ${index}`)
    const ended = new Map<string, number>(callers.map((name) => [name, 0]))
    for (const name of callers) load.offer(name, name, 60_000)
    for (let step = 0, seen = 0; step < 2_000; step++) {
      await load.pass(1, 1)
      for (const name of load.begun.slice(seen)) {
        ended.set(name, ended.get(name)! + 1)
        load.offer(name, name, 60_000)
      }
      seen = load.begun.length
    }
    const counts = [...ended.values()]
    assert.ok(Math.min(...counts) >= 8 && Math.max(...counts) <= 12, `${Math.min(...counts)} to ${Math.max(...counts)}`)
  })

  it('a call that is cancelled in the queue is not started', async () => {
    for (let count = 0; count < 64; count++) load.offer(`a${count}`, 'a', 60_000)
    const controller = new AbortController()
    const turn = load.lane.enter({ timeoutMs: 60_000, args: ARGS, signal: controller.signal })!
    controller.abort()
    await assert.rejects(turn, { name: 'Cancelled', executed: 'no' })
    assert.throws(() => load.lane.enter({ timeoutMs: 60_000, args: ARGS, signal: controller.signal }), {
      name: 'Cancelled'
    })
  })

  it('a process that starts calls in batches keeps receiving large batches', async () => {
    // The process behaves as if it were waiting for its disk, so a batch takes the same time whatever its size.
    const cycleMs = 300
    const cycles = 400
    let given = 0
    let done = 0
    const offer = () => {
      const turn = load.lane.enter({ timeoutMs: 1e8, args: ARGS })
      if (turn === undefined) given += 1
      else void turn.then(() => (given += 1))
    }
    for (let count = 0; count < 1_000; count++) offer()
    for (let cycle = 0; cycle < cycles; cycle++) {
      load.nowMs += cycleMs
      const batch = given
      given = 0
      done += batch
      for (let count = 0; count < batch; count++) load.lane.begun()
      for (let count = 0; count < batch; count++) offer()
      await Promise.resolve()
      await Promise.resolve()
    }
    assert.ok(done / cycles > 45, `${done / cycles} calls in a cycle`)
  })
})
