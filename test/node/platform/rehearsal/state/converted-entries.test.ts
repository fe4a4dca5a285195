/** Random hand-written migrations of entries, with and without a planted loss (SPEC L55). */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { ObjectState } from '../../../../../node/base/sqlite/object-state.ts'
import { areEntriesKept } from '../../../../../node/platform/rehearsal/state/compared-entries.ts'
import { takeInventory } from '../../../../../node/platform/rehearsal/state/inventory.ts'
import { compareConverted } from '../../../../../node/platform/rehearsal/state/losses.ts'
import { Generator } from '../../../../../src/prng.ts'
import type { Value } from '../../../../../src/versions/author-api.ts'

const WORDS = ['rent', 'is', 'due', 'Größe', '東京', 'on', 'Friday', '12.50', 'a', 'internationalization']
/** No other word contains this one, so its loss always shows. */
const LAST_WORD = 'zebra'

type Note = { text: string; cents: number }
const CONVERSIONS: Record<string, (note: Note) => Value> = {
  add: (note) => ({ ...note, done: false }),
  wrap: (note) => ({ note, format: 2 }),
  rename: ({ text, cents }) => ({ body: text, euros: cents / 100 }),
  split: ({ text, cents }) => ({ cents, first: text.split(' ')[0]!, rest: text.split(' ').slice(1).join(' ') }),
  words: ({ text, cents }) => [cents, text.split(' ')],
  preview: (note) => ({ ...note, preview: `${note.text.slice(0, 9)}…` })
}

function store(directory: string, values: readonly Value[]) {
  {
    using state = new ObjectState(directory, { bulk: true })
    for (const [at, value] of values.entries()) state.space('object').put(`note/${at}`, value)
    state.close()
  }
  return takeInventory(directory)
}

function checkSeed(root: string, seed: number): void {
  const random = new Generator(seed)
  const words = (): string => Array.from({ length: 2 + random.below(6) }, () => random.pick(WORDS)).join(' ')
  const notes = Array.from({ length: 1 + random.below(5) }, () => ({ text: `${words()} ${LAST_WORD}`, cents: 250 }))
  const [name, convert] = random.pick(Object.entries(CONVERSIONS))
  const damaged = random.chance(0.5) ? random.pick(notes) : undefined
  const cut = (note: Note): Note => ({ ...note, text: note.text.slice(0, -LAST_WORD.length - 1) })
  const before = store(join(root, 'before'), notes)
  const after = store(
    join(root, 'after'),
    notes.map((note) => convert(note === damaged ? cut(note) : note))
  )
  assert.equal(
    compareConverted(before, after).findings.some(({ halts }) => halts),
    damaged !== undefined,
    name
  )
  assert.equal(areEntriesKept(before, after), damaged === undefined && ['add', 'wrap', 'preview'].includes(name), name)
}

describe('L55: a random migration of entries', () => {
  for (const [numRuns, tag] of [
    [20, ''],
    [400, ' @long']
  ] as const)
    it(`halts if and only if it cuts a string short, in ${numRuns} states${tag}`, async () => {
      const property = fc.property(fc.noShrink(fc.noBias(fc.nat())), (seed) => {
        const root = mkdtempSync(join(tmpdir(), 'upstart-converted-'))
        try {
          checkSeed(root, seed)
        } finally {
          rmSync(root, { recursive: true })
        }
      })
      await fc.assert(property, { numRuns })
    }).timeout(300_000)
})
