/** A migration that does not give the deleted elements to the past adapter. */
import type { TransformContext } from 'upstart-peer'
import { key } from '../../v1/int-set.ts'

export default function transform(context: TransformContext): void {
  for (const [, value] of context.old.state.entries({ prefix: 'element/' })) {
    const x = value as number
    if (context.future?.state.get(`deleted/${x}`) === undefined) context.new.state.put(key(x), x)
  }
}
