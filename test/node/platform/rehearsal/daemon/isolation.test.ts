import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { createServer, type Server } from 'node:net'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { runProgram } from '../../../../../node/base/os/processes.ts'
import { trySandbox } from '../../../../../node/peer/processes/sandbox.ts'
import { mountFlags } from '../../../../../node/peer/processes/sandbox-mounts.ts'
import { type Isolation, prepareIsolation } from '../../../../../node/platform/rehearsal/daemon/isolation.ts'
import type { Needs } from '../../../../../src/upgrade/permissions.ts'

describe('what a rehearsal may access', () => {
  let root = ''
  const servers: Server[] = []
  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), 'isolated-'))
  })
  afterEach(() => {
    for (const server of servers.splice(0)) server.close()
    rmSync(root, { recursive: true })
  })

  function place(name: string): string {
    mkdirSync(dirname(join(root, name)), { recursive: true })
    return join(root, name)
  }
  const listen = (name: string) => once(servers[servers.push(createServer()) - 1]!.listen(place(name)), 'listening')

  function isolate(needs: Needs, allowed = ['network', root]): Isolation {
    const isolation = prepareIsolation([needs], allowed, mkdtempSync(join(root, 'replicas-')))
    assert.deepEqual(isolation.narrow(needs), { files: isolation.allowed })
    return isolation
  }

  /** Runs a shell script in the sandbox, in the directory `root`, and returns the words that it prints. */
  async function inSandbox(
    this: Mocha.Context,
    { allowed, substitutes }: Isolation,
    script: string
  ): Promise<string[]> {
    const { bwrap } = await trySandbox()
    if (bwrap === null) return this.skip() // lacks: bubblewrap
    const mounts = mountFlags({ readable: allowed, substitutes, writable: [], network: false })
    const { stdout } = await runProgram(bwrap, ['--unshare-all', ...mounts, '--chdir', root, '/bin/sh', '-c', script])
    return stdout.split(/\s+/).filter(Boolean)
  }

  it('has no network, and nothing that the operator has not allowed', () => {
    writeFileSync(place('a'), '')
    const online = isolate({ network: true })
    const denied = isolate({ files: [join(root, 'a')] }, [])
    assert.deepEqual([online.allowed, online.isWithheld], [[], true])
    assert.deepEqual([denied.allowed, denied.isWithheld], [[], false])
  })

  it('loses a file that has become a socket since the rehearsal began, and says so', async () => {
    for (const name of ['etc/a', 'etc/b']) writeFileSync(place(name), '')
    const needs = { files: [join(root, 'etc')] }
    const isolation = isolate(needs)
    assert.equal(isolation.isWithheld, false)
    rmSync(place('etc/a'))
    await listen('etc/a')
    assert.deepEqual([isolation.narrow(needs).files, isolation.isWithheld], [[place('etc'), place('etc/b')], true])
  })

  it('does not get a directory that contains the rehearsal itself', () => {
    writeFileSync(place('a'), '')
    const { allowed, isWithheld } = isolate({ files: [root] })
    assert.deepEqual([allowed, isWithheld], [[], true])
  })

  it('has no socket, whether it is named, is in a directory, or is behind a symlink', async function () {
    for (const name of ['run/a', 'run/clean/b', 'secret']) writeFileSync(place(name), '')
    await Promise.all(['db.sock', 'run/deep/mail.sock'].map(listen))
    for (const [name, target] of Object.entries({ alias: 'a', hidden: 'deep/mail.sock', out: '../secret', up: 'deep' }))
      symlinkSync(target, place(`run/${name}`))
    symlinkSync('db.sock', place('link'))
    const isolation = isolate({ files: ['db.sock', 'link', 'run'].map((name) => join(root, name)) })
    assert.equal(isolation.isWithheld, true)
    const found = await inSandbox.call(this, isolation, 'find -L . -type f -o -type s')
    assert.deepEqual(found.sort(), ['./run/a', './run/alias', './run/clean/b'])
  })

  it('has every file of a large directory with symlinks, but not a socket that appears there later', async function () {
    const numbers = Array.from({ length: 260 }, (_, at) => String(100 + at))
    for (const number of numbers) writeFileSync(place(`large/deep/${number}`), `${number}\n`)
    symlinkSync('deep', place('large/current'))
    const isolation = isolate({ files: [join(root, 'large')] })
    assert.equal(isolation.isWithheld, false)
    await Promise.all(['large/late.sock', 'large/deep/late.sock'].map(listen))
    assert.deepEqual(await inSandbox.call(this, isolation, 'find . -type s; cat large/current/*'), numbers)
  })

  it('has the files of a directory that is listed before its parent, and copies none of them', async function () {
    writeFileSync(place('conf/keys/key'), 'secret')
    const isolation = isolate({ files: ['conf/keys', 'conf'].map((name) => join(root, name)) })
    assert.deepEqual(await inSandbox.call(this, isolation, 'cat conf/keys/key'), ['secret'])
    assert.equal(readFileSync(join(isolation.substitutes.get(join(root, 'conf'))!, 'keys/key'), 'utf8'), '')
  })
})
