/** SPEC E14: browsers see every booking, whichever members respond to the server of the page. */
import assert from 'node:assert/strict'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { Hall } from '../../../examples/seats/page.ts'
import SeatsOne from '../../../examples/seats/v1/seats.ts'
import SeatsTwo from '../../../examples/seats/v2/seats.ts'
import { createTestGroup } from '../../../node/authoring/testing/index.ts'

type Shown = Record<string, { guest: string }>

/** Yields the seats that a browser shows after each event. */
async function* shownIn(body: AsyncIterable<Uint8Array>): AsyncGenerator<Shown> {
  let text = ''
  let seats = {} as Shown
  for await (const part of body) {
    text += Buffer.from(part).toString()
    for (let end = text.indexOf('\n\n'); end >= 0; end = text.indexOf('\n\n')) {
      const [, name, data] = /^event: (\w+)\ndata: (.*)$/.exec(text.slice(0, end))!
      text = text.slice(end + 2)
      const value = JSON.parse(data!)
      if (name === 'all') seats = value
      else {
        Object.assign(seats, value.booked)
        for (const seat of value.free) delete seats[seat]
      }
      yield seats
    }
  }
}

describe('the page of examples/seats', () => {
  it('shows each booking and cancellation while members are upgraded or down', async () => {
    const upgrades = [{ object: SeatsTwo, future: SeatsTwo, past: SeatsOne }]
    const group = await createTestGroup({ classes: { Seats: { object: SeatsOne, upgrades } }, peers: 3 })
    const [a, b, c] = group.peers as [(typeof group.peers)[0], (typeof group.peers)[0], (typeof group.peers)[0]]
    const at = (peer: typeof a) => peer.object<typeof SeatsOne>('Seats', 1)
    const hall = new Hall(at(a))
    const server = createServer((request, response) => hall.connect(request, response)).listen(0, '127.0.0.1')
    try {
      for (let seat = 0; seat < 510; seat++) await at(b).book(`${1000 + seat}`, 'ann')
      await hall.update()
      const { port } = server.address() as AddressInfo
      const { body } = await fetch(`http://127.0.0.1:${port}/hall`)
      const browser = shownIn(body!)
      const shown = async (): Promise<Shown> => (await browser.next()).value
      assert.equal(Object.keys(await shown()).length, 510)
      await hall.update()
      await at(b).book('1A', 'bob')
      await at(c).cancel('1000', 'ann')
      b.isReachable = false
      await hall.update()
      let seats = await shown()
      while (seats['1A'] === undefined) seats = await shown()
      assert.deepEqual([seats['1A'].guest, seats['1000']], ['bob', undefined])
      b.isReachable = true
      await b.upgrade('Seats')
      await at(b).book('1B', 'eve')
      await hall.update()
      assert.equal((await shown())['1B']?.guest, 'eve')
    } finally {
      server.closeAllConnections()
      server.close()
      await group.close()
    }
  })
})
