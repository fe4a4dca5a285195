import assert from 'node:assert/strict'
import { AddressBook } from '../../../../src/overlay/membership/address-book.ts'
import { gossipOf } from '../context.ts'
import { PeerNetwork } from '../peer-network.ts'

const contact = (name: string) => ({ peer: name, addresses: [`/${name}`] })
const names = (prefix: string, count: number) => Array.from({ length: count }, (_, index) => `${prefix}${index}`)

describe('address book', () => {
  it('O2: the longer contact list of an earlier release is replaced by current contacts', () => {
    const { context, gossip } = gossipOf('me')
    const contacts = new AddressBook(context, gossip.view, names('gone', 32).map(contact))
    for (const name of names('alive', 20)) contacts.passive.add({ ...contact(name), lastSeenAt: 1 })
    contacts.persistContacts([])
    const [persist] = context.outbox.drain()
    assert.ok(persist?.type === 'persist')
    const [[key, value]] = persist.put as [[string, { peer: string }[]]]
    assert.equal(key, 'contacts')
    const alive = new Set(names('alive', 20))
    for (const list of [value, contacts.seeds()]) {
      assert.equal(new Set(list.map(({ peer }) => peer)).size, 16)
      assert.ok(list.every(({ peer }) => alive.has(peer)))
    }
  })

  it('O2: with enough contacts on the disk nothing is written until half of them are no longer known', () => {
    const neighbours: string[] = []
    const { context, gossip } = gossipOf('me', {}, { isNeighbour: (peer: string) => neighbours.includes(peer) })
    const contacts = new AddressBook(context, gossip.view)
    const writesWith = (name: string): boolean => {
      contacts.passive.add({ ...contact(name), lastSeenAt: 1 })
      contacts.persistContacts(neighbours)
      return context.outbox.drain().length > 0
    }
    const first = names('first', 12).map(writesWith)
    assert.deepEqual(first, [...Array(8).fill(true), ...Array(4).fill(false)])
    for (const name of names('first', 4)) contacts.passive.drop(name)
    assert.equal(writesWith('other0'), false)
    contacts.passive.drop('first4')
    assert.equal(writesWith('other1'), true)
  })

  it('O2: a discovered address is dialled at once, after those of the record, until the peer is a neighbour again', () => {
    const network = new PeerNetwork()
    for (const name of ['a', 'b']) network.add(name)
    network.join('a', 'b')
    network.run(10_000)
    network.cut('a', 'b')
    network.run(120_000)
    const dials: (readonly string[])[] = []
    network.onStep = (name, _, effects) => {
      for (const effect of effects) if (name === 'a' && effect.type === 'connect') dials.push(effect.addresses)
    }
    const announce = (): void => {
      network.step('a', { type: 'found', peer: 'b', addresses: ['new address'] })
      network.run(1_000)
    }
    announce()
    announce()
    assert.deepEqual(dials, [['address of b', 'new address']])
    network.run(60_000)
    assert.deepEqual(dials.at(-1), dials[0])
    network.way('a', 'b')
    network.run(60_000)
    assert.deepEqual(network.peer('a').queries.membership.book.dialAddresses('b'), ['address of b'])
  })
})
