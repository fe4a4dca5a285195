import type { TransformContext } from 'upstart-peer'
import type { Issue } from '../v1/tracker.ts'
import { indexKey } from './tracker.ts'

export default function transform({ old, new: next }: TransformContext): void {
  for (const [key, issue] of old.state.entries() as Iterable<[string, Issue]>) {
    next.state.put(key, issue)
    next.state.put(indexKey(issue.owner, issue.id), issue.id)
  }
}
