/** SPEC V16: simulation objects that are derived from a form return the same results as hand-written ones. */
import assert from 'node:assert/strict'
import IntSet from '../../../../examples/sets/v1/int-set.ts'
import ColorSet from '../../../../examples/sets/v2/color-set.ts'
import FutureColorSet from '../../../../examples/sets/v2/future-color-set.ts'
import PastIntSet from '../../../../examples/sets/v2/past-int-set.ts'
import transformSet from '../../../../examples/sets/v2/transform.ts'
import { createTestGroup, type TestUpgrade } from '../../../../node/authoring/testing/index.ts'
import { nextForm } from '../../../../node/library/forms/index.ts'
import { Generator } from '../../../../src/prng.ts'
import { FutureNotes, type Note, Notes, PastNotes, SignedNotes, transform } from './hand-written-notes.ts'

class FormedColorSet extends ColorSet {
  static form = nextForm(IntSet, {
    'element/': { from: (x: number, last?: [number, string]) => last ?? [x, 'blue'], to: ([x]: [number, string]) => x }
  })
}
class FormedNotes extends SignedNotes {
  static form = nextForm(Notes, {
    'note/': {
      was: 'text/',
      from: (text: string, last?: Note) => (last?.text === text ? last : { text, author: 'unknown' }),
      to: ({ text }: Note) => text
    }
  })
}

interface Compared {
  object: any
  written: TestUpgrade
  formed: TestUpgrade
  /** Generates calls for versions 1 and 2. @param at the index of this step, which makes strings unique */
  calls(draw: Generator, at: number): [version: number, method: string, ...args: any[]][]
}

const STEPS = 80
const any = <Kind>(draw: Generator, ...all: Kind[]): Kind => all[draw.below(all.length)]!

const CASES: Record<string, Compared> = {
  'sets of the model': {
    object: IntSet,
    written: { object: ColorSet, future: FutureColorSet, past: PastIntSet, transform: transformSet },
    formed: { object: FormedColorSet },
    calls: (draw) => {
      const x = draw.below(3)
      return [
        any<[number, string, ...any[]]>(
          draw,
          [1, 'insert', x],
          [1, 'delete', x],
          [2, 'delete', x],
          [2, 'insertColor', x, any(draw, 'red', 'blue')]
        ),
        ...[0, 1, 2].flatMap((one): [number, string, number][] => [
          [1, 'contains', one],
          [2, 'contains', one],
          [2, 'getColor', one]
        ])
      ]
    }
  },
  'notes with authors': {
    object: Notes,
    written: { object: SignedNotes, future: FutureNotes, past: PastNotes, transform },
    formed: { object: FormedNotes },
    calls: (draw, at) => {
      const name = any(draw, 'a', 'b')
      const text = `text ${at}`
      return [
        any<[number, string, ...any[]]>(
          draw,
          [1, 'put', name, text],
          [1, 'remove', name],
          [2, 'remove', name],
          [2, 'write', name, text, any(draw, 'ann', 'bob')]
        ),
        ...['a', 'b'].flatMap((one): [number, string, string][] => [
          [1, 'get', one],
          [2, 'get', one],
          [2, 'authorOf', one]
        ])
      ]
    }
  }
}

describe('derived and hand-written simulation objects', () => {
  for (const [what, { object, written, formed, calls }] of Object.entries(CASES))
    for (const seed of [1, 2, 3])
      it(`${what}: both return the same results for the same history (seed ${seed})`, async () => {
        const draw = new Generator(seed)
        await using byHand = await createTestGroup({ classes: { One: { object, upgrades: [written] } } })
        await using derived = await createTestGroup({ classes: { One: { object, upgrades: [formed] } } })
        const one = byHand.peers[0]!
        const other = derived.peers[0]!
        const upgradeAt = draw.below(STEPS)
        const history: string[] = []
        for (let at = 0; at < STEPS; at++) {
          if (at === upgradeAt) await Promise.all([one.upgrade('One'), other.upgrade('One')])
          if (draw.below(10) === 0) await Promise.all([one.restart('One'), other.restart('One')])
          for (const [version, method, ...args] of calls(draw, at)) {
            history.push(`${method}(${args})@${version}`)
            const [expected, found] = await Promise.all(
              [one, other].map((peer) => peer.object('One', version)[method](...args))
            )
            assert.deepEqual(found, expected, `${history.slice(-30).join(' ')}, upgrade at ${upgradeAt} of ${at}`)
          }
        }
      })
})
