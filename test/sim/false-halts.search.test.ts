/** The rates of false halts in docs/internals/simulation.md, "Guards in simulated roll-outs". */
import { testFalseHalts } from './false-halts.ts'

describe('the default schedule with noisy traffic', function () {
  this.timeout(1_800_000)
  testFalseHalts(100, [1, 3, 10])
})
