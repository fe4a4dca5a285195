/** SPEC Y42, for the requests that another peer's listener sends as calls. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Encoded } from '../../../../../../node/base/encoding/encoded-value.ts'
import { type Caller, forward, type Step } from '../../../../../../node/base/http/tunnel.ts'
import type { FindAsset } from '../../../../../../node/peer/daemon/platform-requests.ts'
import type { HostCall } from '../../../../../../node/peer/process-protocol/host.ts'
import { sendAsset } from '../../../../../../node/platform/applications/daemon/assets/asset-response.ts'
import { TunnelledAssets } from '../../../../../../node/platform/applications/daemon/assets/tunnelled-assets.ts'
import { HTTP_METHOD } from '../../../../../../src/http-method.ts'
import { removeDirectory } from '../../../../../harness/removal.ts'

const CONTENTS = { '/small.css': Buffer.from('p {}'), '/large.bin': randomBytes(1_000_000) }

describe('the assets for the clients of another peer', () => {
  let directory: string
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-assets-'))
    for (const [path, bytes] of Object.entries(CONTENTS)) writeFileSync(join(directory, path), bytes)
  })
  after(() => removeDirectory(directory))

  const find: FindAsset = (_object, _method, target) => {
    if (!(target in CONTENTS)) return undefined
    return (status) => (status === 404 ? (request) => sendAsset(join(directory, target), request) : undefined)
  }

  /** @param response what the application returns for the step `open`. Its other steps fail. */
  async function get(target: string, response: { status: number; more: boolean }) {
    const logged: string[] = []
    const assets = new TunnelledAssets('Shop', find, (message) => logged.push(message))
    const application = async ({ args }: HostCall): Promise<Encoded> => {
      const [{ step }] = args.value as unknown as [Step]
      if (step !== 'open') throw new Error('the process has exited')
      return Encoded.of({ peer: 'a', headers: [], body: Buffer.from('own'), ...response })
    }
    const call: Caller = async (step) => {
      const sent = { method: HTTP_METHOD, callId: '1', args: Encoded.of([step]) } as HostCall
      return (await assets.call(sent, application)).value
    }
    const { status, body } = await forward({ method: 'GET', target, headers: [], body: null }, call)
    const chunks: Uint8Array[] = []
    for (let chunk = await body!.read(); chunk !== null; chunk = await body!.read()) chunks.push(chunk)
    return { status, bytes: Buffer.concat(chunks), logged }
  }

  it('Y42: an asset replaces a 404, in as many calls as it needs', async () => {
    for (const [path, bytes] of Object.entries(CONTENTS))
      assert.deepEqual(await get(path, { status: 404, more: false }), { status: 200, bytes, logged: [] })
  })

  it('Y42: any other response is passed on, and so is a 404 without an asset', async () => {
    const bytes = Buffer.from('own')
    assert.deepEqual(await get('/small.css', { status: 403, more: false }), { status: 403, bytes, logged: [] })
    assert.deepEqual(await get('/other.css', { status: 404, more: false }), { status: 404, bytes, logged: [] })
  })

  it('Y42: the asset is sent even if the rest of the 404 cannot be discarded', async () => {
    const { bytes, logged } = await get('/small.css', { status: 404, more: true })
    assert.deepEqual(bytes, CONTENTS['/small.css'])
    assert.match(logged.join(), /could not be discarded/)
  })
})
