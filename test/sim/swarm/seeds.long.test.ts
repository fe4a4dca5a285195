/** The seeds that once revealed a defect are in `test/sim/fleet/simulator.long.test.ts`, and the search tries many more. */
import { testSeeds } from './swarm-seeds.ts'

describe('sim/swarm: fixed seeds', () => testSeeds(Array.from({ length: 16 }, (_, index) => index + 1)))
