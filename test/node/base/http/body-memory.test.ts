/** Measures how many bytes an adapter buffers for slow clients and slow services (SPEC Y9). */
import assert from 'node:assert/strict'
import type { Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { mock } from 'node:test'
import { BodyChunks } from '../../../../node/base/http/body-chunks.ts'
import { MAX_PIECE_BYTES, MIN_PIECE_BYTES, waitingBytes } from '../../../../node/base/http/body-memory.ts'
import type { Body } from '../../../../node/base/http/message.ts'
import { type Answer, forward, HttpTunnels, type Step } from '../../../../node/base/http/tunnel.ts'
import { HttpSimulation } from '../../../../node/library/program/http.ts'
import { ReusedConnections } from '../../../../node/library/program/reused-connections.ts'
import type { Value } from '../../../../src/index.ts'

const MIB = 1024 * 1024
const CLIENTS = 200
const PIECE = Buffer.alloc(64 * 1024)

class Past extends HttpSimulation {
  fetch(request: Request): Promise<Response> {
    return this.next(request)
  }
}
/** Returns the call function of an adapter that forwards every request to the service. */
function simulated(service: Answer): (step: Step) => Promise<Value> {
  const tunnels = new HttpTunnels('me', service)
  const past = new Past({ peer: 'me', delegate: { http: (step: Step) => tunnels.receive(step) } } as never)
  return (step) => past.http(step)
}
const many = (run: (id: string) => unknown): Promise<unknown[]> =>
  Promise.all(Array.from({ length: CLIENTS }, (_, index) => run(String(index))))

/** Waits until `count` stops changing. */
async function settled(count: () => number): Promise<number> {
  for (let last = -1; last !== count();) {
    last = count()
    await new Promise((resolve) => setTimeout(resolve, 30))
  }
  return count()
}

/** Returns a body that is always ready to be read, and that reports how many bytes are read. */
function bodyOf(length: number | undefined, read: (bytes: number) => void): Body {
  return {
    length,
    read() {
      read(PIECE.length)
      return PIECE
    },
    cancel: () => undefined
  }
}

describe('buffered bodies', () => {
  afterEach(() => mock.timers.reset())

  for (const length of [MIB, 1000 * MIB])
    it(`Y9 slow clients apply backpressure to a service that responds with ${length / MIB} MiB`, async () => {
      let sent = 0
      const connections = new ReusedConnections((onRead) => {
        let left = 0
        const socket = new Duplex({
          write(_head, _encoding, done) {
            left = length
            this.push(`HTTP/1.1 200 OK\r\nContent-Length: ${length}\r\n\r\n`)
            done()
          },
          read() {
            const piece = PIECE.subarray(0, left)
            left -= piece.length
            sent += piece.length
            if (piece.length > 0) this.push(piece)
          }
        })
        return socket.on('data', onRead) as Socket
      })
      const call = simulated((request) => connections.request(request))
      await many((id) =>
        call({ step: 'open', id, method: 'GET', path: '/', headers: [], body: new Uint8Array(), more: false })
      )
      const waiting = await settled(() => sent)
      assert.ok(waiting < 60 * MIB, `${waiting} bytes wait for ${CLIENTS} clients`)
      await many((id) => call({ step: 'cancel', id }))
      connections.destroy()
      assert.equal(waitingBytes(), 0)
    })

  for (const length of [undefined, 1000 * MIB])
    it(`Y9 a slow service applies backpressure to clients that send ${length === undefined ? 'chunks' : `${length / MIB} MiB`}`, async () => {
      let sent = 0
      const failures: ((error: Error) => void)[] = []
      const call = simulated(() => new Promise((_, reject) => failures.push(reject)))
      const { signal } = new AbortController()
      const uploads = many((id) => {
        const body = bodyOf(length, (bytes) => {
          sent += bytes
        })
        return assert.rejects(forward({ method: 'POST', target: `/${id}`, headers: [], body, signal }, call))
      })
      const waiting = await settled(() => sent)
      assert.ok(waiting < 120 * MIB, `${waiting} bytes of ${CLIENTS} clients wait for the service`)
      for (const fail of failures) fail(new Error('the service has ended'))
      await uploads
      assert.equal(await settled(waitingBytes), 0, 'what has failed holds nothing')
    })

  it('Y9 the size of a chunk adapts to the speed of its reader', async () => {
    mock.timers.enable({ apis: ['Date'] })
    const pieces = new BodyChunks(bodyOf(undefined, () => undefined))
    const next = async (): Promise<number> => (await pieces.next(0)).body.length
    assert.equal(await next(), MAX_PIECE_BYTES)
    mock.timers.tick(10_000)
    const fitting = await next()
    assert.ok(fitting > 0.09 * MAX_PIECE_BYTES && fitting < 0.11 * MAX_PIECE_BYTES, `${fitting} bytes`)
    mock.timers.tick(50_000)
    assert.equal(await next(), MIN_PIECE_BYTES)
    assert.equal(await next(), MAX_PIECE_BYTES)
    pieces.cancel(new Error('enough'))
    assert.equal(waitingBytes(), 0)
  })
})
