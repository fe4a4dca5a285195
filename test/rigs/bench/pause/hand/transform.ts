import type { TransformContext } from '../../../../../src/index.ts'

export default function addField({ old, new: next }: TransformContext): void {
  for (const [key, value] of old.state.entries()) next.state.put(key, { ...(value as object), added: 1 })
}
