import { adapterOf } from 'upstart-peer'
import Tracker from './tracker.ts'

export default class Future extends adapterOf(Tracker, { forwards: ['assign', 'comment', 'ownedBy', 'ids'] }) {
  async get(id: string) {
    const issue = await this.context.delegate.get(id)
    return issue && { id, owner: issue.owner, count: issue.comments.length }
  }
  async comments(id: string) {
    return (await this.context.delegate.get(id))?.comments ?? []
  }
}
