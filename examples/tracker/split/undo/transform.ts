import type { TransformContext } from 'upstart-peer'
import { commentsOf, type Issue } from '../tracker.ts'

export default function transform({ old, new: next }: TransformContext): void {
  for (const [key, { id, owner }] of old.state.entries({ prefix: 'issue/' }) as Iterable<[string, Issue]>) {
    const comments = [...old.state.entries({ prefix: commentsOf(id) })].map(([, text]) => text)
    next.state.put(key, { id, owner, comments })
  }
}
