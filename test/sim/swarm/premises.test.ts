import assert from 'node:assert/strict'
import { FULL_BATCH, PREMISES, tallyPremises } from '../../../sim/swarm/premises.ts'

describe('the premises of the laws', () => {
  const [met, unmet] = PREMISES.application
  const tally = (seeds: number) =>
    tallyPremises(
      [met, unmet],
      Array.from({ length: seeds }, (_, seed) => new Set(seed < 2 ? [met] : []))
    )

  it('a full batch fails for a premise that no seed has met', () =>
    assert.deepEqual(tally(FULL_BATCH).missing, [unmet]))

  it('a smaller batch is only counted', () => {
    const { counts, missing } = tally(FULL_BATCH - 1)
    assert.deepEqual([[...counts.values()], missing], [[2, 0], []])
  })
})
