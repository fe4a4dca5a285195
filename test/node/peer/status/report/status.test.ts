import { LiveFleet, until } from '../../../../harness/fleet.ts'

describe('the status of a peer', function () {
  this.timeout(60_000)
  const fleet = LiveFleet.ofSuite()

  it('its time advances while the peer is idle, because "upstart doctor" compares it with the clock of the host', async () => {
    const peer = await fleet.embed('p0', null)
    // A lone peer has nothing to do for a minute.
    for (let look = 0; look < 3; look++) {
      const { at } = peer.status()
      await until('the clock goes on', () => peer.status().at > at, 2_000)
    }
  })
})
