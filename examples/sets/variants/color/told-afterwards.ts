/**
 * A future adapter that handles an insertion only after it has happened. It records the intercepted call, and inspects the set
 * the next time it runs. By then the element is in the set, so the adapter cannot tell whether it was there before.
 */
import type { StateWrite, Value } from 'upstart-peer'
import ForgetsOnInsert from './forgets-on-insert.ts'

export default class ToldAfterwards extends ForgetsOnInsert {
  override async intercept(_method: string, [x]: Value[]): Promise<StateWrite[]> {
    return [...(await this.#late()), { put: [`told/${x}`, x] }]
  }
  override async insertColor(x: number, color: string) {
    for (const write of await this.#late()) if ('delete' in write) this.context.state.delete(write.delete)
    await super.insertColor(x, color)
  }
  /** Handles the recorded insertions. */
  async #late(): Promise<StateWrite[]> {
    const writes: StateWrite[] = []
    for (const [key, x] of this.context.state.entries({ prefix: 'told/' })) {
      writes.push({ delete: key })
      if (!(await this.contains(x as number))) writes.push({ delete: `color/${x}` })
    }
    return writes
  }
}
