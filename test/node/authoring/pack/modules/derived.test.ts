/** Which modules are derived from a form, and why the others are not. */
import assert from 'node:assert/strict'
import { checkClass } from '../../../../../node/authoring/pack/checks/interfaces.ts'
import { derive } from '../../../../../node/authoring/pack/modules/derived.ts'

const kinds = (...names: string[]) => Object.fromEntries(names.map((name) => [name, { kind: 'mutator' as const }]))
const OWN = { methods: kinds('put', 'remove'), calls: {} }
const LINKED = { ...OWN, methods: { ...OWN.methods, formRead: { kind: 'observer' }, formChange: { kind: 'mutator' } } }
const laws = { tried: 1, broken: [], changed: [], untried: [] }
const definition = {
  from: 'Notes',
  to: 'Notes',
  object: './notes.ts',
  transform: null,
  ways: [],
  future: null,
  past: null,
  needs: null,
  spec: null
}
const NETWORK = { network: true }

/** Returns an ordinary class upgrade with the given overrides. */
const succession = ({ own = {}, old = {}, form = {}, future = null }: Record<string, any> = {}): any => ({
  definition: { ...definition, ...own },
  object: { interface: LINKED, statics: { form: { number: 2, through: {}, laws, ...form } } },
  future,
  before: {
    upgrade: { to: 'Notes', object: 'notes.js', interface: LINKED, past: null, future: null, ...old },
    entry: { content: { version: 1 } }
  },
  former: { files: new Map([['notes.js', new Uint8Array()]]), form: undefined }
})

describe('modules that are derived from a form', () => {
  it('both adapters and the migration are derived, using the code of the old class', () => {
    const { definition: made, texts, files, notes } = derive(succession())
    assert.deepEqual(Object.keys(texts).sort(), [made.future, made.past, made.transform].sort())
    assert.deepEqual([...files.keys()], ['Notes.former/notes.js'])
    assert.deepEqual(notes, [])
  })

  it('hand-written modules are kept', () => {
    const own = { past: './past.ts', future: './future.ts', transform: './transform.ts' }
    const { definition: made, texts } = derive(succession({ own, future: {} }))
    assert.deepEqual([made.past, made.future], ['./past.ts', './future.ts'])
    assert.match(texts[made.transform!]!, /from '\.\/transform\.ts'/)
  })

  for (const [title, change, lacks, note] of [
    ['the old class needs more', { old: { needs: NETWORK } }, 'past', /needs network, .*"needs".* past: 'form'/],
    ['the new class needs more', { own: { needs: NETWORK } }, 'future', /needs network, .* at version 1 /],
    [
      'an earlier release packed the old class',
      { old: { interface: OWN } },
      'future',
      /upstart init --running --repack --service Notes/
    ],
    ['the transform is written by hand', { own: { transform: './t.ts' } }, 'future', /\.\/t\.ts .*"future"/]
  ] as const)
    it(`${title}: no ${lacks} adapter is derived, and a note gives the fix`, () => {
      const { definition: made, notes } = derive(succession(change))
      assert.equal(made[lacks], null)
      assert.equal(notes.length, 1)
      assert.match(notes[0]!, note)
    })

  it('the author can confirm that the old class works without its needs', () => {
    const { definition: made } = derive(succession({ own: { past: 'form' }, old: { needs: NETWORK } }))
    assert.notEqual(made.past, null)
  })

  it('no adapter is derived if an older adapter intercepts calls', () => {
    const past = { module: 'past.js', interface: OWN, intercepts: ['put'] }
    const { definition: made, notes } = derive(succession({ old: { past } }))
    assert.deepEqual([made.past, made.future], [null, null])
    assert.match(notes[0]!, /intercepts put, .*"effects"/)
  })

  for (const [title, change, name, message] of [
    [
      'a law that does not hold',
      { form: { laws: { ...laws, broken: ['from(to(n), n) must be n'] } } },
      'CheckFailed',
      /must be n/
    ],
    ['a method that does not exist', { form: { through: { put: 'write' } } }, 'Malformed', /"through" .*\bwrite\b/]
  ] as const)
    it(`${title} is refused`, () => {
      assert.throws(() => derive(succession(change)), { name, message })
    })

  it('a future adapter that seems to store data gets a note', () => {
    const { notes } = derive(succession({ own: { future: './f.ts' }, future: { writesState: true } }))
    assert.match(notes[0]!, /\.\/f\.ts .*"transform"/)
  })

  it('forms without example values are reported', () => {
    const { untried } = derive(succession({ form: { laws: { ...laws, untried: ['note/'] } } }))
    assert.match(untried[0]!, /^Notes: not checked on example values, .*'note\/'\. .*; add "examples"/)
  })

  describe('together with hand-written adapters', () => {
    const derived = { module: 'd.js', interface: LINKED, intercepts: [] }
    const written = { module: 'w.js', interface: OWN, intercepts: [] }
    const checked = (before: object, now: object) =>
      checkClass({ ...definition, past: './past.ts', future: './future.ts' } as any, 3, {
        before: { interface: LINKED, past: null, future: null, ...before },
        object: LINKED,
        future: null,
        past: null,
        ...now
      } as any)

    it('a peer that is two versions behind cannot run a derived future adapter', () => {
      const [note] = checked({ future: written }, { past: derived, future: derived })
      assert.match(note!, /^Notes: .*derived.*two versions behind/)
    })

    it('an intercepting adapter is refused on top of a derived adapter', () => {
      const intercepting = { ...written, intercepts: ['put'] }
      assert.throws(() => checked({ past: derived }, { past: derived, future: intercepting }), {
        name: 'Malformed',
        message: /^\.\/future\.ts .*intercepts put/
      })
    })
  })
})
