/** A service from a service file is backed up, restored and exported. Each test depends on those before it. */
import assert from 'node:assert/strict'
import { appendFileSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { ApplicationPeer, fetchText } from '../../harness/application-peer.ts'
import { shell, writeFiles } from '../library/program/application-fixture.ts'

const SERVER = `const fs = require('node:fs')
require('node:http').createServer(({ url }, response) => {
  if (url.startsWith('/write/')) fs.appendFileSync('db', url.slice(7) + '\\n', { flush: true })
  if (url === '/upload') fs.writeFileSync('media/photo', 'pixels')
  if (url === '/rewrite') fs.writeFileSync('schema', 'rewritten')
  response.end(url.startsWith('/file/') ? fs.readFileSync(url.slice(6)) : '')
}).listen(process.env.PORT)`
const SETTLE_MS = 60_000

describe('an application that is restored or exported', function () {
  this.timeout(300_000)
  let peer: ApplicationPeer
  before(async () => {
    peer = await ApplicationPeer.start()
  })
  after(() => peer.close())

  const get = (path: string): Promise<string> => fetchText(peer.port, path)
  const settle = async (): Promise<void> => assert.equal(await peer.settle(SETTLE_MS), undefined)
  async function release(code: string): Promise<void> {
    writeFiles(peer.sources, { 'server.cjs': SERVER, code, schema: 'shipped', [`only-${code}`]: '' })
    await peer.pack(['node', 'server.cjs'], {
      data: ['db', 'media/'],
      scratch: ['/schema'],
      variables: { MODE: 'production' },
      migrate: shell('echo +$(cat code) >> db'),
      revert: shell('echo -$(cat code) >> db')
    })
    await peer.inject()
    await settle()
  }
  async function assertServes(code: string, rows: string): Promise<void> {
    const [running, db, photo] = await Promise.all(['code', 'db', 'media/photo'].map((one) => get(`/file/${one}`)))
    assert.deepEqual([running, db!.trim().replaceAll('\n', ' '), photo], [code, rows, 'pixels'])
  }

  it('a restore brings back the code and the data, and migrates nothing again', async () => {
    await release('a')
    await release('b')
    for (const path of ['/write/1', '/upload', '/rewrite']) await get(path)
    await peer.runOnHost('backup monday')
    await get('/write/late')
    await peer.crash(() => peer.runOnHost('restore monday --replace'))
    await settle()
    await assertServes('b', '+a +b 1')
  })

  it('after a restore, "undo" reverses the migration from before the backup, and the next release works', async () => {
    await peer.undo()
    await settle()
    await assertServes('a', '+a +b 1 -b')
    await release('c')
    await assertServes('c', '+a +b 1 -b +c')
  })

  it('an export has the code, the data and the variables, and the peer takes its changes back', async () => {
    const exported = join(peer.directory, 'exported')
    await get('/rewrite')
    await peer.leave(exported)
    const unit = readFileSync(join(exported, 'app-exported.service'), 'utf8')
    assert.match(unit, /^Environment="?MODE=production.*^ExecStart=.*server\.cjs/ms)
    assert.equal(readFileSync(join(exported, 'App/code'), 'utf8'), 'c')
    appendFileSync(join(exported, 'App/db'), 'outside\n')
    await peer.crash(() => peer.runOnHost(`return --from ${exported}`))
    await settle()
    await assertServes('c', '+a +b 1 -b +c outside')
  })

  it('after the return, the next release and its rollback work', async () => {
    await release('d')
    assert.equal(await get('/file/schema'), 'shipped')
    await peer.undo()
    await settle()
    await assertServes('c', '+a +b 1 -b +c outside +d -d')
  })
})
