import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { authorMutants } from './authors.ts'
import { coreMutants, findBySwarm } from './core.ts'
import { exampleMutants } from './examples.ts'
import { locate } from './mutant.ts'
import { EXHAUSTIVE_TESTS, FOLDERS, standingMutants } from './standing.ts'

describe('scripts/mutation core: the checkers detect defects', () => {
  it('every listed defect can still be planted', async () => {
    assert.ok(coreMutants.length >= 20)
    for (const mutant of [...coreMutants, ...standingMutants, ...exampleMutants, ...authorMutants]) await locate(mutant)
  })

  it('the tests and folders that the search for defects of the standing needs exist', () => {
    for (const path of [...EXHAUSTIVE_TESTS, ...FOLDERS]) assert.ok(existsSync(path), path)
  })

  it('the swarm finds a sample defect by the expected rule', async () => {
    const mutant = coreMutants.find(({ what }) => what === 'effects are sent before they are durable')!
    assert.equal((await findBySwarm(mutant, 1, 20))?.rule, 'M42')
  }).timeout(60_000)
})
