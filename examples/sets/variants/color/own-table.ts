/** A future adapter that intercepts no calls, so version 1 calls do not update its table of colours. */
import FutureColorSet from '../../v2/future-color-set.ts'

export default class OwnTable extends FutureColorSet {
  static override intercepts = [] as never
}
