/** Tests both ends of the ticket protocol over the in-memory network (SPEC A20). */
import assert from 'node:assert/strict'
import { frameOf } from '../../../../node/base/encoding/frames.ts'
import type { Network } from '../../../../node/peer/network/network.ts'
import { serveTickets, type TicketHandlers, TicketSender } from '../../../../node/peer/network/ticket-protocol.ts'
import { Refusal } from '../../../../src/errors.ts'
import { FLEET, record } from './contract.ts'
import { createMemoryNetwork, MemoryHub } from './memory-network.ts'

const MEMBER = '12D3KooWBRFW3HkJCLKSWb4yG6iWRBpgNjbM4FFvNsL5T5JKTqrd'
const LIST = { tickets: ['one', 'two'], revoked: [{ peer: MEMBER, upTo: 3 }] }

describe('the ticket protocol (SPEC A20)', () => {
  let server: Network
  let client: Network
  let faults: unknown[]
  const serve = (more: Partial<TicketHandlers> = {}) =>
    serveTickets(server, {
      admit(peer, credential) {
        if (peer !== client.peer || credential !== 'valid') throw new Refusal('NotAdmitted', 'the ticket is not valid')
      },
      list: () => LIST,
      deliver: async (ticket, forward) => ({ peer: MEMBER, number: Number(ticket), expires: Number(forward) }),
      fault: (error) => void faults.push(error),
      ...more
    })
  const list = (credential = 'valid') => new TicketSender(client, credential).list(server.peer, server.addresses())

  beforeEach(async () => {
    const hub = new MemoryHub()
    server = await createMemoryNetwork({ hub, fleet: FLEET, peer: 'ticketserver' })
    client = await createMemoryNetwork({ hub, fleet: FLEET, peer: 'ticketclient' })
    for (const network of [server, client]) record(network)
    faults = []
  })
  afterEach(() => Promise.all([server.close(), client.close()]))

  it('an admitted client lists and delivers tickets, and any other client is refused', async () => {
    await serve()
    assert.deepEqual(await list(), LIST)
    const receipt = await new TicketSender(client, 'valid').deliver(server.peer, server.addresses(), '7', true)
    assert.deepEqual(receipt, { peer: MEMBER, number: 7, expires: 1 })
    await assert.rejects(list('expired'), { name: 'NotAdmitted' })
    assert.deepEqual(faults, [])
  })

  it('an internal error is reported on the server, and the client gets Unreachable', async () => {
    const error = new TypeError('a bug')
    await serve({
      list() {
        throw error
      }
    })
    await assert.rejects(list(), { name: 'Unreachable' })
    assert.deepEqual(faults, [error])
  })

  it('a peer without the protocol is WrongFleet, and an unexpected response is Malformed', async () => {
    await assert.rejects(list(), { name: 'WrongFleet' })
    await server.serve('tickets', (wire) =>
      wire.listen({ data: () => void wire.send(frameOf({ tickets: 1 }, 100)), closed: () => undefined })
    )
    await assert.rejects(list(), { name: 'Malformed' })
  })
})
