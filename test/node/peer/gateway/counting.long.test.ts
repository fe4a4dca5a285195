/** SPEC Y25: a request counts the same on every path (real peers and their processes). */
import assert from 'node:assert/strict'
import { connect } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import { ABANDONED_MS } from '../../../../node/peer/calls/call-counter.ts'
import { Metrics } from '../../../../node/peer/dashboard/metrics.ts'
import { encodeHeader, type Reply } from '../../../fixtures/mirror/mirror.ts'
import { LiveFleet, until } from '../../../harness/fleet.ts'
import { type MirrorFleet, startMirrorFleet } from './mirror-fleet.ts'
import { isTranslated, PATHS, type Path } from './paths.ts'

const withLength = (status: number, length: number) => `HTTP/1.1 ${status} Any\r\nContent-Length: ${length}\r\n`
const LONG = 3_000_000

const CASES: { what: string; reply: Reply; fails: boolean; upload?: number; leaves?: boolean }[] = [
  { what: 'status 200', reply: { head: withLength(200, 0) }, fails: false },
  { what: 'status 404', reply: { head: withLength(404, 0) }, fails: false },
  { what: 'status 500', reply: { head: withLength(500, 0) }, fails: true },
  { what: 'long bodies', upload: LONG, reply: { head: withLength(200, LONG), rest: `{${LONG}}` }, fails: false },
  { what: 'status 503 and a long body', reply: { head: withLength(503, LONG), rest: `{${LONG}}` }, fails: true },
  { what: 'a connection that is closed without a response', reply: { closes: true }, fails: true },
  { what: 'a truncated body', reply: { head: withLength(200, LONG), rest: '{200000}', closes: true }, fails: true },
  { what: 'a hang', reply: {}, leaves: true, fails: true },
  { what: 'a hang within the body', reply: { head: withLength(200, 9), rest: 'half' }, leaves: true, fails: true },
  {
    what: 'a silent event stream',
    reply: { head: 'HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n' },
    leaves: true,
    fails: false
  }
]

describe('how requests are counted', function () {
  this.timeout(120_000)
  const fleet = LiveFleet.ofSuite()
  let mirror: MirrorFleet
  before(async () => {
    mirror = await startMirrorFleet(fleet)
  })

  const countsAt = (version: number) => {
    const found = mirror.host.status().served!.find((one) => one.version === version && one.running === 2)
    const { calls = 0, failed = 0, durations = [] } = found ?? {}
    return { calls, failed, timed: durations.reduce((sum, count) => sum + count, 0) }
  }

  async function assertCounted(
    path: Path,
    { reply, fails, upload = 0, leaves }: (typeof CASES)[number]
  ): Promise<void> {
    const version = isTranslated(path) ? 1 : 2
    const before = countsAt(version)
    const client = connect(mirror.ports[path], '127.0.0.1').resume()
    // A truncated response ends with a reset.
    const closed = new Promise((resolve) => client.on('error', () => undefined).on('close', resolve))
    const headers = `Host: localhost\r\nConnection: close\r\nX-Reply: ${encodeHeader(reply)}\r\n`
    client.write(`POST / HTTP/1.1\r\n${headers}Content-Length: ${upload}\r\n\r\n${'x'.repeat(upload)}`)
    if (leaves) await delay(3 * ABANDONED_MS).then(() => client.destroy())
    await closed
    await until(`${path}: the request is counted`, () => countsAt(version).calls > before.calls)
    const { calls, failed, timed } = before
    const expected = { calls: calls + 1, failed: failed + Number(fails), timed: timed + 1 }
    assert.deepEqual({ path, ...countsAt(version) }, { path, ...expected })
  }

  // The paths of a pair call different versions, so their concurrent requests are counted separately.
  for (const pair of [PATHS.slice(0, 2), PATHS.slice(2)])
    for (const one of CASES)
      it(`Y25 ${pair.join(', ')}: a request with ${one.what} counts once, as a ${one.fails ? 'failure' : 'success'}`, async () => {
        await Promise.all(pair.map((path) => assertCounted(path, one)))
      })

  it('Y25 both peers report status 500 in their metrics, and the host reports the durations', async () => {
    for (const path of ['passed through', 'remote'] as const) {
      const headers = { 'x-reply': encodeHeader({ head: withLength(500, 0) }) }
      assert.equal((await fetch(`http://127.0.0.1:${mirror.ports[path]}/`, { headers })).status, 500)
    }
    const metrics = new Metrics()
    for (const peer of [mirror.host, mirror.remote])
      assert.match((await metrics.text(peer.status())).text, /^upstart_calls_total\{.*outcome="ApplicationError"/m)
    const { text } = await metrics.text(mirror.host.status())
    const { failed, timed } = countsAt(2)
    const labels = 'object="Mirror",version="2",running="2"'
    assert.ok(text.includes(`upstart_served_failures_total{${labels}} ${failed}\n`))
    assert.ok(text.includes(`upstart_served_duration_seconds_bucket{${labels},le="+Inf"} ${timed}\n`))
  })
})
