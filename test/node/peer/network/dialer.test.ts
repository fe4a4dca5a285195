/** Tests the dialer in virtual time and without sockets. */
import assert from 'node:assert/strict'
import { mock } from 'node:test'
import type { Connection } from '@libp2p/interface'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { type DialError, Dialer } from '../../../../node/peer/network/dialer.ts'

const PEER = 'a peer'
const addressOf = (number: number): Multiaddr => multiaddr(`/ip4/192.0.2.${number}/tcp/4001`)
const numberOf = (address: Multiaddr): number => Number(/\.(\d+)\//.exec(address.toString())![1])
/** Runs all pending work that is not waiting for a timer. */
const settle = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))

/** Fake remote hosts. The test decides how the host at each address behaves. */
class Hosts {
  readonly dialled: number[] = []
  readonly aborted: number[] = []
  readonly closed: number[] = []
  readonly dialer = new Dialer((address, signal) => this.#dial(address, signal))
  readonly #pending = new Map<number, PromiseWithResolvers<Connection>>()
  readonly #addresses = new Map<number, Multiaddr>()

  #dial(address: Multiaddr, signal: AbortSignal): Promise<Connection> {
    const number = numberOf(address)
    const pending = Promise.withResolvers<Connection>()
    this.dialled.push(number)
    this.#pending.set(number, pending)
    this.#addresses.set(number, address)
    signal.addEventListener('abort', () => {
      this.aborted.push(number)
      pending.reject(new Error('aborted'))
    })
    return pending.promise
  }

  /** Makes the host accept the connection, and resolves when the handshake may start. */
  async accept(number: number): Promise<void> {
    await this.dialer.accepted({ remoteAddr: this.#addresses.get(number)! })
  }

  async open(number: number): Promise<void> {
    const abort = () => this.closed.push(number)
    this.#pending.get(number)!.resolve({ abort } as unknown as Connection)
    await settle()
  }

  async refuse(number: number): Promise<void> {
    this.#pending.get(number)!.reject(Object.assign(new Error(`refused at ${number}`), { name: 'Refused' }))
    await settle()
  }
}

describe('network: dialling', () => {
  let hosts: Hosts
  const dial = (count: number, signal?: AbortSignal) =>
    hosts.dialer.dial(
      PEER,
      Array.from({ length: count }, (_, index) => addressOf(index + 1)),
      signal
    )
  const pass = async (ms: number): Promise<void> => {
    mock.timers.tick(ms)
    await settle()
  }

  beforeEach(() => {
    mock.timers.enable({ apis: ['setTimeout'] })
    hosts = new Hosts()
  })
  afterEach(() => mock.timers.reset())

  it('seven addresses that drop packets cost less than a second, and the next dial nothing', async () => {
    const dialled = dial(8)
    for (let ms = 0; ms < 1_000; ms += 25) await pass(25)
    assert.deepEqual(hosts.dialled, [1, 2, 3, 4, 5, 6, 7, 8])
    await hosts.accept(8)
    await hosts.open(8)
    await dialled
    assert.deepEqual(hosts.aborted, [1, 2, 3, 4, 5, 6, 7])
    const again = dial(8)
    assert.equal(hosts.dialled.at(-1), 8)
    await hosts.open(8)
    await again
    assert.equal(hosts.dialled.length, 9)
  })

  it('after a refusal the next address is dialled at once', async () => {
    const dialled = dial(2)
    await hosts.refuse(1)
    await hosts.open(2)
    await dialled
  })

  it('handshakes run one at a time; a host that accepts and does not answer delays the next by a second at most', async () => {
    const dialled = dial(3)
    await pass(125)
    await hosts.accept(1)
    let isHeld = true
    const second = hosts.accept(2).then(() => {
      isHeld = false
    })
    await pass(999)
    assert.deepEqual([isHeld, hosts.dialled], [true, [1, 2]])
    await pass(1)
    await second
    await hosts.open(2)
    await dialled
    assert.deepEqual([hosts.dialled, hosts.aborted], [[1, 2], [1]])
  })

  it('a connection that opens after its dial was aborted is closed', async () => {
    const dialled = dial(2)
    await pass(125)
    const first = hosts.open(1)
    const second = hosts.open(2)
    await Promise.all([first, second, dialled])
    assert.deepEqual(hosts.closed, [2])
  })

  it('an abort ends the dial only when nothing else waits for it', async () => {
    const one = new AbortController()
    const other = new AbortController()
    const dials = [dial(2, one.signal), dial(2, other.signal)].map((all) => assert.rejects(all, { message: 'enough' }))
    one.abort(new Error('enough'))
    await dials[0]
    assert.deepEqual(hosts.aborted, [])
    other.abort(new Error('enough'))
    await dials[1]
    assert.deepEqual([hosts.dialled, hosts.aborted], [[1], [1]])
    await pass(60_000)
    assert.deepEqual(hosts.dialled, [1])
  })

  it('a connection from the peer ends the dial; a running handshake continues', async () => {
    const dialled = dial(3)
    await pass(125)
    await hosts.accept(1)
    hosts.dialer.connected(PEER)
    await dialled
    await hosts.open(1)
    assert.deepEqual([hosts.dialled, hosts.aborted, hosts.closed], [[1, 2], [2], []])
  })

  it('if no address answers, each failure is named', async () => {
    const failed = assert.rejects(dial(2), (error: DialError) => {
      const failures = error.failures.map((one) => [numberOf(one.address), one.error.name])
      assert.deepEqual(failures, [
        [1, 'Refused'],
        [2, 'TimeoutError']
      ])
      return error.name === 'DialError'
    })
    await hosts.refuse(1)
    await pass(10_000)
    await failed
  })
})
