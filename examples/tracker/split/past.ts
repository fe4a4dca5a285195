import { adapterOf } from 'upstart-peer'
import Former from '../v1/tracker.ts'

export default class Past extends adapterOf(Former, { forwards: ['assign', 'comment', 'ownedBy', 'ids'] }) {
  async get(id: string) {
    const issue = await this.context.delegate.get(id)
    return issue && { id, owner: issue.owner, comments: await this.context.delegate.comments(id) }
  }
}
