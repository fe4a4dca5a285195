import assert from 'node:assert/strict'
import { coreMutants, findBySwarm } from './core.ts'
import { locate } from './mutant.ts'
import { standingMutants } from './standing.ts'

describe('scripts/mutation core: the checkers detect defects', () => {
  it('every listed defect can still be planted in the core', async () => {
    assert.ok(coreMutants.length >= 20)
    for (const mutant of [...coreMutants, ...standingMutants]) await locate(mutant)
  })

  it('the swarm finds a sample defect by the expected rule', async () => {
    const mutant = coreMutants.find(({ what }) => what === 'effects are sent before they are durable')!
    assert.equal((await findBySwarm(mutant, 1, 20))?.rule, 'M42')
  }).timeout(60_000)
})
