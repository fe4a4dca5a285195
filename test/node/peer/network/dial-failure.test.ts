import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdtemp, rm } from 'node:fs/promises'
import { createServer, type Server, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { loadPeerKey } from '../../../../node/peer/keys/peer-key.ts'
import {
  type DialCause,
  type FailedAddress,
  failedAddresses,
  mostTelling
} from '../../../../node/peer/network/dial-failure.ts'
import type { Network } from '../../../../node/peer/network/network.ts'
import { createNetwork } from '../../../../node/peer/network/own-network.ts'

const FLEET = 'a'.repeat(64)
const OTHER_FLEET = 'b'.repeat(64)

describe('why a dial fails', function () {
  this.timeout(30_000)
  let directory: string
  const networks: Network[] = []
  const servers: Server[] = []
  let keys = 0

  const key = async () => await loadPeerKey(join(directory, `${keys++}.key`))
  async function open(fleet: string): Promise<Network> {
    const network = await createNetwork({ key: await key(), listen: ['/ip4/127.0.0.1/tcp/0'], fleet })
    networks.push(network)
    network.start({
      connected: () => undefined,
      disconnected: () => undefined,
      message: () => undefined,
      validate: () => 'accept',
      published: () => undefined,
      addresses: () => undefined
    })
    return network
  }
  async function serve(answer: (socket: Socket) => void): Promise<string> {
    const server = createServer(answer).listen(0, '127.0.0.1')
    servers.push(server)
    await once(server, 'listening')
    return `/ip4/127.0.0.1/tcp/${(server.address() as { port: number }).port}`
  }
  const placeOf = (network: Network): string => network.addresses()[0]!.replace(/\/p2p\/.*/, '')

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'dials-'))
  })
  after(async () => {
    for (const server of servers) server.close()
    await Promise.all(networks.map((network) => network.close()))
    await rm(directory, { recursive: true })
  })

  async function failureAt(from: Network, addresses: string[], peer?: string): Promise<FailedAddress> {
    const dialled = peer ?? (await key()).peer
    const error = await from.connect(dialled, addresses).then(
      () => assert.fail(`${addresses} answers`),
      (reason: unknown) => reason
    )
    return mostTelling(failedAddresses(error, addresses))
  }

  it('distinguishes a wrong peer, a wrong fleet, another service, a closed port and an unknown name', async () => {
    const own = await open(FLEET)
    const other = await open(FLEET)
    const stranger = await open(OTHER_FLEET)
    const closing = await serve((socket) => socket.end())
    const cases: [cause: DialCause, address: string, text: RegExp, peer?: string][] = [
      ['other-peer', placeOf(other), /12D3\w+.* 127\.0\.0\.1 port \d+$/],
      ['other-fleet', placeOf(stranger), /127\.0\.0\.1 port \d+/, stranger.peer],
      ['no-peer', closing, /127\.0\.0\.1 port \d+/],
      ['refused', '/ip4/127.0.0.1/tcp/9', /^127\.0\.0\.1 port 9 /],
      ['unknown-name', '/dns4/nowhere.invalid/tcp/4001', /nowhere\.invalid/]
    ]
    for (const [cause, address, text, peer] of cases) {
      const failure = await failureAt(own, [address], peer)
      assert.equal(failure.cause, cause, JSON.stringify(failure))
      assert.match(failure.text, text)
      assert.equal(failure.answering, cause === 'other-peer' ? other.peer : null)
    }
  })

  it('with several addresses, the most informative failure is reported', async () => {
    const [own, other] = networks as [Network, Network]
    const failure = await failureAt(own, ['/ip4/127.0.0.1/tcp/9', placeOf(other)])
    assert.deepEqual([failure.cause, failure.answering], ['other-peer', other.peer])
  })

  it('a timeout and a missing address are separate causes', () => {
    const silent = Object.assign(new Error('no answer'), { name: 'TimeoutError' })
    const [failure] = failedAddresses(silent, ['/ip4/10.0.0.1/tcp/4001'])
    assert.equal(failure!.cause, 'silent')
    assert.match(failure!.text, /10\.0\.0\.1 port 4001/)
    assert.equal(mostTelling(failedAddresses(silent, [])).cause, 'no-address')
  })
})
