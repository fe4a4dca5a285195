/**
 * Runs random histories on a replicated class (SPEC E10). Calls for every served version alternate with upgrades that add a
 * form, keep it, roll back, or reintroduce a version. The product converts lazily and in bounded space, while the model
 * converts to every form on every write.
 */
import assert from 'node:assert/strict'
import { formKeysOf } from '../../../../node/authoring/pack/modules/replicated-forms.ts'
import { type Form, type FormChange, firstForm, nextForm } from '../../../../node/library/replicated/form.ts'
import { replicatedFactsOf, withFormKeys } from '../../../../node/library/replicated/form-keys.ts'
import { MAX_PASSED } from '../../../../node/library/replicated/passed-values.ts'
import { Replicated } from '../../../../node/library/replicated/replicated.ts'
import { Generator } from '../../../../src/prng.ts'
import { OneMember } from './one-member.ts'

/** Each form adds a field to the value and to each guest, and uses a different unit for the count. */
type Shape = { count: number; guests: Record<string, any>[]; [field: string]: any }

const KEYS = ['a', 'b']
const NAMES = ['ann', 'bob', 'cy']
const ACTIONS = ['count', 'come or go', 'come or go', 'note', 'note'] as const
type Action = (typeof ACTIONS)[number]
const STYLES = ['plain', 'edits its arguments', 'shares its default'] as const
const BAD = ['clock', 'random', 'promise', 'instance', 'nothing'] as const

/** The model's description of a form. Forms are compared by object identity. */
interface Kind {
  older: Kind | undefined
  field: string
  factor: number
  style: (typeof STYLES)[number]
}

const lineage = (kind: Kind): Kind[] => [...(kind.older === undefined ? [] : lineage(kind.older)), kind]

const from = ({ field, factor }: Kind, value: Shape, last: Shape | undefined): Shape => ({
  ...value,
  count: value.count * factor,
  [field]: last?.[field] ?? [],
  guests: value.guests.map((guest) => ({
    ...guest,
    [field]: last?.guests.find(({ name }) => name === guest.name)?.[field] ?? 0
  }))
})

function to({ field, factor }: Kind, { [field]: _, ...value }: Shape): Shape {
  return {
    ...value,
    count: value.count / factor,
    guests: value.guests.map(({ [field]: __, ...guest }: Shape) => guest)
  }
}

/** Builds the conversions in one of several equivalent styles that an author might use. */
function changeOf(kind: Kind): FormChange<Shape, Shape> {
  const shared: number[] = []
  const spoil = (value: Shape | undefined): void => {
    if (kind.style !== 'edits its arguments' || value === undefined) return
    value.count = -1
    value.guests.length = 0
  }
  return {
    from(value, last) {
      const next = from(kind, value, last)
      if (kind.style === 'shares its default' && last === undefined) next[kind.field] = shared
      spoil(value)
      spoil(last)
      return next
    },
    to(value) {
      const next = to(kind, value)
      spoil(value)
      return next
    }
  }
}

/** Builds new form objects, as every bundle does. */
const formOf = (kind: Kind): Form =>
  kind.older === undefined ? firstForm : nextForm(formOf(kind.older), changeOf(kind))

const classOf = (form: Form) =>
  class extends Replicated {
    static override form = form
  }

class Money {
  readonly #cents = 1
  get cents(): number {
    return this.#cents
  }
}

const badly: Record<(typeof BAD)[number], (value: Shape) => unknown> = {
  clock: (value) => ({ ...value, at: Date.now() }),
  random: (value) => ({ ...value, id: Math.random() }),
  promise: async (value) => value,
  instance: (value) => ({ ...value, price: new Money() }),
  nothing: () => undefined
}

interface Version {
  number: number
  kind: Kind
  /** The form as it is packed, with its keys. */
  form: Form
  isUndone?: boolean
}

class History {
  readonly #prng: Generator
  readonly #member = new OneMember()
  readonly #versions: Version[]
  /** The model's values, by key and form. */
  readonly #values = new Map(KEYS.map((key) => [key, new Map<Kind, Shape>()]))
  readonly #kinds: Kind[] = [{ older: undefined, field: '', factor: 1, style: 'plain' }]
  readonly steps: string[] = []
  #tokens = 0

  constructor(seed: number) {
    this.#prng = new Generator(seed)
    this.#versions = [{ number: 1, kind: this.#kinds[0]!, form: firstForm }]
  }

