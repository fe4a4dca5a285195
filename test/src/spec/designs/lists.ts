/** Designs for text with undo, rankings, messages and tags. Their bugs appear only after many calls or in a particular order. */

import * as fc from 'fast-check'
import { alike, defineSpec, defineType, domain, oneOf } from '../../../../src/spec/index.ts'
import { type Design, Kept, passing } from './design.ts'

// An editor with undo, whose next version adds redo. A redo's effect in version 1 depends on both states.
const letter = alike('a', 'b')
interface Text {
  readonly text: string
  readonly undone: string
}
const type = ({ text }: Text, one: string): Text => ({ text: text + one, undone: '' })
const undo = ({ text, undone }: Text): Text => ({ text: text.slice(0, -1), undone: undone + text.slice(-1) })
const redo = ({ text, undone }: Text): Text => ({ text: text + undone.slice(-1), undone: undone.slice(0, -1) })

const editor = defineSpec({
  old: defineType({
    initial: '',
    methods: ({ mutator, observer }) => ({
      type: mutator([letter], (text, one) => text + one),
      undo: mutator([], (text) => text.slice(0, -1)),
      text: observer([], (text) => text)
    })
  }),
  new: defineType({
    initial: { text: '', undone: '' } as Text,
    methods: ({ mutator, observer }) => ({
      type: mutator([letter], type),
      undo: mutator([], undo),
      redo: mutator([], redo),
      text: observer([], ({ text }) => text)
    })
  }),
  invariant: (old, next) => old === next.text,
  mapping: (text) => ({ text, undone: '' }),
  shadows: {
    old: {
      type: (text, one) => text + one,
      undo: (text) => text.slice(0, -1),
      redo: { effect: (_, next) => redo(next).text }
    },
    // An undo by a caller of version 1 cannot be redone.
    new: { type, undo: ({ text }) => ({ text: text.slice(0, -1), undone: '' }) }
  }
})

class OldEditor extends Kept {
  static methods = { type: 'mutator', undo: 'mutator', text: 'observer' }
  type(one: string) {
    this.keep('text', this.text() + one)
  }
  undo() {
    this.keep('text', this.text().slice(0, -1))
  }
  text() {
    return this.kept('text', '')
  }
}
class Editor extends OldEditor {
  static override methods = { ...OldEditor.methods, redo: 'mutator', forget: 'mutator' }
  override type(one: string) {
    super.type(one)
    this.keep('undone', '')
  }
  override undo() {
    this.keep('undone', this.kept('undone', '') + this.text().slice(-1))
    super.undo()
  }
  redo() {
    const undone = this.kept('undone', '')
    super.type(undone.slice(-1))
    this.keep('undone', undone.slice(0, -1))
  }
  /** For callers that do not know about redo. */
  forget() {
    this.undo()
    this.keep('undone', '')
  }
}
/** A faulty editor that cannot undo more than twelve letters back from its longest text. */
class ForgetfulEditor extends Editor {
  override type(one: string) {
    super.type(one)
    this.keep('longest', Math.max(this.text().length, this.kept('longest', 0)))
  }
  override undo() {
    const longest = this.kept('longest', this.text().length)
    this.keep('longest', longest)
    if (this.text().length > longest - 12) super.undo()
  }
}
const PastEditor = passing(OldEditor.methods, {
  undo(this: Kept) {
    return this.context.delegate.forget()
  }
})

// The best scores, the best first.
const player = alike('ann', 'bob')
const score = oneOf(9, 10, 200)
type Scores = Readonly<Record<string, number>>
const submit = (scores: Scores, player: string, score: number): Scores => ({
  ...scores,
  [player]: Math.max(scores[player] ?? 0, score)
})
const best = (scores: Scores) =>
  Object.entries(scores)
    .sort(([one, a], [other, b]) => b - a || (one < other ? -1 : 1))
    .map(([player]) => player)
const Ranks = () =>
  defineType({
    initial: {} as Scores,
    methods: ({ mutator, observer }) => ({ submit: mutator([player, score], submit), best: observer([], best) })
  })
