/** The quick part of the conformance suite: the real code of every path, in one process and without peers. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect as connectHttp2 } from 'node:http2'
import { type AddressInfo, connect, type Socket } from 'node:net'
import { connect as connectTls } from 'node:tls'
import { pino } from 'pino'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'
import { HttpTunnels, type Step } from '../../../../node/base/http/tunnel.ts'
import { passRequest, reusedConnections } from '../../../../node/library/program/http-request.ts'
import { type Gateway, openGateway } from '../../../../node/peer/gateway/gateway.ts'
import type { SettledRoute } from '../../../../node/peer/gateway/passthrough.ts'
import { RequestService } from '../../../../node/peer/runtime/request-service.ts'
import { CallError } from '../../../../src/errors.ts'
import type { SimulationContext, Value } from '../../../../src/index.ts'
import { createMirror } from '../../../fixtures/mirror/mirror.ts'
import PastMirror from '../../../fixtures/mirror/past.ts'
import { callingPeer } from './calling-peer.ts'
import { describeConformance } from './conformance.ts'
import type { Path } from './paths.ts'

type Receive = (step: Step) => Promise<Value>

describe('conformance of the proxy', function () {
  this.timeout(30_000)
  const mirror = createMirror()
  const accepted: Socket[] = []
  const gateways: Gateway[] = []
  const ports = new Map<Path, number>()
  const logged: { level: number; msg: string; protocol?: string }[] = []
  let translating: RequestService

  async function listen(route: SettledRoute, receive?: Receive): Promise<number> {
    const log = pino({ level: 'info' }, { write: (line) => void logged.push(JSON.parse(line)) })
    // As between peers, only plain values and the errors of calls pass.
    const call = async ({ args }: { args: Value[] }) => {
      const result = await receive!(Encoded.of(args[0]).value as unknown as Step).catch((error) => {
        throw error instanceof CallError ? error : new CallError('ApplicationError', error.message)
      })
      return Encoded.of(result).value
    }
    const options = { gateway: [], proxy: ['Mirror@1=127.0.0.1:0'] }
    gateways.push(
      await openGateway(
        options,
        callingPeer(call, () => route),
        log
      )
    )
    return Number(/127\.0\.0\.1:(\d+)/.exec(JSON.stringify(logged.at(-1)))![1])
  }
  const byConnection = (connect: () => Promise<Socket>, leavesOpen: boolean): SettledRoute => ({
    by: 'connection',
    service: { connect, leavesOpen, begin: () => undefined, end: () => undefined }
  })

  before(async () => {
    mirror.on('connection', (socket) => accepted.push(socket))
    await once(mirror.listen(0, '127.0.0.1'), 'listening')
    const { port } = mirror.address() as AddressInfo
    const reused = reusedConnections({ port })
    const tunnels = new HttpTunnels('me', (request) => passRequest({ port }, request, reused))
    const program: Receive = (step) => tunnels.receive(step)
    const past = new PastMirror({ peer: 'me', delegate: { http: program } } as unknown as SimulationContext)
    const adapter: Receive = (step) => past.http(step)
    translating = new RequestService(adapter)
    const connectToMirror = async () => {
      const socket = connect(port, '127.0.0.1').pause()
      await once(socket, 'connect')
      return socket
    }
    ports.set('passed through', await listen(byConnection(connectToMirror, false)))
    ports.set('translated', await listen(byConnection(() => translating.connect(), true)))
    ports.set('remote', await listen({ by: 'calls', peer: null }, program))
    ports.set('remote and translated', await listen({ by: 'calls', peer: null }, adapter))
  })
  after(async () => {
    for (const gateway of gateways) await gateway.close(0)
    translating.close()
    for (const socket of accepted) socket.destroy()
    mirror.close()
  })
  afterEach(() =>
    assert.deepEqual(
      logged.splice(0).filter(({ level }) => level >= pino.levels.values['error']!),
      []
    )
  )

  describeConformance({ portOf: (path) => ports.get(path)!, streams: 5, invalidStep: 4, longBytes: 100_000 })

  it('clients of HTTP/2 and of TLS cause one log line each, which names the protocol and points to servers', async () => {
    const port = await listen({ by: 'calls', peer: null })
    for (let round = 0; round < 2; round++) {
      await once(connectHttp2(`http://127.0.0.1:${port}`), 'error')
      await once(connectTls({ host: '127.0.0.1', port }), 'error')
    }
    const lines = logged.filter(({ protocol }) => protocol !== undefined)
    assert.deepEqual(
      lines.map(({ protocol }) => protocol),
      ['HTTP/2', 'TLS']
    )
    for (const { msg } of lines) assert.match(msg, /Mirror@1.* server/)
  })
})
