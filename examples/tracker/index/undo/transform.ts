import type { TransformContext } from 'upstart-peer'

export default function transform({ old, new: next }: TransformContext): void {
  for (const [key, value] of old.state.entries()) if (!key.startsWith('owner/')) next.state.put(key, value)
}
