/** A future adapter that remembers deletions. It intercepts no calls, so it misses insertions by version 1 callers. */
import FutureIntSet from '../../grow/v2/future-int-set.ts'

export default class OwnTable extends FutureIntSet {
  static override intercepts = []
}
