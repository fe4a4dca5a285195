/** SPEC V15, V16: a version with a form follows a version with hand-written simulation objects. */
import assert from 'node:assert/strict'
import { createTestGroup, type TestUpgrade } from '../../../../node/authoring/testing/index.ts'
import { nextForm, pastOf } from '../../../../node/library/forms/index.ts'
import { Generator } from '../../../../src/prng.ts'
import { FutureNotes, type Note, Notes, PastNotes, SignedNotes, transform } from './hand-written-notes.ts'

type DatedNote = Note & { year: number }

class DatedNotes extends SignedNotes {
  static form = nextForm(SignedNotes, {
    'note/': {
      from: (note: Note, last?: DatedNote) => ({ ...note, year: last?.year ?? 0 }),
      to: ({ year: _, ...note }: DatedNote) => note
    }
  })
  static override methods = { ...SignedNotes.methods, date: 'mutator', yearOf: 'observer' } as const
  date(name: string, year: number): void {
    const note = this.context.state.get(`note/${name}`) as Note | undefined
    if (note !== undefined) this.context.state.put(`note/${name}`, { ...note, year })
  }
  yearOf(name: string): number | null {
    return (this.context.state.get(`note/${name}`) as DatedNote | undefined)?.year ?? null
  }
}

/** One method is written by hand. */
class PastSignedNotes extends pastOf(DatedNotes) {
  async authorOf(name: string): Promise<string | null> {
    return (await super['authorOf'](name))?.toUpperCase() ?? null
  }
}

const upgrades = [
  { object: SignedNotes, future: FutureNotes, past: PastNotes, transform },
  { object: DatedNotes, past: PastSignedNotes }
] as TestUpgrade[]

describe('chains of derived and hand-written simulation objects', () => {
  for (const seed of [1, 2, 3])
    it(`seed ${seed}: callers of all versions see one state`, async () => {
      const draw = new Generator(seed)
      await using group = await createTestGroup({ classes: { Notes: { object: Notes as any, upgrades } } })
      const peer = group.peers[0]!
      // Upgrade first, because a derived simulation object cannot delegate to a hand-written future one.
      await peer.upgrade('Notes')
      const [first, second, third] = [1, 2, 3].map((version) => peer.object('Notes', version))
      const expected = new Map<string, DatedNote>()
      const history: string[] = []
      for (let at = 0; at < 60; at++) {
        const name = 'ab'[draw.below(2)]!
        const year = expected.get(name)?.year ?? 0
        const action = draw.below(6)
        history.push(`${action} ${name}`)
        if (at === 30) await peer.upgrade('Notes')
        if (action === 0) await peer.restart('Notes')
        else if (action === 1) {
          await first.remove(name)
          expected.delete(name)
        } else if (action === 2) {
          await first.put(name, `text ${at}`)
          expected.set(name, { text: `text ${at}`, author: 'unknown', year })
        } else if (action === 3) {
          await second.write(name, `text ${at}`, 'ann')
          expected.set(name, { text: `text ${at}`, author: 'ann', year })
        } else {
          await third.date(name, at)
          if (expected.has(name)) expected.set(name, { ...expected.get(name)!, year: at })
        }
        for (const one of ['a', 'b']) {
          const { text = null, author = null, year: dated = null } = expected.get(one) ?? {}
          const seen = [await first.get(one), await second.authorOf(one), await third.yearOf(one)]
          const byHand = at < 30 ? author : (author?.toUpperCase() ?? null)
          assert.deepEqual(seen, [text, byHand, dated], history.slice(-8).join('; '))
        }
      }
    })
})
