/** A future adapter that forgets the colour on every insertion, even if the element is already in the set. */
import type { StateWrite, Value } from 'upstart-peer'
import FutureColorSet from '../../v2/future-color-set.ts'

export default class ForgetsAlways extends FutureColorSet {
  override async intercept(_method: string, [x]: Value[]): Promise<StateWrite[]> {
    return [{ delete: `color/${x}` }]
  }
}
