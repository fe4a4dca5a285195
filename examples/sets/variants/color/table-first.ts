/** Always updates the table before the object. A crash during a deletion leaves the element without its colour. */
import FileTable from './file-table.ts'

export default class TableFirst extends FileTable {
  override async delete(x: number) {
    this.forget(x)
    await this.context.delegate.delete(x)
  }
}
