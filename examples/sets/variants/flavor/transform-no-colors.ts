/** A migration that discards the colours. */
import type { TransformContext } from 'upstart-peer'
import { key } from '../../v1/int-set.ts'

export default function transform(context: TransformContext): void {
  for (const [, value] of context.old.state.entries({ prefix: 'element/' })) {
    const [x] = value as [number, string]
    context.new.state.put(key(x), [x, context.future?.state.get(`flavor/${x}`) ?? 'plain'])
  }
}
