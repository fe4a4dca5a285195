/** A class whose clients wait for news. */
import type { ObjectContext } from '../../../../src/index.ts'

export default class Box {
  static methods = {
    put: 'mutator',
    waiting: 'observer',
    news: { kind: 'observer', concurrent: true }
  } as const
  readonly context: ObjectContext
  #waiting = 0
  constructor(context: ObjectContext) {
    this.context = context
  }

  put(key: string): void {
    this.context.state.put(key, true)
  }
  waiting(): number {
    return this.#waiting
  }
  async news(prefix: string): Promise<string | null> {
    const first = () => [...this.context.state.entries({ prefix, limit: 1 })][0]?.[0]
    this.#waiting += 1
    try {
      return (await this.context.waitFor(first, { prefix, timeoutMs: 300_000 })) ?? null
    } finally {
      this.#waiting -= 1
    }
  }
}
