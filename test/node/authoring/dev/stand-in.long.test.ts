import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { resolve } from 'node:path'
import { createInterface } from 'node:readline'

const ROOT = resolve(import.meta.dirname, '../../../..')

describe('upstart dev with a stand-in', function () {
  this.timeout(120_000)

  it('V22 the class of the libp2p example stores a message in it', async () => {
    const child = spawn(process.execPath, ['node/bin/upstart.js', 'dev', 'examples/libp2p/v1', '--json'], {
      cwd: ROOT,
      stdio: ['ignore', 'pipe', 'inherit']
    })
    const ended = once(child, 'exit')
    try {
      const [line] = await once(createInterface(child.stdout), 'line')
      const call = async (method: string, args: unknown[]): Promise<unknown> => {
        const url = `${JSON.parse(line).url}/call/Chat/${method}`
        return await (
          await fetch(url, {
            method: 'POST',
            body: JSON.stringify(args),
            headers: { 'content-type': 'application/json' }
          })
        ).json()
      }
      assert.equal(await call('receive', [{ base64: btoa('Hello') }, 'ann']), 'stored')
      assert.deepEqual(await call('list', []), [{ from: 'ann', room: 'lobby', text: 'Hello' }])
    } finally {
      child.kill('SIGINT')
      await ended
    }
  })
})
