/** Shows that the histories and states of `permits.test.ts` suffice to find planted defects in the permit protocol. */
import assert from 'node:assert/strict'
import { defective } from './defective-permits.ts'
import { explore, walk } from './permit-model/explore.ts'
import { SETTINGS, WALKS } from './permit-model/settings.ts'

/** Each defect has a description, the original source text, and its replacement. */
const DEFECTS: [what: string, text: string, by: string][] = [
  ['P1: a quorum is one grant short', '/ (unavailable + 1)) + 1', '/ (unavailable + 1))'],
  ['P1: grants of other attempts count', 'one.attempt === state.asking &&', ''],
  ['P2: a member gives one grant too many', 'others.length >= unavailable ||', 'others.length > unavailable ||'],
  ['P2: grants with another k do not hinder', '|| !sameK', ''],
  [
    'P3: a grant ends when nothing is heard of the holder',
    'view.record(holder)?.released ?? 0',
    'view.record(holder)?.released ?? 99'
  ],
  [
    'P9: who has begun gives back',
    'if (state.asking === 0 || wish.begun) return state',
    'if (state.asking === 0) return state'
  ],
  ['P4: a release is of the attempt asked for', 'state.asking - 1 : state.attempt', 'state.asking : state.attempt'],
  ['P5: grants go on under the old roster', 'state.active !== state.adopted || ', ''],
  ['P6: a new roster is active at once', 'if (!isEnough) return undefined', ''],
  ['P6: nothing is taken over', 'if (known || grant.roster >= number) continue', 'continue'],
  ['P6: what is taken over counts for holders', 'one.own && one.holder === view.self', 'one.holder === view.self']
]

/** As many as `permits.test.ts` walks. */
const SEEDS = Array.from({ length: 100 }, (_, index) => index + 1)

describe('permits, with planted defects (SPEC P)', function () {
  this.timeout(600_000)

  for (const [what, text, by] of DEFECTS) {
    it(`the search finds a planted defect: ${what}`, async () => {
      const protocol = await defective(text, by)
      // Most defects are found fastest in the settings in which rosters change, and those settings come last.
      const met = WALKS.toReversed().some((setting) =>
        SEEDS.some((seed) => walk(setting, protocol, seed, 200).violation !== undefined)
      )
      assert.ok(met || SETTINGS.some((setting) => explore(setting, protocol, 4000).violation !== undefined))
    })
  }
})
