/** The migration from IntSet to ColorSet. Colours come from the future adapter's table, and default to blue. */
import type { TransformContext } from 'upstart-peer'
import { key } from '../v1/int-set.ts'

export default function transform(context: TransformContext): void {
  const elements = [...context.old.state.entries({ prefix: 'element/' })]
  elements.forEach(([, x], index) => {
    const color = context.future?.state.get(`color/${x}`) ?? 'blue'
    context.new.state.put(key(x as number), [x, color])
    context.progress((index + 1) / elements.length)
  })
}
