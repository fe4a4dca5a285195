/** Tests how often the default schedule halts a version that is no worse than its predecessor. */
import assert from 'node:assert/strict'
import { MINUTE_MS, rollOut } from './real-traffic.ts'

/**
 * The seeds are fixed, also in the search, because some false halts are expected and new seeds would exceed any bound by chance.
 * @param limits how many of the roll-outs may see a halt, at a noise of 0, 0.5 and 1
 */
export function testFalseHalts(count: number, limits: [number, number, number]): void {
  for (const [index, noise] of [0, 0.5, 1].entries())
    it(`with 5% errors on both versions and a noise of ${noise}, at most ${limits[index]} of ${count} roll-outs see a halt`, () => {
      const runs = Array.from({ length: count }, (_, at) =>
        rollOut({ peers: 2, seed: at + 1, errors: [0.05, 0.05], noise, watchMs: 10 * MINUTE_MS })
      )
      const halted = runs.filter(({ halts }) => Object.keys(halts).length > 0)
      assert.ok(halted.length <= limits[index]!, JSON.stringify(halted))
      assert.ok(
        runs.every(({ upgraded }) => upgraded === 2),
        'a false halt lifts by itself'
      )
    })
}
