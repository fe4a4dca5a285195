/** SPEC E10: specific cases of replicated forms, including their interaction with code packed by earlier releases. */
import assert from 'node:assert/strict'
import { serialize } from 'node:v8'
import { type FormStep, formKeysOf } from '../../../../node/authoring/pack/modules/replicated-forms.ts'
import { createTestGroup } from '../../../../node/authoring/testing/index.ts'
import { type Form, firstForm, nextForm } from '../../../../node/library/replicated/form.ts'
import type { FormFacts } from '../../../../node/library/replicated/form-keys.ts'
import { mutator, observer, Replicated } from '../../../../node/library/replicated/index.ts'
import { StateCells } from '../../../../node/library/replicated/state-cells.ts'
import { absentEntry, type StoredEntry, type Values } from '../../../../node/library/replicated/values.ts'
import { MemoryStore } from '../../../src/versions/memory-store.ts'
import { earlierCode } from './earlier-release.ts'
import { OneMember } from './one-member.ts'

type Guests = Record<string, number>

const parties = nextForm<Guests, string[]>(firstForm, {
  from: (names, last) => Object.fromEntries(names.map((name) => [name, last?.[name] ?? 1])),
  to: (guests) => Object.keys(guests)
})
const keyed = { ...parties, key: '2002' }
const wrapped = (older: Form) =>
  nextForm<{ guests: Guests; note: string }, Guests>(older, {
    from: (guests, last) => ({ guests, note: last?.note ?? '' }),
    to: ({ guests }) => guests
  })

describe('replicated forms', () => {
  let member: OneMember
  let Released: typeof Values
  const write = (form: Form, value: unknown, Code?: typeof Values) => member.change(form, 'k', () => value, Code)
  const read = (form: Form, Code?: typeof Values) => member.read(form, 'k', Code)
  before(async () => {
    Released = (await earlierCode()).Values
  })
  beforeEach(() => {
    member = new OneMember()
  })

  it('E10: fields survive any number of writes by older versions in bounded space, and removed data does not reappear', async () => {
    await write(keyed, { ann: 3, bob: 2, cy: 4 })
    let largest = 0
    for (let change = 0; change < 1_000; change++) {
      await write(firstForm, [...(change === 150 ? [] : ['ann']), 'bob', 'cy', `guest ${change}`])
      largest = Math.max(largest, serialize(member.entries.get('k')!.forms).length)
    }
    assert.deepEqual(await read(keyed), { ann: 1, bob: 2, cy: 4, 'guest 999': 1 })
    assert.ok(largest < 5_000, `${largest} bytes`)
  })

  it('E10: the space stays bounded if every write removes another element from a large value', async () => {
    const names = Array.from({ length: 60 }, (_, at) => `${at}`.padEnd(1_000, '.'))
    await write(keyed, Object.fromEntries(['ann', ...names].map((name) => [name, 2])))
    for (const gone of names) await write(firstForm, ['ann', ...names.filter((name) => name !== gone)])
    assert.ok(serialize(member.entries.get('k')).length < 1.5 * 1024 * 1024)
    const guests = await read(keyed)
    assert.deepEqual([guests.ann, guests[names.at(-2)!]], [2, 1])
  })

  it('E10: a value that "from" cannot convert is harmless once it has been overwritten', async () => {
    await write(keyed, { ann: 3 })
    await write(firstForm, 'no list')
    await assert.rejects(read(keyed), { name: 'TypeError' })
    await write(firstForm, ['ann'])
    assert.deepEqual(await read(keyed), { ann: 3 })
  })

  it('E10: a value that only a much older version cannot represent is stored, and that version cannot read it', async () => {
    const strict = nextForm<number, number>(firstForm, { from: (count) => count, to: (count) => Number(BigInt(count)) })
    const third = nextForm<number, number>(strict, { from: (count) => count * 10, to: (tenths) => tenths / 10 })
    await write(third, 15)
    assert.deepEqual([await read(third), await read(strict)], [15, 1.5])
    await assert.rejects(read(firstForm), { name: 'Disallowed' })
    await write(third, 20)
    assert.equal(await read(firstForm), 2)
  })

  it('E10: an entry that only overrides an unfinished change has no value', async () => {
    member.entries.set('k', absentEntry('1'))
    assert.deepEqual([await read(firstForm), await read(keyed)], [undefined, undefined])
  })

  it('E10: a change that returns an unstorable value fails and stores nothing', async () => {
    for (const value of [Promise.resolve(1), { set: new Set() }, { run: () => 1 }])
      await assert.rejects(write(firstForm, value), { name: 'TypeError' })
    assert.equal(member.entries.size, 0)
  })

  it('E10: members packed by an earlier release preserve the values of a keyed form, and can read its writes', async () => {
    await write(keyed, { ann: 3, bob: 2 })
    assert.deepEqual(await read(firstForm, Released), ['ann', 'bob'])
    await write(firstForm, ['bob'], Released)
    await write(firstForm, ['ann', 'bob'], Released)
    assert.deepEqual(await read(keyed), { ann: 1, bob: 2 })
    await write(firstForm, ['ann', 'bob', 'cy'])
    await write(firstForm, ['ann', 'bob'], Released)
    assert.deepEqual(await read(keyed), { ann: 1, bob: 2 })
    await write(firstForm, undefined, Released)
    await write(firstForm, ['bob'], Released)
    assert.deepEqual(await read(keyed), { bob: 1 })
  })

  it('E10: values from an earlier release are read by their own form and later forms, but not by a different second form', async () => {
    await write(parties, { ann: 3, bob: 2 }, Released)
    await write(firstForm, ['bob'], Released)
    await write(firstForm, ['ann', 'bob'], Released)
    const third = { ...wrapped(parties), key: '3003' }
    assert.deepEqual(await read(third), { guests: { ann: 1, bob: 2 }, note: '' })
    assert.deepEqual(await read({ ...parties, key: '4002' }), { ann: 1, bob: 1 })
    await write(third, { guests: { bob: 5 }, note: 'late' })
    assert.deepEqual([await read(parties, Released), await read(firstForm, Released)], [{ bob: 5 }, ['bob']])
    await write(parties, { bob: 6 }, Released)
    assert.deepEqual(await read(third), { guests: { bob: 6 }, note: 'late' })
  })

  it('E10: a member adds the forms that an earlier release omitted, for callers that are two versions behind', async () => {
    const third = wrapped(parties)
    await write(third, { guests: { ann: 3 }, note: '' }, Released)
    await assert.rejects(read(firstForm), { name: 'OutcomeUnknown' })
    const entry = member.entries.get('k')!
    const state = new MemoryStore().space('object')
    new StateCells<StoredEntry>(state, null).put('k', { ballot: entry.stamp, entry })
    class Third extends Replicated {
      static override calls = { Guests: 1 }
      static override form = third
    }
    const object = new Third({ state, peer: 'a', group: null, version: 3 } as never)
    await object.start()
    member.entries.set('k', ((await object.replicaLook({ ask: 'read', cell: 'k' })) as { entry: StoredEntry }).entry)
    assert.deepEqual([await read(firstForm), await read(firstForm, Released)], [['ann'], ['ann']])
  })

  it('E10: a class cannot write the keys that are reserved for replication or side rows', async () => {
    class Raw extends Replicated {
      static override methods = {
        ...Replicated.methods,
        put: 'mutator',
        remove: 'mutator',
        set: mutator,
        get: observer
      } as const
      static override calls = { Raw: 1 }
      put(key: string): void {
        this.context.state.put(key, 1)
      }
      remove(key: string): void {
        this.context.state.delete(key)
      }
      set(key: string): Promise<null> {
        return this.change(key, () => ['there', null])
      }
      get(key: string): Promise<string> {
        return this.read(key)
      }
    }
    await using group = await createTestGroup({ classes: { Raw: { object: Raw } } })
    const [peer] = group.peers
    const raw = peer!.object<typeof Raw>('Raw')
    await raw.set('a')
    const own = Object.keys(peer!.stored('Raw'))
    assert.ok(own.length >= 3, own.join())
    for (const key of [...own, '\u{10FFFF}2/0/a']) {
      await assert.rejects(raw.put(key), { name: 'ApplicationError' })
      await assert.rejects(raw.remove(key), { name: 'ApplicationError' })
    }
    await raw.put('replicated/mine')
    assert.equal(await raw.get('a'), 'there')
  })
})

