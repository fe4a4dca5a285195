import type { TransformContext } from 'upstart-peer'
import { compress } from './compression.ts'

export default function transform({ old, new: next }: TransformContext): void {
  for (const [key, block] of old.state.entries()) next.state.put(key, compress(block as Uint8Array))
}
