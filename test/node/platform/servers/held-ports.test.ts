import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect, createServer, type Server, type Socket } from 'node:net'
import { buffer, text } from 'node:stream/consumers'
import { probePort } from '../../../../node/base/os/listening-ports.ts'
import { ABANDONED_CONNECTION } from '../../../../node/peer/calls/call-counter.ts'
import { HeldPorts } from '../../../../node/platform/servers/daemon/held-ports.ts'
import { freePort } from '../../../harness/daemons.ts'
import { until } from '../../../harness/fleet.ts'

/** No part of it repeats at the size of a buffer, so that bytes which are overwritten or out of order show. */
function numbered(bytes: number) {
  const numbers = new Uint32Array(bytes / 4)
  for (let at = 0; at < numbers.length; at++) numbers[at] = at
  return Buffer.from(numbers.buffer)
}
const codeOf = async (socket: Socket) => (await once(socket.resume(), 'error'))[0].code
/** Reads to the end without closing the socket, as its iterator would. */
const readAll = (socket: Socket) => buffer(socket.iterator({ destroyOnReturn: false }))

describe('the ports of a server (SPEC X10)', () => {
  let ports: HeldPorts
  let outer = 0
  let inner = 0
  let failures: string[]
  let abandoned: number
  let accepted: Socket[]
  const sockets = [] as Socket[]
  const servers = [] as Server[]

  async function open(init = {}, halfClose = false) {
    const counted = (error?: Error) => {
      if (error === ABANDONED_CONNECTION) abandoned += 1
    }
    const failed = (reason: string) => failures.push(reason)
    ports = new HeldPorts({ addresses: [], waitMs: 60_000, failed, counted, ...init })
    await ports.open([[outer, inner]], halfClose)
  }
  async function listen(port = inner) {
    const server = createServer({ allowHalfOpen: true }, (socket) => accepted.push(socket)).listen(port, '127.0.0.1')
    servers.push(server)
    await once(server, 'listening')
    return server
  }
  function dial(host = '127.0.0.1') {
    sockets.push(connect({ host, port: outer, allowHalfOpen: true }))
    return sockets.at(-1)!
  }
  /** Both ends of a connection through the ports. */
  async function pair(): Promise<[client: Socket, server: Socket]> {
    await Promise.all([open(), listen()])
    ports.release()
    return [dial(), (await once(servers[0]!, 'connection'))[0]]
  }
  const held = (count: number) => until(`${count} connections are held`, () => ports.waiting === count)
  const firstBytes = async (socket: Socket) => String((await once(socket, 'data'))[0])
  const arrived = (count: number) => until(`${count} connections arrive`, () => accepted.length === count)

  beforeEach(async () => {
    abandoned = 0
    ;[outer, inner, failures, accepted] = [await freePort(), await freePort(), [], []]
  })
  afterEach(async () => {
    for (const socket of [...sockets.splice(0), ...accepted]) socket.destroy()
    for (const server of servers.splice(0)) server.close()
    await ports.close()
  })

  it('bytes pass unchanged in both directions at once', async () => {
    const [client, server] = await pair()
    const up = numbered(2 ** 23)
    const down = numbered(2 ** 23).reverse()
    client.end(up)
    server.end(down)
    const received = await Promise.all([readAll(server), readAll(client)])
    assert.ok(received[0].equals(up) && received[1].equals(down))
  })

  for (const first of ['client', 'server'])
    it(`after the ${first} has closed its half, the other half stays open`, async () => {
      const [closing, other] = first === 'client' ? await pair() : (await pair()).reverse()
      closing!.end('request')
      assert.equal(String(await readAll(other!)), 'request')
      other!.end('response')
      assert.equal(await text(closing!), 'response')
    })

  for (const first of ['client', 'server'])
    it(`a reset by the ${first} arrives as a reset`, async () => {
      const [resetting, other] = first === 'client' ? await pair() : (await pair()).reverse()
      resetting!.write('part')
      await once(other!, 'data')
      resetting!.resetAndDestroy()
      assert.equal(await codeOf(other!), 'ECONNRESET')
    })

  it('Y25 each connection counts once, and fails if the server refuses or resets it, but not if it closes it', async () => {
    const outcomes: string[] = []
    const counted = (count: number) => until(`${count} connections are counted`, () => outcomes.length === count)
    await open({ counted: (error?: Error) => outcomes.push(error?.name ?? 'ok') })
    ports.release()
    await codeOf(dial())
    const server = await listen()
    const ends = [
      (one: Socket) => one.end('response'),
      (one: Socket) => one.end(),
      (one: Socket) => one.resetAndDestroy()
    ]
    for (const [index, end] of ends.entries()) {
      dial()
        .on('error', () => undefined)
        .write('request')
      const [socket] = await once(server, 'connection')
      await once(socket, 'data')
      end(socket)
      await counted(index + 2)
    }
    // A health check of a load balancer connects and leaves.
    dial().end()
    const [probed] = await once(server, 'connection')
    probed.resume().once('end', () => probed.end())
    await counted(5)
    assert.deepEqual(outcomes, ['Unavailable', 'ok', 'ok', 'Unavailable', 'ok'])
  })

  it('a client that does not read slows the server down, and then receives everything', async () => {
    const [client, server] = await pair()
    const piece = numbered(2 ** 20)
    const PIECES = 64
    let sent = 0
    const send = () => (sent === PIECES ? server.end() : server.write(piece, onSent))
    const onSent = () => {
      sent += 1
      send()
    }
    send()
    const seen: number[] = []
    await until('the server is blocked', () => seen.push(sent) > 3 && seen.at(-4) === sent)
    assert.ok(sent < PIECES / 2, `${sent} MiB were taken`)
    let at = 0
    const twice = Buffer.concat([piece, piece])
    for await (const part of client.iterator({ destroyOnReturn: false }))
      for (let from = 0; from < part.length; from += piece.length) {
        const bytes = part.subarray(from, from + piece.length)
        assert.ok(bytes.equals(twice.subarray(at % piece.length, (at % piece.length) + bytes.length)))
        at += bytes.length
      }
    assert.equal(at, PIECES * piece.length)
  })

  it('with `halfClose`, half-closed connections wait, and reach the next server in their order', async () => {
    await open({}, true)
    for (const request of ['first', 'second', 'third']) await once(dial().end(request), 'finish')
    await listen()
    assert.deepEqual(accepted, [])
    ports.release()
    await arrived(3)
    assert.deepEqual(await Promise.all(accepted.map((one) => text(one))), ['first', 'second', 'third'])
    assert.deepEqual(failures, [])
  })

  it('a held connection that its client closes is reset and counted, and frees its place', async () => {
    await Promise.all([open({ maxWaiting: 1 }), listen()])
    assert.equal(await codeOf(dial().end('old')), 'ECONNRESET')
    // The close of this client comes after more bytes than the kernel can buffer.
    assert.equal(await codeOf(dial().end(numbered(2 ** 23))), 'ECONNRESET')
    const resetting = dial()
    await held(1)
    resetting.resetAndDestroy()
    await held(0)
    dial().write('new')
    await held(1)
    ports.release()
    await arrived(1)
    assert.equal(await firstBytes(accepted[0]!), 'new')
    assert.equal(abandoned, 3)
    assert.match(failures[0]!, /halfClose/)
  })

  for (const halfClose of [true, false])
    it(`the version that gets the connections decides about half-closes (halfClose: ${halfClose})`, async () => {
      await Promise.all([open({}, !halfClose), listen()])
      if (halfClose) ports.keepHalfClosed()
      await once(
        dial()
          .on('error', () => undefined)
          .end('half'),
        'finish'
      )
      dial().write('open')
      await held(2)
      await ports.open([[outer, inner]], halfClose)
      await held(halfClose ? 2 : 1)
      ports.release()
      await arrived(halfClose ? 2 : 1)
      assert.deepEqual(await Promise.all(accepted.map(firstBytes)), halfClose ? ['half', 'open'] : ['open'])
    })

  it('the peer reads a bounded amount from held connections, and later forwards every byte', async () => {
    await Promise.all([open({ maxQueuedBytes: 2 ** 16 }), listen()])
    const upload = numbered(2 ** 25)
    const client = dial().end(upload)
    await held(1)
    // A short request is still noticed when the upload has used up the allowance.
    assert.equal(await codeOf(dial().end('old')), 'ECONNRESET')
    const seen: number[] = []
    await until('the peer has had time to read', () => seen.push(0) > 3)
    assert.equal(client.writableFinished, false)
    ports.release()
    await arrived(1)
    assert.ok((await readAll(accepted[0]!)).equals(upload))
  })

  it('a new connection does not overtake the held ones, and does not make their queue longer', async () => {
    await Promise.all([open(), listen()])
    const send = (number: number) => once(dial(), 'connect').then(() => sockets.at(-1)!.write(String(number)))
    for (let number = 0; number < 40; number++) await send(number)
    await held(40)
    ports.release()
    for (let number = 40; number < 45; number++) await send(number)
    assert.ok(ports.waiting <= 24)
    await arrived(45)
    assert.deepEqual((await Promise.all(accepted.map(firstBytes))).map(Number), [...Array(45).keys()])
  })

  it('waiting connections reach the server a few at a time, and all do although none is closed', async () => {
    await Promise.all([open(), listen()])
    for (let count = 0; count < 40; count++) await once(dial(), 'connect')
    await until('all wait', () => ports.waiting === 40)
    ports.release()
    assert.equal(ports.waiting, 24)
    await arrived(40)
  })

  it('holding stops new connections only, and the stop waits for a young one', async () => {
    const [client, server] = await pair()
    ports.hold()
    await once(dial(), 'connect')
    const settled = ports.settle()
    client.end('request')
    server.end(await readAll(server))
    assert.equal(await text(client), 'request')
    await settled
    assert.equal(accepted.length, 1)
  })

  it('a connection that stays open does not keep the server from stopping', async () => {
    const [client] = await pair()
    await ports.settle()
    assert.equal(client.readyState, 'open')
  })

  it('a connection that has waited too long is reset and reported', async () => {
    await open({ waitMs: 20 })
    assert.equal(await codeOf(dial()), 'ECONNRESET')
    assert.equal(failures.length, 1)
  })

  it('a connection above the limit is reset, and those that wait are kept', async () => {
    await Promise.all([open({ maxWaiting: 2 }), listen()])
    for (const _ of [1, 2]) await once(dial(), 'connect')
    assert.equal(await codeOf(dial()), 'ECONNRESET')
    ports.release()
    await arrived(2)
    assert.equal(failures.length, 1)
  })

  it('a server that is not ready gets the connections once it listens', async () => {
    await open({ unreadyMs: 5 })
    ports.onStarted()
    dial().write('request')
    await held(1)
    await listen()
    await arrived(1)
    assert.deepEqual(failures, [])
  })

  it('a connection that the server refuses is reset and reported', async () => {
    await open()
    ports.release()
    assert.equal(await codeOf(dial()), 'ECONNRESET')
    assert.equal(failures.length, 1)
  })

  it('closing resets open and waiting connections, and frees the port', async () => {
    const [client, server] = await pair()
    ports.hold()
    const waiting = dial()
    await once(waiting, 'connect')
    const codes = Promise.all([client, server, waiting].map(codeOf))
    await ports.close()
    assert.deepEqual(await codes, ['ECONNRESET', 'ECONNRESET', 'ECONNRESET'])
    assert.equal(await codeOf(dial()), 'ECONNREFUSED')
  })

  it('only the named address is opened', async () => {
    await open({ addresses: ['127.0.0.2'] })
    await once(dial('127.0.0.2'), 'connect')
    assert.equal(await codeOf(dial()), 'ECONNREFUSED')
  })

  const FAMILIES: [addresses: string[], reached: string[]][] = [
    [['::'], ['127.0.0.1', '127.0.0.2', '::1']],
    [['0.0.0.0'], ['127.0.0.1', '127.0.0.2']],
    [
      ['::', '0.0.0.0'],
      ['127.0.0.1', '127.0.0.2', '::1']
    ],
    [
      ['::', '127.0.0.1'],
      ['127.0.0.1', '::1']
    ]
  ]
  for (const [addresses, reached] of FAMILIES)
    it(`listening on ${addresses.join(' and ')} accepts clients at ${reached.join(', ')}`, async function () {
      if (typeof (await probePort(0, '::1')) !== 'number') this.skip() // lacks: IPv6
      await open({ addresses })
      assert.equal(await ports.reopen(), undefined)
      const accepting: string[] = []
      for (const host of ['127.0.0.1', '127.0.0.2', '::1']) {
        const outcome = await once(dial(host), 'connect').catch((error) => error.code)
        if (outcome !== 'ECONNREFUSED') accepting.push(host)
      }
      assert.deepEqual(accepting, reached)
    })

  it('a port that another program has is found before the stop, unless the old version has it', async () => {
    ports = new HeldPorts({ addresses: [], waitMs: 1 })
    const check = async (own: number[]) => (await ports.check([[outer, inner]], async () => own))?.message
    assert.equal(await check([]), undefined)
    for (const port of [outer, inner]) {
      const other = await listen(port)
      assert.match((await check([]))!, new RegExp(`port ${port}.*process ${process.pid}`))
      assert.equal(await check([process.pid]), undefined)
      await once(other.close(), 'close')
    }
  })

  it('the ports of a server that serves are not looked up again', async () => {
    await pair()
    assert.equal(await ports.check([[outer, inner]], () => assert.fail('its processes were listed')), undefined)
  })

  it('a port that was taken is opened once it is free', async () => {
    const other = await listen(outer)
    await open()
    assert.match((await ports.reopen())!, new RegExp(`port ${outer}`))
    await once(other.close(), 'close')
    assert.equal(await ports.reopen(), undefined)
    await once(dial(), 'connect')
  })
})
