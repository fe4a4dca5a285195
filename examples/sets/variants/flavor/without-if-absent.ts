/** A future adapter that overwrites the colour of an existing element with blue. */
import { CallError } from 'upstart-peer'
import PlainOnly from './plain-only.ts'

export default class WithoutIfAbsent extends PlainOnly {
  override async insertFlavor(x: number, flavor: string) {
    if (flavor !== 'plain') throw new CallError('Disallowed', 'until this node is upgraded every element is plain')
    await this.context.delegate.insertColor(x, 'blue')
  }
}
