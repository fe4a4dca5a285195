import type { ObjectContext } from '../../../../../src/index.ts'

export type Row = { price: number; seat: string }

/** An object with observers that read one entry or a hundred entries. */
export default class Rows {
  static methods = { one: 'observer', hundred: 'observer', put: 'mutator' } as const
  readonly context: ObjectContext
  constructor(context: ObjectContext) {
    this.context = context
  }

  start(): void {
    if (this.one() === null) for (let at = 0; at < 100; at++) this.put(at)
  }
  put(at: number = 0): void {
    this.context.state.put(`row/${at}`, { price: at, seat: `seat ${at}` })
  }
  one(): Row | null {
    return (this.context.state.get('row/0') as Row | undefined) ?? null
  }
  hundred(): number {
    let sum = 0
    for (const [, row] of this.context.state.entries({ prefix: 'row/' })) sum += (row as Row).price
    return sum
  }
}
