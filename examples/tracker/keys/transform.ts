import type { TransformContext } from 'upstart-peer'

export default function transform({ old, new: next }: TransformContext): void {
  for (const [key, issue] of old.state.entries()) {
    if (next.state.get(key.toLowerCase()) !== undefined) throw new Error(`${key} conflicts with another key`)
    next.state.put(key.toLowerCase(), issue)
  }
}
