import type { TransformContext } from 'upstart-peer'
import type { Issue } from '../v1/tracker.ts'
import { commentKey } from './tracker.ts'

export default function transform({ old, new: next }: TransformContext): void {
  for (const [key, { comments, ...issue }] of old.state.entries() as Iterable<[string, Issue]>) {
    next.state.put(key, { ...issue, count: comments.length })
    for (const [at, text] of comments.entries()) next.state.put(commentKey(issue.id, at), text)
  }
}
