import type { ObjectContext } from 'upstart-peer'

export type Issue = { id: string; owner: string; count: number }
type Entries = { 'issue/': Issue; 'comment/': string }

export const commentsOf = (id: string) => `comment/${encodeURIComponent(id)}/` as const
/** The number is padded, because keys are ordered as strings. */
export const commentKey = (id: string, at: number) => `${commentsOf(id)}${String(at).padStart(9, '0')}` as const

export default class Tracker {
  static methods = {
    assign: 'mutator',
    comment: 'mutator',
    get: 'observer',
    comments: 'observer',
    ownedBy: 'observer',
    ids: 'observer'
  } as const
  readonly context: ObjectContext<typeof Tracker, Entries>
  constructor(context: ObjectContext<typeof Tracker, Entries>) {
    this.context = context
  }

  assign(id: string, owner: string): void {
    this.context.state.put(`issue/${id}`, { id, count: 0, ...this.get(id), owner })
  }
  comment(id: string, text: string): void {
    const issue = this.get(id)
    if (issue === null) throw new Error('there is no such issue')
    this.context.state.put(commentKey(id, issue.count), text)
    this.context.state.put(`issue/${id}`, { ...issue, count: issue.count + 1 })
  }
  get(id: string): Issue | null {
    return this.context.state.get(`issue/${id}`) ?? null
  }
  comments(id: string): string[] {
    return [...this.context.state.entries({ prefix: commentsOf(id) })].map(([, text]) => text)
  }
  ownedBy(owner: string): string[] {
    return this.ids().filter((id) => this.get(id)?.owner === owner)
  }
  ids(): string[] {
    return [...this.context.state.entries({ prefix: 'issue/' })].map(([, issue]) => issue.id).sort()
  }
}
