/**
 * The migration from GrowSet to IntSet. Elements that version 2 callers have deleted go to the past adapter, and all other
 * elements go to the new object.
 */
import type { TransformContext } from 'upstart-peer'
import { key } from '../../v1/int-set.ts'

export default function transform(context: TransformContext): void {
  const elements = [...context.old.state.entries({ prefix: 'element/' })]
  elements.forEach(([, value], index) => {
    const x = value as number
    if (context.future?.state.get(`deleted/${x}`) === undefined) context.new.state.put(key(x), x)
    else context.past.state.put(`deleted/${x}`, x)
    context.progress((index + 1) / elements.length)
  })
}
