/** Writes in the correct order, but intercepts only deletions. A crash during an insertion leaves a stale colour that is never cleared. */
import type { StateWrite, Value } from 'upstart-peer'
import FileTable from './file-table.ts'

export default class OrdersOnly extends FileTable {
  static override intercepts = ['delete'] as never
  override async intercept(_method: string, [x]: Value[]): Promise<StateWrite[]> {
    this.forget(x as number)
    return []
  }
}
