import type { ObjectContext } from 'upstart-peer'
import Former, { type Entries } from '../v1/tracker.ts'

/** The owner is encoded, so that a name with a slash cannot match the entries of another owner. */
export const indexKey = (owner: string, id: string) => `owner/${encodeURIComponent(owner)}/${id}` as const

export default class Tracker extends Former {
  declare readonly context: ObjectContext<typeof Tracker, Entries & { 'owner/': string }>

  override assign(id: string, owner: string): void {
    const issue = this.get(id)
    if (issue !== null) this.context.state.delete(indexKey(issue.owner, id))
    super.assign(id, owner)
    this.context.state.put(indexKey(owner, id), id)
  }
  override ownedBy(owner: string): string[] {
    return [...this.context.state.entries({ prefix: indexKey(owner, '') })].map(([, id]) => id).sort()
  }
}
