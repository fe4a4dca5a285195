/** Runs the hash table's scenario file as its README does, which takes several minutes. */
import { testRollOut } from './simulated.ts'

describe('examples/dhash in the simulator, at full size', function () {
  this.timeout(3_600_000)
  testRollOut(10_000)
})
