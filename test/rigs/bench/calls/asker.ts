import type { ObjectContext } from '../../../../src/index.ts'

/** An object that calls objects on other peers, at a version that not all of those peers serve. */
export default class Asker {
  static methods = { p50Us: { kind: 'observer', concurrent: true } } as const
  static calls = { ColorSet: 2 }
  readonly context: ObjectContext
  constructor(context: ObjectContext) {
    this.context = context
  }

  async p50Us(peer: string, calls: number): Promise<number> {
    const times = new Float64Array(calls)
    for (let index = 0; index < calls; index++) {
      const beganMs = performance.now()
      await this.context.call('ColorSet', 'contains', [1], { to: { peer } })
      times[index] = performance.now() - beganMs
    }
    return times.sort()[calls >> 1]! * 1000
  }
}
