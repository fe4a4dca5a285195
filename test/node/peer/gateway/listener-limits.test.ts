import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync } from 'node:fs'
import { request } from 'node:http'
import { connect, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { pino } from 'pino'
import { openGateway } from '../../../../node/peer/gateway/gateway.ts'
import { freePort } from '../../../harness/free-port.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { callingPeer } from './calling-peer.ts'

const FIXTURE = join(import.meta.dirname, '../../../fixtures/http/short-of-descriptors.ts')
const REQUEST = 'POST /call/A/get HTTP/1.1\r\nhost: localhost\r\ncontent-length: 2\r\n\r\n[]'

describe('the limits of client listeners', () => {
  it('idle connection pools cannot use up the file descriptors of the peer', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'upstart-limit-'))
    const args = ['-c', 'ulimit -n 160 && exec "$0" "$@"', process.execPath, FIXTURE, directory]
    const peer = spawn('sh', args, { stdio: ['pipe', 'pipe', 'inherit'] })
    const lines = createInterface(peer.stdout)[Symbol.asyncIterator]()
    const pool: Socket[] = []
    try {
      await lines.next()
      for (let count = 0; count < 200; count++) {
        const client = connect(join(directory, count % 2 === 0 ? 'gateway' : 'proxy'))
        pool.push(client)
        client.write(REQUEST)
        assert.match(String(await Promise.race([once(client, 'data'), once(client, 'end')])), /^HTTP\/1\.1 200 /)
      }
      peer.stdin.write('\n')
      assert.deepEqual(JSON.parse((await lines.next()).value!), { limit: 160, effect: 'closing' })
    } finally {
      for (const client of pool) client.destroy()
      peer.kill()
      await once(peer, 'close')
      await removeDirectory(directory)
    }
  }).timeout(120_000)

  it('W3: a gateway accepts the allowed host names, under either name of the setting', async () => {
    const port = await freePort()
    const names = { allowedHosts: ['shop.example'], proxyNames: ['old.example'] }
    const addresses = { gateway: [`A@1=127.0.0.1:${port}`], proxy: [] }
    const gateway = await openGateway(
      { ...addresses, ...names },
      callingPeer(async () => null),
      pino({ level: 'silent' })
    )
    const statusFor = async (host: string): Promise<number> => {
      const asked = request({
        host: '127.0.0.1',
        port,
        path: '/call/A/get',
        method: 'POST',
        headers: { host },
        agent: false
      })
      const [response] = await once(asked.end('[]'), 'response')
      return response.resume().statusCode
    }
    try {
      const statuses = await Promise.all([`shop.example:${port}`, 'old.example', 'other.example'].map(statusFor))
      assert.deepEqual(statuses, [200, 200, 421])
    } finally {
      await gateway.close(0)
    }
  }).timeout(60_000)
})
