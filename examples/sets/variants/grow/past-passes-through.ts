/** A past adapter that forwards `contains` to the IntSet, so the GrowSet appears to shrink after a deletion. */
import PastGrowSet from '../../grow/v2/past-grow-set.ts'

export default class PastPassesThrough extends PastGrowSet {
  static override intercepts = []
  override contains(x: number) {
    return this.context.delegate.contains(x)
  }
}
