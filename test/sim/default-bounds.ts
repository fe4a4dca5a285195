/** Tests how many peers of a large fleet a bad version reaches. The bounds are those of docs/internals/simulation.md. */
import assert from 'node:assert/strict'
import { defaultSchedule } from '../../src/schedule/dsl.ts'
import { countTries } from './bad-version.ts'

export function describeDefaultBounds(peers: number): void {
  describe(`a version that fails everywhere, with the default schedule, in a fleet of ${peers}`, function () {
    this.timeout(3_600_000)
    const fleet = { peers, schedule: defaultSchedule() }

    it('one peer tries it', () => {
      assert.equal(countTries(fleet), 1)
    })

    it('at most 0.3% of the peers try it if the canaries are offline', () => {
      assert.ok(countTries({ ...fleet, areFirstOff: true }) <= 0.003 * peers)
    })

    it('at most 0.1% of the peers, or a single peer, try it if the bundle takes longer than the deadline to spread', () => {
      assert.ok(countTries({ ...fleet, isSlow: true }) <= peers / 1_000)
    })
  })
}
