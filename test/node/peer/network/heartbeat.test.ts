import assert from 'node:assert/strict'
import { setTimeout as delay } from 'node:timers/promises'
import { identify } from '@libp2p/identify'
import { noise } from '@libp2p/noise'
import { tcp } from '@libp2p/tcp'
import { yamux } from '@libp2p/yamux'
import { createLibp2p } from 'libp2p'
import { gossipOptions, restingGossipsub } from '../../../../node/peer/network/gossipsub.ts'
import { keepAlive } from '../../../../node/peer/network/libp2p-streams.ts'
import { until } from '../../../harness/fleet.ts'

const TOPIC = 'news'
/** The number of heartbeats that follow the last activity. */
const MEMORY = 2

async function node() {
  const pubsub = restingGossipsub({
    ...gossipOptions({ topics: [TOPIC], admits: () => true }),
    mcacheLength: MEMORY,
    mcacheGossip: MEMORY
  })
  const made = await createLibp2p({
    addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] },
    transports: [tcp()],
    connectionEncrypters: [noise()],
    streamMuxers: [yamux()],
    services: { identify: identify(), pubsub: pubsub as never }
  })
  return { made, gossip: made.services['pubsub'] as ReturnType<typeof pubsub> }
}

describe('keep-alive pings and gossip heartbeats', () => {
  it('gossip heartbeats run every second after a connection or a message, and rarely when idle', async () => {
    const [a, b] = await Promise.all([node(), node()])
    try {
      let beats = 0
      a.gossip.addEventListener('gossipsub:heartbeat', () => {
        beats += 1
      })
      for (const { gossip } of [a, b]) gossip.subscribe(TOPIC)
      await b.made.dial(a.made.getMultiaddrs())
      await until('both know the topic', () => a.gossip.getSubscribers(TOPIC).length === 1)
      await until('it beats', () => beats >= 2)
      // Wait for the heartbeats that the new connection has triggered to finish.
      await delay((MEMORY + 2) * 1000)
      const rested = beats
      await delay(4000)
      assert.ok(beats - rested <= 1, `${beats - rested} beats in four seconds of rest`)
      const quiet = beats
      await b.gossip.publish(TOPIC, new Uint8Array(1))
      await until('it beats for the message', () => beats >= quiet + 2, 8000)
    } finally {
      await Promise.all([a, b].map(({ made }) => made.stop()))
    }
  })

  /** Creates a muxer without a connection. Each call of `pass` advances its clock by one interval. */
  function kept(direction: 'inbound' | 'outbound') {
    let pings = 0
    let pass = (): void => undefined
    let isAborted = false
    let ping = async (): Promise<number> => 0
    const muxer = {
      status: 'open' as const,
      onData: (): void => undefined,
      ping: () => {
        pings += 1
        return ping()
      }
    }
    const connection = {
      direction,
      abort: () => {
        isAborted = true
      },
      addEventListener: () => undefined
    }
    keepAlive(muxer, connection as never, (_, run) => {
      pass = run
      return () => undefined
    })
    return {
      pings: () => pings,
      pass: () => pass(),
      hear: () => (muxer.onData as (bytes: Uint8Array) => void)(new Uint8Array(1)),
      fail: () => {
        ping = async () => Promise.reject(new Error('no answer'))
      },
      isAborted: () => isAborted
    }
  }

  it('the dialler pings in every interval, and the listener only if it has received nothing', () => {
    const dialler = kept('outbound')
    const listener = kept('inbound')
    assert.deepEqual([dialler.pings(), listener.pings()], [1, 1], 'both measure the round trip at once')
    for (let interval = 0; interval < 3; interval++) {
      for (const one of [dialler, listener]) {
        one.hear()
        one.pass()
      }
    }
    assert.deepEqual([dialler.pings(), listener.pings()], [4, 1])
    listener.pass()
    assert.equal(listener.pings(), 2)
  })

  it('a connection ends at both ends when a ping has no answer', async () => {
    for (const direction of ['inbound', 'outbound'] as const) {
      const one = kept(direction)
      one.fail()
      one.pass()
      await delay(0)
      assert.ok(one.isAborted(), direction)
    }
  })
})
