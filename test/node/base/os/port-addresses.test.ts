import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { addressesOn, probePort } from '../../../../node/base/os/listening-ports.ts'
import { compareAddresses } from '../../../../node/base/os/port-addresses.ts'
import { freePort } from '../../../harness/free-port.ts'

describe('the addresses of the peer compared with those of an adopted server', () => {
  /** `advised` lists the values of `--ports-address` that the notes or the refusal suggest. */
  const CASES: [service: 'both families' | 'IPv6 only', listed: string[], advised: string[]][] = [
    ['both families', ['::'], []],
    ['both families', ['0.0.0.0', '::'], []],
    ['both families', ['0.0.0.0'], ['::']],
    ['both families', ['::', '127.0.0.1'], ['0.0.0.0']],
    ['IPv6 only', [], ['::']],
    ['IPv6 only', ['::'], ['127.0.0.1']]
  ]
  for (const [service, listed, advised] of CASES)
    it(`a service on :: for ${service}, and a peer on ${listed.join(' and ') || 'loopback'}`, async function () {
      if (typeof (await probePort(0, '::1')) !== 'number') this.skip() // lacks: IPv6
      const port = await freePort()
      await using server = createServer().listen({ host: '::', port, ipv6Only: service === 'IPv6 only' })
      await once(server, 'listening')
      const compared = compareAddresses(listed, port, addressesOn(port))
      const isExposed = service === 'IPv6 only' && listed.includes('::')
      if (isExposed) return await assert.rejects(compared, ({ fix }: { fix: string }) => fix.endsWith(advised[0]!))
      const notes = await compared
      assert.deepEqual(
        notes.map((note) => note.split(' ').at(-1)),
        advised
      )
    })
})
