/** Always updates the object before the table. A crash during an insertion leaves the element without its colour. */
import FileTable from './file-table.ts'

export default class ObjectFirst extends FileTable {
  override async insertColor(x: number, color: string) {
    await this.context.delegate.insert(x)
    this.put(x, color)
  }
}