const ranking = defineSpec({
  old: Ranks(),
  new: Ranks(),
  invariant: (old, next) => best(old).join() === best(next).join(),
  mapping: (scores) => scores,
  shadows: { old: { submit }, new: { submit } }
})
class OldRanks extends Kept {
  static methods = { submit: 'mutator', best: 'observer' }
  submit(player: string, score: number) {
    this.keep('scores', submit(this.kept('scores', {}), player, score))
  }
  best() {
    return best(this.kept('scores', {}))
  }
}
/** Stores one entry per score, and lists the entries in key order. */
const ranksBy = (keyOf: (score: number) => string) =>
  class extends Kept {
    static methods = OldRanks.methods
    submit(player: string, score: number) {
      const known = this.kept(`of/${player}`, -1)
      if (known >= score) return
      this.context.state.delete(`by/${keyOf(known)}/${player}`)
      this.keep(`by/${keyOf(score)}/${player}`, player)
      this.keep(`of/${player}`, score)
    }
    best() {
      return [...this.context.state.entries({ prefix: 'by/' })].map(([, player]) => player)
    }
  }
const padded = (score: number) => String(1_000_000 - score).padStart(8, '0')
const ranksTransform =
  (Next: ReturnType<typeof ranksBy>): Design['transform'] =>
  ({ old, new: next }) => {
    const ranks = new Next({ state: next.state })
    for (const [player, score] of Object.entries((old.state.get('scores') ?? {}) as Scores)) ranks.submit(player, score)
  }

// Tags whose order callers cannot observe. The mapping and the shadow produce different orders.
const tag = domain(['x', 'y'], fc.constantFrom('x', 'y', 'z'))
const Tags = (sorted: (tags: readonly string[]) => readonly string[]) =>
  defineType({
    initial: [] as readonly string[],
    methods: ({ mutator, observer }) => ({
      add: mutator([tag], (tags, tag) => [...tags.filter((one) => one !== tag), tag]),
      tags: observer([], (tags) => [...sorted(tags)])
    })
  })
const inOrder = (tags: readonly string[]) => tags.toSorted()
const tags = defineSpec({
  old: Tags(inOrder),
  new: Tags(inOrder),
  invariant: (old, next) => inOrder(old).join() === inOrder(next).join(),
  mapping: (tags) => tags.toReversed(),
  shadows: {
    old: { add: (tags, tag) => [...tags.filter((one) => one !== tag), tag] },
    new: { add: (tags, tag) => [...tags.filter((one) => one !== tag), tag] }
  }
})
class OldTags extends Kept {
  static methods = { add: 'mutator', tags: 'observer' }
  add(tag: string) {
    this.keep('tags', [...new Set([...this.kept<string[]>('tags', []), tag])].sort())
  }
  tags() {
    return this.kept<string[]>('tags', [])
  }
}

const Right = ranksBy(padded)
const Unpadded = ranksBy((score) => String(205 - score))
export const lists: Readonly<Record<string, Design>> = {
  'an editor learns to redo': { spec: editor, old: OldEditor, next: Editor, past: PastEditor, wrong: null },
  'the editor undoes twelve steps only': {
    spec: editor,
    old: OldEditor,
    next: ForgetfulEditor,
    past: PastEditor,
    wrong: /text\(\)@\d returns/
  },
  'ranks in the order of padded keys': {
    spec: ranking,
    old: OldRanks,
    next: Right,
    past: 'subtype',
    transform: ranksTransform(Right),
    wrong: null
  },
  'ranks in the order of keys that are not padded': {
    spec: ranking,
    old: OldRanks,
    next: Unpadded,
    past: 'subtype',
    transform: ranksTransform(Unpadded),
    wrong: /best\(\)@\d returns \["(ann","bob|bob","ann)"\], expected/
  },
  'tags whose order no answer shows': { spec: tags, old: OldTags, next: OldTags, past: 'subtype', wrong: null }
}
