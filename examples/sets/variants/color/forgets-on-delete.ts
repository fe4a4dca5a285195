/** Intercepts only deletions. This is enough, because an element must be deleted before it can be inserted again. */
import FutureColorSet from '../../v2/future-color-set.ts'

export default class ForgetsOnDelete extends FutureColorSet {
  static override intercepts = ['delete'] as never
}
