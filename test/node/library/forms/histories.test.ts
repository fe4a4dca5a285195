/** SPEC V15 to V18: runs random classes, forms and histories on chains of five versions, and compares them with a sequential model. */
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { createTestGroup } from '../../../../node/authoring/testing/index.ts'
import { futureOf, nextForm } from '../../../../node/library/forms/index.ts'
import { Generator } from '../../../../src/prng.ts'
import { classesOf, randomPlan } from './random-forms.ts'
import { playHistory } from './random-histories.ts'
import { MarkedEntries } from './stored-entries.ts'

const VERSIONS = 5

class Hidden {
  readonly #value: unknown
  constructor(value: unknown) {
    this.#value = value
  }
  get value(): unknown {
    return this.#value
  }
}

let counter = 0
/** Values that a conversion must not return. */
const UNSTORABLE = [
  () => Promise.resolve(1),
  () => new Hidden(1),
  // This value is constant during the test, so running the conversion twice does not expose it.
  () => new Date().getFullYear(),
  () => Math.random() < 0.999_999,
  () => randomUUID().length,
  () => counter++
]

/**
 * Builds a faulty last version. It has either one of the conversions above, or a future simulation object whose data no
 * migration reads.
 */
function mistaken(Former: any, mistake: number) {
  const made = UNSTORABLE[mistake]
  const entries = { '': { from: (row: any) => ({ row, made: made!() }), to: ({ row }: any) => row } }
  class Last extends MarkedEntries {
    static form = nextForm(Former, made === undefined ? {} : entries)
  }
  class Future extends futureOf(Last) {
    mark(text: string): void {
      const store = this['context'].state
      store.put('mark', text)
    }
  }
  return { object: Last, ...(made === undefined ? { future: Future } : {}) } as any
}

async function play(seed: number): Promise<void> {
  const draw = new Generator(seed)
  const plan = randomPlan(draw, { 1: undefined, 2: 1, 3: 2, 4: 3, 5: 4 })
  const [object, ...others] = classesOf(plan).values()
  const mistake = seed % (UNSTORABLE.length + 1)
  const upgrades = [...others.map((one) => ({ object: one as any })), mistaken(others.at(-1), mistake)]
  await using group = await createTestGroup({
    classes: { Rows: { object: object as any, upgrades } }
  })
  const [peer] = group.peers
  let current = 1
  const subject = {
    call: async (version: number, method: string, ...args: any[]) =>
      await peer!.object('Rows', version)[method](...args),
    restart: () => peer!.restart('Rows'),
    upgrade: async () => {
      if (current === VERSIONS) return undefined
      await peer!.upgrade('Rows')
      current += 1
      return current
    }
  }
  await playHistory(draw, subject, { title: `seed ${seed}`, plan, steps: 60 })

  while ((await subject.upgrade()) !== undefined);
  await subject.call(VERSIONS, 'put', `${plan.at(-1)!.kinds[0]!.name}last`, { n: 1, text: 't' })
  const [[first]] = await subject.call(VERSIONS, 'all')
  const isStoring = mistake === UNSTORABLE.length
  if (isStoring) await subject.call(VERSIONS + 1, 'mark', 'acknowledged')
  else await assert.rejects(subject.call(VERSIONS + 1, 'all'), /BadConversion/)
  await assert.rejects(peer!.upgrade('Rows'), new RegExp(`the entry "${isStoring ? 'mark' : first}"`))
}

/** Set UPSTART_SEEDS=FROM-TO to run other seeds. */
const [from, to] = (process.env['UPSTART_SEEDS'] ?? '1-12').split('-').map(Number) as [number, number]

describe('histories of forms', () => {
  for (const seed of Array.from({ length: to - from + 1 }, (_, at) => from + at))
    it(`seed ${seed}: all versions together behave like one sequential object`, () => play(seed))
})
