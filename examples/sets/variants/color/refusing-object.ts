/** A version 2 object that still rejects getColor, as its future adapter did. */
import { CallError } from 'upstart-peer'
import ColorSet from '../../v2/color-set.ts'

export default class RefusingColorSet extends ColorSet {
  override getColor(_x: number): never {
    throw new CallError('Disallowed', 'colours are not told')
  }
}
