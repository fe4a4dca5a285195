/** Runs the questions in docs/reference/simulator.md with small fleets, and compares the results with values that can be calculated. */
import assert from 'node:assert/strict'
import { answerOf, HOUR } from './questions.ts'

describe('docs/reference/simulator.md: questions', function () {
  this.timeout(120_000)

  it("a group with long migrations takes the sum of its members' times, and never has two members down @long", async () => {
    const [one] = await answerOf('long-transforms', '--peers', '6')
    assert.deepEqual([one!.upgraded.peers, one!.availability.groupDownMax], [6, 1])
    // Three migrations run in turn, and each takes between 10 minutes and 2 hours.
    assert.ok(one!.upgraded.max >= 0.5 * HOUR && one!.upgraded.max <= 6 * HOUR, `${one!.upgraded.max}`)
  })

  it('canaries with the old hardware stop the version from reaching the other peers', async () => {
    const [each] = await answerOf('hardware-fault', '--peers', '20', '--compare', 'each-type')
    const bad = each!.versions[1]!
    assert.equal(each!.upgraded.peers, 0)
    assert.ok(bad.failed > 0 && bad.tried === bad.failed && bad.tried < 10, JSON.stringify(bad))
  })

  it('the half of the peers that have not started an upgrade skip it when a second upgrade overtakes it @long', async () => {
    const [one] = await answerOf('overtaking', '--peers', '12')
    const [, second, third] = one!.versions
    assert.equal(third!.ran, 12)
    assert.deepEqual(one!.changed, { 1: second!.skipped, 2: second!.ran })
    assert.ok(second!.ran >= 2 && second!.ran <= 10, `${second!.ran}`)
  })
})
