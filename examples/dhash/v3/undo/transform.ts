import type { TransformContext } from 'upstart-peer'
import { expand } from '../compression.ts'

export default function transform({ old, new: next }: TransformContext): void {
  for (const [key, block] of old.state.entries()) next.state.put(key, expand(block as Uint8Array))
}
