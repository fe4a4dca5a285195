/** A future adapter that has no table and intercepts no calls. It accepts and discards any colour, and rejects getColor. */
import { CallError } from 'upstart-peer'
import BlueOnly from './blue-only.ts'

export default class NoTable extends BlueOnly {
  override async insertColor(x: number, _color: string) {
    await this.context.delegate.insert(x)
  }
  override async getColor(_x: number): Promise<never> {
    throw new CallError('Disallowed', 'colours are not told until this node is upgraded')
  }
}
