/** A future adapter that intercepts no calls, so deletions by version 2 callers do not update its table. */
import FutureFlavorSet from '../../v3/future-flavor-set.ts'

export default class OwnTable extends FutureFlavorSet {
  static override intercepts = [] as never
}
