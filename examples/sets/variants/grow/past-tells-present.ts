/** A past adapter that rejects `contains` only for an absent element, since that element may have been deleted. */
import { CallError } from 'upstart-peer'
import PastPassesThrough from './past-passes-through.ts'

export default class PastTellsPresent extends PastPassesThrough {
  override async contains(x: number) {
    if (await this.context.delegate.contains(x)) return true
    throw new CallError('Disallowed', 'whether it was inserted before is not known any more')
  }
}
