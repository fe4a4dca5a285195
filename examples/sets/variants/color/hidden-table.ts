/** A future adapter that intercepts no calls. It keeps a table of colours for the migration, but rejects getColor. */
import { CallError } from 'upstart-peer'
import OwnTable from './own-table.ts'

export default class HiddenTable extends OwnTable {
  override async getColor(_x: number): Promise<never> {
    throw new CallError('Disallowed', 'colours are not told until this node is upgraded')
  }
}
