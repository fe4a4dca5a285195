/** A future adapter that returns blue even for elements that are not in the set. */
import BlueOnly from './blue-only.ts'

export default class AlwaysBlue extends BlueOnly {
  override async getColor(_x: number) {
    return 'blue'
  }
}
