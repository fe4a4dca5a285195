/** A future adapter that intercepts no calls. It rejects a deletion only if the element is in the set. */
import { CallError } from 'upstart-peer'
import NeverDeletes from './never-deletes.ts'

export default class DeletesAbsent extends NeverDeletes {
  override async delete(x: number) {
    if (await this.contains(x)) throw new CallError('Disallowed', 'nothing can be deleted until this node is upgraded')
  }
}
