/** A past adapter whose `insert` overwrites the colour of an existing element with blue. */
import PastIntSet from '../../v2/past-int-set.ts'

export default class WithoutIfAbsent extends PastIntSet {
  override async insert(x: number) {
    await this.context.delegate.insertColor(x, 'blue')
  }
}
