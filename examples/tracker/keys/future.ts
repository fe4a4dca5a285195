import { adapterOf } from 'upstart-peer'
import Tracker from './tracker.ts'

export default class Future extends adapterOf(Tracker, { forwards: ['ownedBy', 'ids'] }) {
  async assign(id: string, owner: string) {
    return this.context.delegate.assign(await this.#stored(id), owner)
  }
  async comment(id: string, text: string) {
    return this.context.delegate.comment(await this.#stored(id), text)
  }
  async get(id: string) {
    return this.context.delegate.get(await this.#stored(id))
  }
  async #stored(id: string): Promise<string> {
    return (await this.ids()).find((one) => one.toLowerCase() === id.toLowerCase()) ?? id
  }
}
