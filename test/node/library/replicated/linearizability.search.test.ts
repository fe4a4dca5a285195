import { searchSeeds } from '../../../search-seeds.ts'
import { describeHistories } from './many-histories.ts'

describeHistories(searchSeeds(1_500))
