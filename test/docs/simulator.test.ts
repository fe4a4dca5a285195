/** docs/simulator.md: the commands of its questions run at a small size, and the answers are held against what follows without them. */
import assert from 'node:assert/strict'
import { answerOf, HOUR } from './questions.ts'

describe('docs/simulator.md: questions', function () {
  this.timeout(120_000)

  it('groups with long transforms take the sum of their members, and never lose two @long', async () => {
    const [one] = await answerOf('long-transforms', '--peers', '6')
    assert.deepEqual([one!.upgraded.peers, one!.availability.groupDownMax], [6, 1])
    // Three transforms, of 10 minutes to 2 hours each, one after the other.
    assert.ok(one!.upgraded.max >= 0.5 * HOUR && one!.upgraded.max <= 6 * HOUR, `${one!.upgraded.max}`)
  })

  it('canaries of the old hardware stop the version for all others', async () => {
    const [each] = await answerOf('hardware-fault', '--peers', '20', '--compare', 'each-type')
    const bad = each!.versions[1]!
    assert.equal(each!.upgraded.peers, 0)
    assert.ok(bad.failed > 0 && bad.tried === bad.failed && bad.tried < 10, JSON.stringify(bad))
  })

  it('an upgrade that overtakes another spares those that have not begun: half of them @long', async () => {
    const [one] = await answerOf('overtaking', '--peers', '12')
    const [, second, third] = one!.versions
    assert.equal(third!.ran, 12)
    assert.deepEqual(one!.changed, { 1: second!.skipped, 2: second!.ran })
    assert.ok(second!.ran >= 2 && second!.ran <= 10, `${second!.ran}`)
  })
})
