/** Intercepts only insertions. If the element was absent, it becomes blue. */
import FutureColorSet from '../../v2/future-color-set.ts'

export default class ForgetsOnInsert extends FutureColorSet {
  static override intercepts = ['insert'] as never
}
