/** A past adapter that intercepts no calls and rejects `contains`. */
import { CallError } from 'upstart-peer'
import PastPassesThrough from './past-passes-through.ts'

export default class PastNeverTells extends PastPassesThrough {
  override async contains(_x: number): Promise<never> {
    throw new CallError('Disallowed', 'what was inserted is not known any more')
  }
}
