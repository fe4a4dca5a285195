/** SPEC J3: peers of the previous release can run bundles whose files are included as one archive. */

import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { LiveFleet } from '../../../harness/fleet.ts'
import { previousDaemon } from '../../../harness/frozen-release.ts'

const FILES = {
  'upgrade.ts': `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: 1, description: 'a counter', classes: { Count: {
  object: { command: ['node', 'counter.js'], directory: './service', listen: 8080, methods: { add: 'mutator' } }
} } })`,
  'service/counter.js': `const { existsSync, readFileSync, writeFileSync } = require('node:fs')
const file = require('node:path').join(__dirname, 'count')
require('node:http').createServer((request, response) => {
  if (request.url === '/add') writeFileSync(file, String(require('one more') + Number(existsSync(file) ? readFileSync(file) : 0)))
  response.end(existsSync(file) ? readFileSync(file) : '0')
}).listen(process.env.PORT, 'localhost')`,
  'service/node_modules/one more/index.js': 'module.exports = 1'
}

describe('archives on peers of the previous release (real processes)', function () {
  this.timeout(120_000)
  it('such a peer unpacks and runs a service, which keeps its data', async () => {
    const fleet = await LiveFleet.create()
    try {
      for (const [path, text] of Object.entries(FILES)) {
        const file = join(fleet.directory, 'v1', path)
        await mkdir(dirname(file), { recursive: true })
        await writeFile(file, text)
      }
      const program = previousDaemon()
      const peer = await fleet.spawn('p0', 'g0', [], { program, environment: { NODE_OPTIONS: '' } })
      const client = await fleet.client()
      await client.injectUpgrade(await fleet.pack('v1', join(fleet.directory, 'v1')))
      const add = () =>
        client.call({
          class: 'Count',
          version: 1,
          method: 'add',
          args: [],
          to: { peer: peer.peer },
          timeoutMs: 60_000
        })
      assert.deepEqual([await add(), await add()], [1, 2])
    } finally {
      await fleet.close()
    }
  })
})
