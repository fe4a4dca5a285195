import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { appendFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { pack } from 'tar-stream'
import { RECORD } from '../../../../node/library/program/installation.ts'
import { ServerFiles } from '../../../../node/runtime/server/server-files.ts'
import { until } from '../../../harness/fleet.ts'
import { removeDirectory } from '../../../harness/removal.ts'

describe('the files of a server (SPEC X3)', () => {
  let root: string
  let directory: string
  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), 'upstart-server-files-'))
    directory = join(root, 'object')
    mkdirSync(directory)
  })
  afterEach(() => removeDirectory(root))

  const read = (path: string) => readFileSync(join(directory, path), 'utf8')

  /** A name that ends in "/" is a directory, and contents that begin with "->" are the target of a symlink. */
  async function version(files: Record<string, string>) {
    const tar = pack()
    for (const [name, contents] of Object.entries(files)) {
      if (name.endsWith('/')) tar.entry({ name, type: 'directory' })
      else if (contents.startsWith('->')) tar.entry({ name, type: 'symlink', linkname: contents.slice(2) })
      else tar.entry({ name }, contents)
    }
    tar.finalize()
    const bytes = await buffer(tar)
    const sha256 = createHash('sha256').update(bytes).digest('hex')
    writeFileSync(join(root, sha256), bytes)
    return () => new ServerFiles(root, { archive: sha256, sha256, trees: [] }, directory)
  }

  it('staging changes nothing, and the installation replaces and removes only what a version installed', async () => {
    await (await version({ bin: '1', old: '1' }))().install()
    writeFileSync(join(directory, 'data'), 'writes')
    const next = (await version({ bin: '2' }))()
    assert.deepEqual((await next.stage()).removed, ['old'])
    assert.deepEqual([read('bin'), read('old')], ['1', '1'])
    await next.install()
    assert.deepEqual([read('bin'), read('data')], ['2', 'writes'])
    assert.throws(() => read('old'), { code: 'ENOENT' })
  })

  it('a packed file that the server has written to survives an export and the next upgrade', async () => {
    const first = await version({ bin: '1', seed: 'seed' })
    await first().install()
    appendFileSync(join(directory, 'seed'), ' write')
    rmSync(join(directory, RECORD))
    await first().install()
    await (await version({ bin: '2', seed: 'seed' }))().install()
    assert.deepEqual([read('bin'), read('seed')], ['2', 'seed write'])
  })

  it('a conflict that arises after staging is found by staging again', async () => {
    await (await version({ conf: '1' }))().install()
    const next = (await version({ conf: '2' }))()
    await next.stage()
    rmSync(join(directory, 'conf'))
    writeFileSync(join(directory, 'conf'), 'rewritten')
    await assert.rejects(next.stage(), /conf .*"exclude"/)
  })

  it('a path that changes between symlink and directory is refused before the commit', async () => {
    await (await version({ 'real/': '', 'real/x': '1', bin: '->real' }))().install()
    await assert.rejects((await version({ 'bin/': '', 'bin/x': '2' }))().stage(), /bin .*directory/)
  })

  it('a rollback replaces the files of an installation that was interrupted', async () => {
    const first = await version({ bin: '1', old: '1' })
    await first().install()
    const next = (await version({ bin: '2', 'lib/': '', 'lib/x': '2' }))()
    await next.stage()
    // The draft of this file cannot be made.
    mkdirSync(join(directory, 'lib/x.upstart-new/in-the-way'), { recursive: true })
    await assert.rejects(next.install())
    await until('the other file is in place', () => read('bin') === '2')
    await first().install()
    assert.deepEqual([read('bin'), read('old')], ['1', '1'])
  })

  it('a rollback that was staged before the undone version was installed is planned again', async () => {
    const first = await version({ bin: '1' })
    await first().install()
    const back = first()
    await back.stage()
    await (await version({ bin: '2' }))().install()
    await back.install()
    assert.equal(read('bin'), '1')
  })
})
