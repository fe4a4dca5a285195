import { searchSeeds } from '../../search-seeds.ts'
import { testSeeds } from './swarm-seeds.ts'

describe('sim/swarm: new seeds', () => testSeeds(searchSeeds(200)))
