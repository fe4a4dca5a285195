import type { TransformContext } from 'upstart-peer'

export default function transform({ old, new: next }: TransformContext): void {
  for (const [, issue] of old.state.entries()) next.state.put(`issue/${(issue as { id: string }).id}`, issue)
}
