/** The seeds that once revealed a defect are in `test/sim/fleet/simulator.long.test.ts`. */
import { testSeeds } from './swarm-seeds.ts'

describe('sim/swarm: fixed seeds', () => testSeeds(Array.from({ length: 40 }, (_, index) => index + 1)))