  async step(): Promise<void> {
    const prng = this.#prng
    const version = prng.pick(this.#versions)
    const key = prng.pick(KEYS)
    const drawn = prng.fraction()
    if (drawn < 0.2) await this.#release()
    else if (drawn < 0.24) await this.#delete(version, key)
    else if (drawn < 0.27) await this.#tryBadForm(key)
    else if (drawn < 0.29) await this.#writeOften(version, key)
    else await this.#write(version, key)
    for (const { number, kind, form } of this.#versions)
      assert.deepEqual(
        await this.#member.read(form, key),
        this.#values.get(key)!.get(kind),
        `version ${number} reads ${key}`
      )
  }

  async #release(): Promise<void> {
    const versions = this.#versions
    const prng = this.#prng
    const current = versions.at(-1)!
    const number = versions.length + 1
    const undone = versions.at(-2)
    if (number > 7) return
    if (undone !== undefined && undone.isUndone !== true && prng.chance(0.4)) {
      this.steps.push(`version ${number} undoes version ${current.number}`)
      current.isUndone = true
      versions.push({ number, kind: undone.kind, form: undone.form })
      return
    }
    const again = undone?.isUndone === true && prng.chance(0.5) ? undone : undefined
    const kind = again?.kind ?? (prng.chance(0.2) ? current.kind : this.#newKind(current.kind))
    this.steps.push(`version ${number}${again ? ` brings ${again.number} again` : ''} with the form ${kind.field}`)
    const factsOf = (form: Form) => replicatedFactsOf(classOf(form))!.forms
    const keys = await formKeysOf(factsOf(formOf(kind)), factsOf(current.form), {
      name: 'Guests',
      upgrade: { version: number, replaces: [], ...(again && { again: again.number }) },
      former: { version: current.number },
      formsAt: async (at) => factsOf(versions[at - 1]!.form),
      notes: []
    })
    versions.push({ number, kind, form: withFormKeys(classOf(formOf(kind)), keys).form })
  }

  #newKind(older: Kind): Kind {
    const kind = {
      older,
      field: `f${this.#kinds.length}`,
      factor: this.#prng.pick([1, 2, 4, 8]),
      style: this.#prng.pick(STYLES)
    }
    this.#kinds.push(kind)
    for (const values of this.#values.values())
      if (values.has(older)) values.set(kind, from(kind, values.get(older)!, undefined))
    return kind
  }

  /** Returns a change that modifies the value in place, as authors often do. */
  #edit(kind: Kind, action: Action): (found: Shape | undefined) => Shape {
    const prng = this.#prng
    const token = ++this.#tokens
    const kinds = lineage(kind).slice(1)
    const name = prng.pick(NAMES)
    const field = kinds.length === 0 ? undefined : prng.pick(kinds).field
    if (action !== 'count') this.steps.push(`  ${action} ${name} ${field ?? ''}`)
    const made = (guests: Shape['guests']) =>
      kinds.reduce<Shape>((value, one) => from(one, value, undefined), { count: 0, guests })
    return (found) => {
      const value = found ?? made(NAMES.map((one) => ({ name: one })))
      const at = value.guests.findIndex((guest) => guest.name === name)
      value.count += 1
      if (action === 'come or go' && at >= 0) value.guests.splice(at, 1)
      else if (action === 'come or go') value.guests.push(made([{ name }]).guests[0]!)
      else if (action === 'note' && field !== undefined) {
        value[field].push(token)
        for (const guest of value.guests) guest[field] = token
      }
      return value
    }
  }

  async #write({ number, kind, form }: Version, key: string, action = this.#prng.pick(ACTIONS)): Promise<void> {
    const step = `version ${number} writes ${key}`
    if (this.steps.at(-1) !== step) this.steps.push(step)
    const edit = this.#edit(kind, action)
    await this.#member.change(form, key, edit)
    const values = this.#values.get(key)!
    const written = lineage(kind)
    values.set(kind, edit(structuredClone(values.get(kind))))
    for (const one of written.slice(1).reverse()) values.set(one.older!, to(one, values.get(one)!))
    for (const one of this.#kinds)
      if (!written.includes(one)) values.set(one, from(one, values.get(one.older!)!, values.get(one)))
  }

  async #writeOften(version: Version, key: string): Promise<void> {
    await this.#write(this.#versions.at(-1)!, key, 'note')
    this.steps.push(`version ${version.number} writes more often than an entry remembers`)
    for (let count = 0; count < MAX_PASSED + 20; count++)
      await this.#write(version, key, this.#prng.chance(0.05) ? 'come or go' : 'count')
    for (const slot of Object.values(this.#member.entries.get(key)!.forms))
      assert.ok((slot.passed?.length ?? 0) <= MAX_PASSED, 'the entry is bounded')
  }

  async #delete({ number, form }: Version, key: string): Promise<void> {
    this.steps.push(`version ${number} deletes ${key}`)
    await this.#member.change(form, key, () => undefined)
    this.#values.get(key)!.clear()
    for (const { value, passed } of Object.values(this.#member.entries.get(key)?.forms ?? {}))
      assert.deepEqual([value, passed], [undefined, undefined], 'a deletion leaves nothing')
  }

  /** Tries a next version whose conversion is invalid. Its calls must fail without changing anything. */
  async #tryBadForm(key: string): Promise<void> {
    const bad = this.#prng.pick(BAD)
    const which = this.#prng.pick(['from', 'to'])
    const { form, kind } = this.#versions.at(-1)!
    if (!this.#values.get(key)!.has(kind)) return
    this.steps.push(`a next version's "${which}" is wrong: ${bad}`)
    const change = {
      from: (value: Shape) => value,
      to: (value: Shape) => value,
      [which]: (value: Shape) => badly[bad](value)
    }
    const offered = { ...nextForm(form, change), key: '999000' }
    const refused = { name: bad === 'nothing' ? 'TypeError' : 'BadConversion' }
    await assert.rejects(
      this.#member.change(offered, key, (found) => ({ ...found, count: -5 })),
      refused
    )
  }
}

/** @throws Error with the seed and the history */
export async function runHistory(seed: number, steps = 50): Promise<void> {
  const history = new History(seed)
  try {
    for (let step = 0; step < steps; step++) await history.step()
  } catch (cause) {
    throw new Error(`seed ${seed}: ${(cause as Error).message}\n${history.steps.join('\n')}`, { cause })
  }
}
