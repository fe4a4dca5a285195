/** The large part of the conformance suite: real peers, with the object in a process of its own. */
import assert from 'node:assert/strict'
import { connect } from 'node:net'
import { Generator } from '../../../../src/prng.ts'
import { hostedProcesses } from '../../../harness/faults.ts'
import { LiveFleet } from '../../../harness/fleet.ts'
import { describeConformance } from './conformance.ts'
import { type MirrorFleet, startMirrorFleet } from './mirror-fleet.ts'
import { damage, drawExchange } from './request-streams.ts'

describe('conformance of the proxy between real peers', function () {
  this.timeout(300_000)
  const fleet = LiveFleet.ofSuite()
  let mirror: MirrorFleet
  const objectPids = () => hostedProcesses(fleet.directory).flatMap(({ pid, version }) => (version === 2 ? [pid] : []))
  let pids: number[]
  before(async () => {
    mirror = await startMirrorFleet(fleet)
    pids = objectPids()
    assert.equal(pids.length, 1)
  })
  afterEach(() => assert.deepEqual(objectPids(), pids, 'no input from a client may end a process'))

  // A body of this length takes several calls.
  describeConformance({ portOf: (path) => mirror.ports[path], streams: 40, invalidStep: 1, longBytes: 1_200_000 })

  it('a --gateway listener survives damaged streams, too', async () => {
    const random = new Generator(1)
    const call =
      'POST /call/Mirror/http HTTP/1.1\r\nHost: localhost\r\nContent-Length: 26\r\n\r\n[{"step":"read","id":"a"}]'
    for (let round = 0; round < 300; round++) {
      const { bytes } = drawExchange(random, { stream: 'gateway', longBytes: 50, isLast: false }, false)
      const client = connect(mirror.ports.gateway, '127.0.0.1').resume()
      client.end(damage(random, round % 2 === 0 ? call : bytes), 'latin1')
      await new Promise((resolve) => client.on('error', () => undefined).on('close', resolve))
    }
    assert.equal((await fetch(`http://127.0.0.1:${mirror.ports.gateway}/openapi.json`)).status, 200)
  })
})
