import type { ObjectContext } from 'upstart-peer'

export type Issue = { id: string; owner: string; comments: string[] }
export type Entries = { 'issue/': Issue }

export default class Tracker {
  static methods = {
    assign: 'mutator',
    comment: 'mutator',
    get: 'observer',
    ownedBy: 'observer',
    ids: 'observer'
  } as const
  readonly context: ObjectContext<typeof Tracker, Entries>
  constructor(context: ObjectContext<typeof Tracker, Entries>) {
    this.context = context
  }

  /** Creates the issue if it does not exist. */
  assign(id: string, owner: string): void {
    this.context.state.put(this.keyOf(id), { id, comments: [], ...this.get(id), owner })
  }
  comment(id: string, text: string): void {
    const issue = this.get(id)
    if (issue === null) throw new Error('there is no such issue')
    this.context.state.put(this.keyOf(id), { ...issue, comments: [...issue.comments, text] })
  }
  get(id: string): Issue | null {
    return this.context.state.get(this.keyOf(id)) ?? null
  }
  ownedBy(owner: string): string[] {
    return this.ids().filter((id) => this.get(id)?.owner === owner)
  }
  ids(): string[] {
    return [...this.context.state.entries({ prefix: 'issue/' })].map(([, issue]) => issue.id).sort()
  }
  protected keyOf(id: string): `issue/${string}` {
    return `issue/${id}`
  }
}
