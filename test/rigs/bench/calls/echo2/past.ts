/** The past simulation object, which serves version 1 on top of version 2. */
import type { SimulationContext } from '../../../../../src/versions/author-api.ts'

export default class PastEcho {
  static methods = { echo: 'observer' } as const
  readonly context: SimulationContext<{ echo(value: unknown): Promise<unknown> }>
  constructor(context: SimulationContext<{ echo(value: unknown): Promise<unknown> }>) {
    this.context = context
  }
  echo(value: unknown) {
    return this.context.delegate.echo(value)
  }
}
