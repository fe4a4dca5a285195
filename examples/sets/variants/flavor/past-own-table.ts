/** A past adapter that intercepts no calls. It returns colours from the table that the migration gave it. */
import PastColorSet from '../../v3/past-color-set.ts'

export default class PastOwnTable extends PastColorSet {
  static override intercepts = [] as never
}
