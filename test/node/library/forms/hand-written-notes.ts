/** An upgrade that adds an author to each note, with hand-written simulation objects and a hand-written transform function. */
import type { ObjectContext, SimulationContext, StateWrite, TransformContext, Value } from '../../../../src/index.ts'

export class Notes {
  static methods = { put: 'mutator', remove: 'mutator', get: 'observer' } as const
  readonly context: ObjectContext
  constructor(context: ObjectContext) {
    this.context = context
  }
  put(name: string, text: string): void {
    this.context.state.put(`text/${name}`, text)
  }
  remove(name: string): void {
    this.context.state.delete(`text/${name}`)
  }
  get(name: string): string | null {
    return (this.context.state.get(`text/${name}`) as string | undefined) ?? null
  }
}

export type Note = { text: string; author: string }

export class SignedNotes {
  static methods = { write: 'mutator', remove: 'mutator', get: 'observer', authorOf: 'observer' } as const
  readonly context: ObjectContext
  constructor(context: ObjectContext) {
    this.context = context
  }
  write(name: string, text: string, author: string): void {
    this.context.state.put(`note/${name}`, { text, author })
  }
  remove(name: string): void {
    this.context.state.delete(`note/${name}`)
  }
  get(name: string): string | null {
    return (this.context.state.get(`note/${name}`) as Note | undefined)?.text ?? null
  }
  authorOf(name: string): string | null {
    return (this.context.state.get(`note/${name}`) as Note | undefined)?.author ?? null
  }
}

export class PastNotes {
  static methods = Notes.methods
  readonly context: SimulationContext<SignedNotes>
  constructor(context: SimulationContext<SignedNotes>) {
    this.context = context
  }
  put(name: string, text: string): Promise<void> {
    return this.context.delegate.write(name, text, 'unknown')
  }
  remove(name: string): Promise<void> {
    return this.context.delegate.remove(name)
  }
  get(name: string): Promise<string | null> {
    return this.context.delegate.get(name)
  }
}

export class FutureNotes {
  static methods = SignedNotes.methods
  static intercepts = ['put', 'remove'] as const
  readonly context: SimulationContext<Notes>
  constructor(context: SimulationContext<Notes>) {
    this.context = context
  }
  async write(name: string, text: string, author: string): Promise<void> {
    await this.context.delegate.put(name, text)
    this.context.state.put(`author/${name}`, author)
  }
  async remove(name: string): Promise<void> {
    await this.context.delegate.remove(name)
    this.context.state.delete(`author/${name}`)
  }
  get(name: string): Promise<string | null> {
    return this.context.delegate.get(name)
  }
  async authorOf(name: string): Promise<string | null> {
    if ((await this.get(name)) === null) return null
    return (this.context.state.get(`author/${name}`) as string | undefined) ?? 'unknown'
  }
  intercept(_method: string, [name]: Value[]): StateWrite[] {
    return [{ delete: `author/${name}` }]
  }
}

export function transform({ old, future, new: next }: TransformContext): void {
  for (const [key, text] of old.state.entries({ prefix: 'text/' })) {
    const name = key.slice('text/'.length)
    next.state.put(`note/${name}`, { text, author: future?.state.get(`author/${name}`) ?? 'unknown' })
  }
}
