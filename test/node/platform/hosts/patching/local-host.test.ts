import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { mock } from 'node:test'
import { findProxies, openLocalSystem } from '../../../../../node/platform/hosts/patching/local-host.ts'

describe('the environment of apt during a patch', () => {
  afterEach(() => mock.restoreAll())

  it("has the login's proxy, and no other variable of the login", async () => {
    mock.property(process, 'env', { http_proxy: 'http://127.0.0.1:1', APT_CONFIG: '/elsewhere' })
    const { stdout } = await openLocalSystem({ lockWaitMs: 0 }).run(['env'])
    assert.match(stdout, /^http_proxy=http:\/\/127.0.0.1:1$/m)
    assert.doesNotMatch(stdout, /APT_CONFIG/)
  })

  it('has the proxy from /etc/environment in a unit, which has no login', () => {
    const directory = mkdtempSync(join(tmpdir(), 'environment-'))
    const file = join(directory, 'environment')
    writeFileSync(file, 'PATH="/bin"\nexport https_proxy="http://file"\nno_proxy=file\n')
    assert.deepEqual(findProxies({ no_proxy: 'login' }, file), { https_proxy: 'http://file', no_proxy: 'login' })
    rmSync(directory, { recursive: true })
  })
})
