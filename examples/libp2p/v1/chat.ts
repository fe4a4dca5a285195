import type { ObjectContext } from 'upstart-peer'
import type { Functions, Post } from '../functions.ts'

export default class Chat {
  static methods = { receive: 'mutator', list: 'observer' } as const
  readonly context: ObjectContext<typeof Chat, unknown, Functions>

  constructor(context: Chat['context']) {
    this.context = context
  }

  async receive(message: Uint8Array, from: string): Promise<string> {
    const { caller, peer, provided } = this.context
    // Only the program on this node has authenticated the sender.
    if (caller.peer !== peer || caller.via !== 'program') return 'forbidden'
    const fields = this.parse(new TextDecoder().decode(message))
    if (fields === undefined) return 'malformed'
    await provided.addPost({ from, ...fields })
    return 'stored'
  }

  list(): Promise<Post[]> {
    return this.context.provided.listPosts()
  }

  parse(text: string): Omit<Post, 'from'> | undefined {
    return { room: 'lobby', text }
  }
}
