/** A proposal that no majority accepted must not resurface later. */
import assert from 'node:assert/strict'
import { absent, type Entry, hasValue } from '../../../examples/kv/replica.ts'
import {
  Clock,
  collect,
  type Page as PageOf,
  Register,
  type Vote as VoteOf
} from '../../../node/library/replicated/voting.ts'
import { Fleet } from './fleet.ts'

type Vote = VoteOf<Entry>
type Page = PageOf<Entry>

const away = () => Promise.reject(new Error('away'))
const yes = (): Promise<Vote> => Promise.resolve({ yes: true, row: null })
const no = (): Promise<Vote> => Promise.resolve({ yes: false, ballot: '000000000000001.000000.other' })

describe('examples/kv, lost proposals', () => {
  const { patienceMs } = Register
  before(() => {
    Register.patienceMs = 50
  })
  after(() => {
    Register.patienceMs = patienceMs
  })

  it('a coordinator that withdraws its proposal overwrites that proposal', async () => {
    const accepted: Entry[] = []
    let round = 0
    const register = new Register<Entry>(
      new Clock('me', 1),
      {
        prepare: () => (++round === 1 ? [yes(), yes(), yes()] : [yes(), away(), yes()]),
        accept: (_, __, entry) => {
          accepted.push(entry)
          return round === 1 ? [no(), yes(), away()] : [yes(), away(), yes()]
        },
        read: () => []
      },
      absent
    )
    const result = await register.change('k', (_, stamp) =>
      round === 1 ? { entry: { stamp, value: 'v', calls: [] }, result: 'written' } : { result: 'not written' }
    )
    assert.equal(result, 'not written')
    assert.deepEqual(
      accepted.map((entry) => entry.value),
      ['v', null]
    )
  })

  it('without a majority, a call fails with OutcomeUnknown, whether or not it made a proposal', async () => {
    const register = (accepts: boolean) =>
      new Register<Entry>(
        new Clock('me', 1),
        {
          prepare: () => (accepts ? [yes(), yes(), away()] : [yes(), away(), away()]),
          accept: () => [yes(), away(), away()],
          read: () => [yes().then(() => null), away(), away()]
        },
        absent
      )
    const write = (_: Entry | null, stamp: string) => ({ entry: { stamp, value: 'v', calls: [] }, result: null })
    await assert.rejects(register(false).change('k', write), { name: 'OutcomeUnknown' })
    await assert.rejects(register(false).read('k'), { name: 'OutcomeUnknown' })
    await assert.rejects(register(true).change('k', write), { name: 'OutcomeUnknown' })
  })

  it('a listing finishes, however many members respond at the same moment', async () => {
    const page: Page = { rows: [], next: null, joined: true, clock: '' }
    for (const answers of [1, 2, 3]) {
      const pages = () => Array.from({ length: 3 }, (_, i) => (i < answers ? Promise.resolve(page) : away()))
      const listed = collect({}, pages, () => Promise.resolve(null), hasValue)
      if (answers === 1) await assert.rejects(listed, { name: 'OutcomeUnknown' })
      else assert.deepEqual(await listed, [])
    }
  })

  it('E8: a listing asks again while too few members vote', async () => {
    const entry = { stamp: '', value: 'v', calls: [] }
    let requests = 0
    const pages = () => {
      const page: Page = { rows: [['k', { ballot: '1', entry }]], next: null, joined: ++requests > 1, clock: '' }
      return [Promise.resolve(page)]
    }
    assert.deepEqual(await collect({}, pages, () => Promise.resolve(null), hasValue), [['k', entry]])
  })

  it('a compare-and-set that reported "not written" does not take effect later', async () => {
    const fleet = await Fleet.create()
    try {
      await fleet.member(0).call(1, 'put', ['k', 'v'])
      // Drop the catch-up requests, so that no member learns another member's state in the background.
      const cut = (lost: (from: string, to: string, method: string) => boolean) => {
        fleet.fate = (...message) => (message[2] === 'page' || lost(...message) ? 'request lost' : 'passes')
      }
      cut((from, _, method) => from === 'member0' && method === 'accept')
      const set = ['default', 'k', null, 'late', {}]
      await assert.rejects(fleet.member(0).call(1, 'delete', ['k']), { name: 'OutcomeUnknown' })
      // This call builds on the deletion that only this member accepted, and again only this member accepts it.
      await assert.rejects(fleet.member(0).call(2, 'compareAndSet', set, 'id'), { name: 'OutcomeUnknown' })
      cut((_, to) => to === 'member0')
      assert.equal((await fleet.member(1).call(2, 'compareAndSet', set, 'id')).ok, false)
      fleet.fate = () => 'passes'
      for (const member of fleet.members) assert.equal(await member.call(1, 'get', ['k']), 'v')
    } finally {
      await fleet.close()
    }
  })
})
