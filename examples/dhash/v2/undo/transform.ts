import type { TransformContext } from 'upstart-peer'
import { toBase64 } from '../../base64.ts'

export default function transform({ old, new: next }: TransformContext): void {
  for (const [key, block] of old.state.entries()) next.state.put(key, toBase64(block as Uint8Array))
}
