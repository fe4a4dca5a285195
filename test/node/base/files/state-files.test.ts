/** SPEC H8: how the copy of an object's state handles the files that a program may have left in it. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import {
  chmodSync,
  existsSync,
  lstatSync,
  lutimesSync,
  mkdirSync,
  readFileSync,
  readlinkSync,
  statSync,
  symlinkSync,
  truncateSync,
  utimesSync,
  writeFileSync
} from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { copyTree } from '../../../../node/base/files/mirror.ts'
import { removeTree } from '../../../../node/base/files/removed-trees.ts'
import { packagesIn, sizeOf } from '../../../../node/base/files/state-files.ts'
import { InlineHost } from '../../../harness/inline-host.ts'
import { caller, links, Place, World } from '../../peer/processes/fixture.ts'

/** Three distinct timestamps in the distant past, in seconds. */
const OLD = 1_500_000_000.25
const OLDER = 1_400_000_000.5
const OLDEST = 1_300_000_000.75
const timeOf = (path: string): number => lstatSync(path).mtimeMs / 1000
const modeOf = (path: string): number => statSync(path).mode & 0o7777

describe('host: copies of state', () => {
  let place: Place
  let from: string
  let to: string
  beforeEach(() => {
    place = new Place()
    from = join(place.directory, 'from')
    to = join(place.directory, 'to')
    mkdirSync(join(from, 'below'), { recursive: true })
  })
  afterEach(() => place.remove())

  /** Creates the leftovers of a killed program: a socket without a server, and a FIFO. */
  async function leaveBehind(directory: string): Promise<void> {
    const server = createServer()
    await new Promise<void>((resolve) => server.listen(join(directory, 'served'), resolve))
    // Keep a hard link, because Node removes the socket file when it closes the server.
    spawnSync('ln', [join(directory, 'served'), join(directory, 'socket')])
    await new Promise((resolve) => server.close(resolve))
    assert.equal(spawnSync('mkfifo', [join(directory, 'fifo')]).status, 0)
  }

  it('H8 files, directories and links keep times and modes; sockets and FIFOs are left out', async () => {
    writeFileSync(join(from, 'below/secret'), 'text', { mode: 0o600 })
    writeFileSync(join(from, 'run'), '#!/bin/sh')
    chmodSync(join(from, 'run'), 0o755)
    symlinkSync('nowhere', join(from, 'link'))
    await leaveBehind(join(from, 'below'))
    utimesSync(join(from, 'below/secret'), OLD, OLD)
    utimesSync(join(from, 'run'), OLDER, OLDER)
    lutimesSync(join(from, 'link'), OLDEST, OLDEST)
    utimesSync(join(from, 'below'), OLDEST, OLDEST)
    const leftOut = await copyTree(from, to)
    assert.deepEqual(leftOut.sort(), [join(from, 'below/fifo'), join(from, 'below/socket')])
    assert.deepEqual(
      ['below/secret', 'run', 'link', 'below'].map((name) => timeOf(join(to, name))),
      [OLD, OLDER, OLDEST, OLDEST]
    )
    assert.deepEqual([modeOf(join(to, 'below/secret')), modeOf(join(to, 'run'))], [0o600, 0o755])
    assert.equal(readlinkSync(join(to, 'link')), 'nowhere')
    assert.equal(readFileSync(join(to, 'below/secret'), 'utf8'), 'text')
  })

  it('the packages of a program are neither copied nor counted, but a state file with the same name is', async () => {
    const packages = packagesIn(from)
    const own = join(from, 'files/object/object.packed')
    for (const directory of [packages, own]) {
      mkdirSync(directory, { recursive: true })
      writeFileSync(join(directory, 'file'), Buffer.alloc(100_000, 1))
    }
    await copyTree(from, to, { isLeftOut: (path) => path === packagesIn(to) })
    assert.deepEqual(
      [existsSync(packagesIn(to)), existsSync(join(to, 'files/object/object.packed/file'))],
      [false, true]
    )
    assert.ok((await sizeOf(from, packages)) < 200_000)
  })

  it('H8 a sparse file stays sparse, even if it is larger than the disk', async function () {
    const file = join(from, 'mapped')
    writeFileSync(file, Buffer.alloc(100_000, 1), { mode: 0o640 })
    truncateSync(file, 50_000_000)
    if (statSync(file).blocks * 512 > 1_000_000) return this.skip() // lacks: a file system that keeps holes
    await copyTree(from, to)
    const copy = statSync(join(to, 'mapped'))
    assert.deepEqual([copy.size, copy.mode & 0o777], [50_000_000, 0o640])
    assert.ok(copy.blocks * 512 < 1_000_000)
    assert.ok(
      readFileSync(join(to, 'mapped'))
        .subarray(0, 100_001)
        .equals(Buffer.concat([Buffer.alloc(100_000, 1), Buffer.alloc(1)]))
    )
  })

  it('H8 files that an object has made read-only are still removed', async function () {
    writeFileSync(join(from, 'below/file'), '')
    chmodSync(join(from, 'below'), 0o555)
    if (process.getuid?.() !== 0) {
      await removeTree(from)
      return assert.equal(existsSync(from), false)
    }
    // Root may write anywhere, so the test has to run as another user.
    for (const path of [place.directory, from, join(from, 'below'), join(from, 'below/file')])
      spawnSync('chown', ['65534', path])
    const module = JSON.stringify(join(import.meta.dirname, '../../../../node/base/files/removed-trees.ts'))
    const script = `const { removeTree } = await import(${module}); await removeTree(${JSON.stringify(from)})`
    const args = ['--input-type=module', '--eval', script]
    const { status, stderr } = spawnSync(process.execPath, args, { uid: 65534, encoding: 'utf8', cwd: '/' })
    if (status !== 0 && !stderr?.includes(from)) return this.skip() // lacks: a checkout that other users may read
    assert.deepEqual([status, existsSync(from)], [0, false], stderr)
  })

  it('H8 a leftover socket does not stop an upgrade and is reported once; adopted files keep their timestamps', async () => {
    const host = new InlineHost()
    const world = new World()
    const object = await host.warm(place.plan(1, links.register), world)
    await object.start()
    object.serve()
    await caller(object)(1, 'writeFile', 'text')
    const [old, next] = [1, 2].map((attempt) => join(place.attempt(attempt), 'files/object')) as [string, string]
    await leaveBehind(old)
    utimesSync(join(old, 'file'), OLD, OLD)
    await object.stop(1000)
    const transform = await host.warmTransform(place.transform(null, 1, 2), (message, fields) =>
      world.log(message, fields)
    )
    await transform.run(() => undefined)
    assert.equal(timeOf(join(next, 'file')), OLD)
    const said = world.said.filter(([message]) => message.startsWith('sockets'))
    assert.deepEqual(
      said.map(([, fields]) => fields['leftOut']),
      [['files/object/fifo', 'files/object/socket']]
    )
  })
})
