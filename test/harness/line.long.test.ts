import assert from 'node:assert/strict'
import { type Host, HostNetwork } from './host-network.ts'
import { Line, type LineInit, measureRoundTrip, missingLineTools } from './line.ts'

const SERVER = '198.51.100.1'

// A busy machine can only make a line slower, so these tests assert no upper bounds on times.
describe('lines between hosts (test harness)', function () {
  this.timeout(120_000)
  let network: HostNetwork | undefined
  beforeEach(async function () {
    if (missingLineTools().length > 0) return this.skip() // lacks: wirefilter and ping
    network = await HostNetwork.create()
    if (network === undefined) this.skip() // lacks: the right to make network namespaces
  })
  afterEach(() => network?.close())

  async function connect(init: LineInit): Promise<{ line: Line; till: Host }> {
    const internet = network!.segment()
    network!.host('server').join(internet, `${SERVER}/24`)
    const line = await Line.open(network!, internet, init)
    return { line, till: network!.host('till').join(line.segment, '198.51.100.2/24') }
  }

  it('delays and loses packets', async () => {
    const { till } = await connect({ delayMs: 40, jitterMs: 10, loss: 0.05 })
    const { minMs, maxMs, loss } = await measureRoundTrip(till, SERVER, 150)
    assert.ok(minMs > 55, `${minMs} ms`)
    assert.ok(maxMs > 85, `${maxMs} ms`)
    assert.ok(loss > 0)
  })

  it('limits and counts only the traffic that crosses it', async () => {
    const { line, till } = await connect({ upMbit: 1, queueMs: 1000 })
    network!.host('other').join(line.segment, '198.51.100.3/24')
    const send = (to: string): string => till.run('ping', '-n', '-c', '1', '-s', '50000', to)
    send('198.51.100.3')
    assert.ok(line.bytes().up < 50_000)
    const [, tookMs] = /time=([\d.]+)/.exec(send(SERVER))!
    assert.ok(Number(tookMs) > 350, `${tookMs} ms`)
    assert.ok(line.bytes().up > 50_000)
    assert.ok(line.bytes().down > 50_000)
  })

  it('carries nothing while it is cut', async () => {
    const { line, till } = await connect({ delayMs: 1 })
    line.cut()
    await assert.rejects(measureRoundTrip(till, SERVER, 1))
    line.restore()
    assert.equal((await measureRoundTrip(till, SERVER, 1)).loss, 0)
  })
})