describe('the keys that pack assigns to replicated forms', () => {
  const first: FormFacts = { key: '1', since: undefined, code: '' }
  const form = (key: string, code: string, since?: number): FormFacts[] => [first, { key, code, since }]
  const cents = form('2002', '({ euros }) => euros * 100')
  const keysOf = async (own: FormFacts[], inForce: FormFacts[], step: Partial<FormStep> = {}) => {
    const notes: string[] = []
    const formsAt = async (version: number) => (version === 2 ? cents : undefined)
    const given = { name: 'Shop', upgrade: { version: 4, replaces: [] }, former: { version: 3 }, formsAt, notes }
    return [(await formKeysOf(own, inForce, { ...given, ...step }))[1], notes.length]
  }
  const replacing = { upgrade: { version: 3, replaces: ['2'] }, former: { version: 2 } }

  it('E10: an unchanged form keeps its key, even if that key is the number that an earlier release used', async () => {
    assert.deepEqual(await keysOf(form('2', '({ euros: euros2 }) => euros2 * 100'), cents), ['2002', 0])
    assert.deepEqual(await keysOf(form('2', 'same'), form('2', 'same')), ['2', 0])
  })

  it('E10: after a rollback a form gets a new key, unless "since" names the version that introduced it', async () => {
    const undone = { former: { version: 3, replaces: ['hash'] } }
    assert.deepEqual(await keysOf(form('2', cents[1]!.code), [first], undone), ['4002', 1])
    assert.deepEqual(await keysOf(form('2', cents[1]!.code, 2), [first], undone), ['2002', 0])
    await assert.rejects(keysOf(form('2', '', 1), [first], undone), { name: 'Malformed' })
  })

  it('E10: a replacing version must say whether edited conversions are a fix or a new form', async () => {
    const mills = '({ euros }) => euros * 1000'
    await assert.rejects(keysOf(form('2', mills), cents, replacing), { name: 'Malformed' })
    assert.deepEqual(await keysOf(form('2', mills, 3), cents, replacing), ['3002', 0])
    assert.deepEqual(await keysOf(form('2', mills, 2), cents, replacing), ['2002', 0])
    assert.deepEqual(await keysOf(form('2', mills), cents), ['2002', 1])
  })
})
