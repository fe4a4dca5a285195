/** Listeners whose sockets outlive them. No systemd receives the sockets here; `scripts/hosts` covers that part. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { createServer } from 'node:http'
import { type AddressInfo, connect, type Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import { pino } from 'pino'
import { openSocketStore } from '../../../../node/base/os/socket-store.ts'
import type { Flag, Gateway } from '../../../../node/peer/gateway/gateway.ts'
import { openGateway } from '../../../../node/peer/gateway/gateway.ts'
import { HeldSockets } from '../../../../node/peer/listeners/held-sockets.ts'
import { until } from '../../../harness/fleet.ts'
import { freePort } from '../../../harness/free-port.ts'
import { callingPeer } from './calling-peer.ts'

const REQUEST = 'POST /call/Cart/get HTTP/1.1\r\nhost: localhost\r\ncontent-length: 2\r\n\r\n[]'
const log = pino({ level: 'silent' })

for (const flag of ['gateway', 'proxy'] as Flag[])
  describe(`a --${flag} listener whose socket is held`, () => {
    /** Requests are answered when this promise resolves. */
    let answering: Promise<void>
    let arrived: number
    let port: number
    let sockets: HeldSockets
    /** What systemd would hold. */
    let stored: Set<string>
    let gateway: Gateway
    const answer = async (): Promise<string> => {
      arrived += 1
      await answering
      return 'done'
    }
    const service = createServer(async (_, response) => response.end(await answer()))
    const connected = async (to = port): Promise<Socket> => {
      const client = connect(to, '127.0.0.1')
      await once(client, 'connect')
      return client
    }
    const connectService = (): Promise<Socket> => connected((service.address() as AddressInfo).port)
    const peer = callingPeer(answer, () => ({
      by: 'connection',
      service: { connect: connectService, begin: () => undefined, end: () => undefined }
    }))
    const listeners = (...texts: string[]) => ({ gateway: [], proxy: [], [flag]: texts })
    const open = (): Promise<Gateway> => {
      const activation = { sockets, awaitService: async () => undefined }
      return openGateway({ ...listeners(`Cart@1=127.0.0.1:${port}`), activation }, peer, log)
    }

    before(async function () {
      if (!existsSync('/usr/lib/systemd') && !existsSync('/lib/systemd')) return this.skip() // lacks: libsystemd
      await once(service.listen(0, '127.0.0.1'), 'listening')
    })
    after(() => void service.close())
    beforeEach(async () => {
      ;[answering, arrived, stored, port] = [Promise.resolve(), 0, new Set(), await freePort()]
      sockets = new HeldSockets({}, log, () => ({
        ...openSocketStore(),
        add: (address) => void stored.add(address),
        remove: (address) => void stored.delete(address),
        flush: async () => undefined
      }))
      gateway = await open()
    })
    afterEach(async () => {
      await gateway.close(0)
      await sockets.keepOnly([])
    })

    it('a connection that arrives while nobody listens is served after the restart', async () => {
      await gateway.close(0)
      assert.deepEqual([...stored], [`127.0.0.1:${port}`])
      const client = await connected()
      client.write(REQUEST.replace('host:', 'connection: close\r\nhost:'))
      gateway = await open()
      assert.match(await text(client), /^HTTP\/1.1 200 /)
    })

    it('the socket stays when another listener takes its address, and is closed when none does', async () => {
      await gateway.update(listeners(`Cart@2=127.0.0.1:${port}`))
      assert.deepEqual([gateway.closed(), stored.size], [[], 1])
      await gateway.update(listeners())
      assert.equal(stored.size, 0)
      await assert.rejects(connected(), { code: 'ECONNREFUSED' })
    })

    it('a drain finishes a running request, and serves a client that has connected but not sent yet', async () => {
      const release = Promise.withResolvers<void>()
      answering = release.promise
      const silent = await connected()
      const running = await connected()
      running.write(REQUEST)
      await until('the first request runs', () => arrived === 1)
      const stopped = gateway.drain(60_000).then(() => gateway.close(0))
      await new Promise(setImmediate)
      silent.write(REQUEST)
      await until('the second request runs', () => arrived === 2)
      release.resolve()
      const [first, second] = await Promise.all([text(running), text(silent), stopped])
      assert.match(first, /^HTTP\/1.1 200 .*done/s)
      assert.match(second, /^HTTP\/1.1 200 .*connection: close.*done/is)
    })
  })
