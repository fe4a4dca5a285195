/** Random scenarios with servers, among them those in which a defect was once found, and the planted defects of servers. */
import assert from 'node:assert/strict'
import { run } from '../../sim/fleet/simulator.ts'
import { drawServerScenario } from '../../sim/random/servers.ts'
import { coreMutants, findBySwarm } from '../rigs/mutation/core.ts'

describe('sim: clusters of servers, many seeds', function () {
  this.timeout(300_000)

  // 15: a rollback reached back over a version that could never be undone.
  // 409: a member that had neither a roster nor records of the others ran "finish" by itself.
  const named = [
    [15, 5],
    [409, 3]
  ] as const
  const small = Array.from({ length: 24 }, (_, index) => [index + 1, 3] as const)
  for (const [seed, peers] of [...named, ...small])
    it(`M15, M18, M78, M79, M80: scripts/swarm --servers --seed ${seed} --seeds 1 --peers ${peers}`, () => {
      assert.deepEqual(run(drawServerScenario(seed, peers).scenario).violations, [])
    })

  for (const [seed, story] of [
    [63_000_127, 'M18: a cluster in which no repaired member can become ready alone may wait for an operator'],
    [63_000_213, 'M15: a server without a process needs no permit, also if custom code is asked before its upgrade'],
    [799_970_211, 'M80: a leader that becomes ready only after it has begun to stop may go first']
  ] as const)
    it(story, () => assert.deepEqual(run(drawServerScenario(seed).scenario).violations, []))

  for (const [what, rule] of [
    ['a server counts as ready once it runs', 'M15'],
    ['the cleanup deletes the data that a server keeps in place', 'M78']
  ])
    it(`the swarm finds that ${what}`, async () => {
      const mutant = coreMutants.find((one) => one.what === what)!
      assert.equal((await findBySwarm(mutant, 1, 10))?.rule, rule)
    })
})
