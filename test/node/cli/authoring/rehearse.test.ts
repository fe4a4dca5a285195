/** Tests rehearsals on the state of a stopped peer, and on a state directory from a backup (SPEC Q20). */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { cp, mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pack } from '../../../../node/authoring/pack/pack.ts'
import { needsText, unseenBy } from '../../../../node/authoring/rehearse/unseen-needs.ts'
import { openUpgradeFile, type UpgradeFile, writeUpgradeFile } from '../../../../node/peer/bundles/upgrade-file.ts'
import { addSignature } from '../../../../src/trust/signed-metadata.ts'
import { allAt, LiveFleet, until } from '../../../harness/fleet.ts'
import { runUpstart } from '../run-upstart.ts'

const ROOT = join(import.meta.dirname, '../../../..')
const UPSTART = join(ROOT, 'node/bin/upstart.js')
const FILES = join(ROOT, 'examples/files')
const FAR = Date.parse('2090-01-01T00:00:00Z')

const upstart = (...args: string[]) => runUpstart(args)

/** Lists every path below a directory with its checksum, mode and modification time. */
async function pictureOf(directory: string): Promise<string[]> {
  const lines: string[] = []
  for (const entry of await readdir(directory, { withFileTypes: true, recursive: true })) {
    const path = join(entry.parentPath, entry.name)
    const { mode, mtimeMs } = await stat(path)
    const sum = entry.isFile()
      ? createHash('sha256')
          .update(await readFile(path))
          .digest('hex')
      : ''
    lines.push(`${path} ${mode} ${mtimeMs} ${sum}`)
  }
  return lines.sort()
}

describe('upstart rehearse', function () {
  this.timeout(120_000)
  const fleet = LiveFleet.ofSuite()
  let v1: UpgradeFile
  let v2: UpgradeFile
  let data: string
  const rehearse = (upgrade: UpgradeFile, state: string, ...more: string[]) =>
    upstart('rehearse', upgrade.path, '--state', state, '--sandbox', 'none', ...more)

  before(async () => {
    const peer = await fleet.embed('p0', null)
    data = join(fleet.directory, 'p0')
    const client = await fleet.client()
    v1 = await fleet.pack('files/v1')
    await client.injectUpgrade(v1)
    await until('it runs v1', () => allAt(peer.status(), 'PermFS', 1, 1))
    const call = (method: string, ...args: any[]) =>
      client.call({ class: 'PermFS', version: 1, method, args, to: 'any' })
    for (const path of ['a', 'docs/b']) await call('create', path, 'ann')
    await call('write', 'a', 'one')
    await call('setMode', 'a', 0o60)
    v2 = await fleet.pack('files/v2')
    const running = await rehearse(v2, data)
    assert.equal(running.code, 1)
    assert.match(running.error, /^upstart: Locked: .*running/)
    await peer.close()
  })

  it('refuses a credential that is not valid UTF-8, but only if a request uses it', async () => {
    const requests = join(fleet.directory, 'requests')
    const credentials = join(fleet.directory, 'credentials')
    const headers = [['authorization', '{{TOKEN}}']]
    const request = { id: '1', class: 'Web', version: 1, method: 'GET', target: '/', headers, status: 200 }
    await writeFile(requests, `${JSON.stringify(request)}\n`)
    const errorWith = async (lines: string): Promise<string> => {
      await writeFile(credentials, lines, 'latin1')
      return (await upstart('rehearse', 'missing.upgrade', '--requests', requests, '--credentials', credentials)).error
    }
    assert.match(await errorWith('TOKEN=caf\xe9\n'), /the value of TOKEN is not valid UTF-8/)
    assert.match(await errorWith('# caf\xe9\nOTHER=caf\xe9\nTOKEN=cafe\n'), /missing\.upgrade/)
  })

  it('Q20: measures time, space and memory without changing the data of the stopped peer', async () => {
    const before = await pictureOf(data)
    const { code, out, error } = await rehearse(v2, data, '--json')
    assert.equal(code, 0, out + error)
    const { ok, objects } = JSON.parse(out)
    assert.equal(ok, true)
    const [one] = objects
    assert.deepEqual([one.object, one.from, one.to, one.failure], ['PermFS', 1, 2, null])
    assert.ok(one.transformMs > 0 && one.stateBytes > 0 && one.newStateBytes > 0)
    assert.ok(one.neededBytes > 2 * one.stateBytes)
    if (process.platform === 'linux') assert.ok(one.peakMemoryBytes > 10_000_000)
    assert.deepEqual(await pictureOf(data), before)
  })

  it('with a specification, compares the observers of both versions before and after the upgrade', async () => {
    const parent = ['--parent', v1.path]
    const { code, out } = await rehearse(v2, data, '--source', join(FILES, 'v2'), ...parent)
    assert.equal(code, 0, out)
    assert.match(out, /observers +14 responses, all identical/)
    const wrong = await changed('transform.ts', 'rights: listOf(entry.rights)', 'rights: listOf(0o64)')
    const packed = await fleet.packBeside(wrong, [v1.envelope])
    const found = await rehearse(packed, data, '--source', wrong, ...parent)
    assert.equal(found.code, 1)
    assert.match(found.out, /FAILED: observers after the upgrade: .* getMode\("a"\)@1 .*\b52, .* 48 before/)
  })

  it('Q20: reports the step that fails, for a migration that throws and for an unhealthy object @long', async () => {
    const throws = await changed('transform.ts', 'const tree =', "throw new Error('no such luck')\n  const tree =")
    const failed = await rehearse(await fleet.packBeside(throws, [v1.envelope]), data, '--json')
    assert.equal(failed.code, 1)
    const [{ failure }] = JSON.parse(failed.out).objects
    assert.equal(failure.step, 'transform')
    assert.match(failure.reason, /no such luck/)
    const ill = await changed('acl-fs.ts', '  flush() {', "  health() {\n    throw new Error('ill')\n  }\n  flush() {")
    const unhealthy = await rehearse(await fleet.packBeside(ill, [v1.envelope]), data)
    assert.match(unhealthy.out, /FAILED: health probe: .*ill/)
  })

  it('Q20: starts a first version without a state, and reports a failure', async () => {
    const well = await upstart('rehearse', v1.path, '--sandbox', 'none')
    assert.equal(well.code, 0, well.out + well.error)
    assert.match(well.out, /^PermFS: version 1, installed\n +start /)
    assert.match(well.out, /no values or responses were compared/)
    const health = "  health() {\n    throw new Error('ill')\n  }\n  flush() {"
    const broken = await changed('perm-fs.ts', '  flush() {', health, 'v1')
    const ill = await upstart('rehearse', (await fleet.packBeside(broken, [])).path, '--sandbox', 'none')
    assert.equal(ill.code, 1)
    assert.match(ill.out, /FAILED: health probe: .*ill/)
    const stateless = await upstart('rehearse', v2.path, '--parent', v1.path)
    assert.match(stateless.error, /^upstart: Usage: version 2 .*PermFS.*--state/)
  })

  it('assumes that a single state directory from a backup belongs to the previous version', async () => {
    const [attempt] = (await readdir(join(data, 'objects/PermFS'))).sort()
    const copy = await mkdtemp(join(tmpdir(), 'attempt-'))
    try {
      await cp(join(data, 'objects/PermFS', attempt!), copy, { recursive: true })
      const before = await pictureOf(copy)
      const { code, out } = await rehearse(v2, copy, '--parent', v1.path)
      assert.equal(code, 0, out)
      assert.deepEqual(await pictureOf(copy), before)
      const alone = await rehearse(v2, copy)
      assert.match(alone.error, /^upstart: StaleParent: .*--parent/)
    } finally {
      await rm(copy, { recursive: true })
    }
  })

  it('Q20: neither passes nor blames the upgrade if an error keeps data from being compared @long', async () => {
    const [attempt] = (await readdir(join(data, 'objects/PermFS'))).sort()
    const copy = join(fleet.directory, 'unreadable')
    await cp(join(data, 'objects/PermFS', attempt!), copy, { recursive: true })
    await writeFile(join(copy, 'files/object/tree/index.db'), 'SQLite format 3\0'.padEnd(4096, 'x'))
    const { code, out } = await rehearse(v2, copy, '--parent', v1.path)
    assert.equal(code, 1, out)
    assert.match(out, /skipped +tree\/, because reading failed.*INCOMPLETE: .*--accept/s)
    assert.doesNotMatch(out, /FAILED/)
    const accepted = await rehearse(v2, copy, '--parent', v1.path, '--accept', 'tree/')
    assert.equal(accepted.code, 0, accepted.out)
  })

  it('refuses an unrelated directory, a state of another version, and a wrong option', async () => {
    const neither = await rehearse(v2, ROOT)
    assert.equal(neither.code, 2)
    assert.match(neither.error, /^upstart: Usage: .* holds neither/)
    const third = await changed('upgrade.ts', 'version: 2', 'version: 2')
    const classes = "{ AclFS: { becomes: 'Acl3FS', object: './acl-fs.ts' } }"
    await writeFile(
      join(third, 'upgrade.ts'),
      `import { defineUpgrade } from 'upstart-peer'
       export default defineUpgrade({ version: 3, description: 'too far', classes: ${classes} })`
    )
    const ahead = await fleet.packBeside(third, [v1.envelope, v2.envelope])
    const far = await rehearse(ahead, data, '--parent', v2.path)
    assert.equal(far.code, 1)
    assert.match(far.error, /^upstart: StaleParent: .*PermFS .* version 1, .* version 2/)
    assert.match((await rehearse(ahead, data)).error, /^upstart: StaleParent: version 3 /)
    assert.match((await rehearse(v1, data)).error, /^upstart: Usage: version 1 .*new classes/)
    assert.equal((await upstart('rehearse', v2.path, '--state', data, '--sandbox', 'steel')).code, 2)
  })

  it('records the measurements in the unsigned upgrade file, and peers report them', async () => {
    const signed = await rehearse(v2, data, '--record')
    assert.match(signed.error, /^upstart: Usage: .*signed.*--record/)
    const out = join(fleet.directory, 'recorded.upgrade')
    const { fleet: id } = v1.envelope.content
    await pack({ source: join(FILES, 'v2'), fleet: id, parents: [v1.envelope], expiresMs: FAR, out })
    const told = await upstart('rehearse', out, '--state', data, '--sandbox', 'none', '--record', '--json')
    const { objects, recorded } = JSON.parse(told.out)
    const file = await openUpgradeFile(out)
    await file.verify()
    assert.equal(file.envelope.hash, recorded)
    const entry = fleet.keys.release.slice(0, 2).reduce(addSignature, file.envelope.bytes)
    await writeUpgradeFile(out, entry, file.bundle(), file.bundleLength)
    await file.close()

    const peer = await fleet.embed('p1', null)
    const client = await fleet.client(peer.addresses())
    const released = await openUpgradeFile(out)
    try {
      await client.injectUpgrade(v1)
      await client.injectUpgrade(released)
      const { transformMs, startMs, neededBytes, peakMemoryBytes } = objects[0]
      assert.deepEqual(peer.status().log.find((one) => one.version === 2)!.rehearsed, [
        { object: 'PermFS', transformMs, startMs, neededBytes, peakMemoryBytes }
      ])
    } finally {
      await released.close()
      await peer.close()
    }
  })

  it('a rehearsal that failed is not recorded', async () => {
    const throws = await changed('transform.ts', 'const tree =', "throw new Error('no such luck')\n  const tree =")
    const out = join(fleet.directory, 'failed.upgrade')
    const { fleet: id } = v1.envelope.content
    await pack({ source: throws, fleet: id, parents: [v1.envelope], expiresMs: FAR, out })
    const before = await readFile(out)
    const told = await upstart('rehearse', out, '--state', data, '--sandbox', 'none', '--record', '--json')
    assert.deepEqual([told.code, JSON.parse(told.out).recorded], [1, null])
    assert.deepEqual(await readFile(out), before)
  })

  it('Q20: shows the whole output of a failing program, and what the sandbox denied @long', async () => {
    const source = await program(
      `seq -f 'line %g' 30 >&2; echo 'cannot open /etc/passwd.d: Permission denied' >&2; exit 3`
    )
    const { out } = await upstart('rehearse', source.path, '--sandbox', 'none')
    assert.match(out, /FAILED: start of version 1: .*\n +line 1\n(.*\n)+ +line 30\n/)
    const said = [
      "Error: ENOENT: no such file or directory, open '/etc/hostname'",
      'getaddrinfo EAI_AGAIN db',
      "open '/tmp'"
    ]
    assert.deepEqual(unseenBy(said, undefined), ['network', '/etc/hostname'])
    assert.equal(
      needsText(['network', '/etc/hostname'], { files: ['/srv'] }),
      "{ network: true, files: ['/srv', '/etc/hostname'] }"
    )
    assert.deepEqual(unseenBy(said, { files: ['/etc/hostname'] }), ['network'])
  })

  it('an interrupted rehearsal stops its processes, and leaves no copy of the state @long', async () => {
    const { path } = await program('sleep 600')
    const temporary = await mkdtemp(join(fleet.directory, 'temporary-'))
    const child = spawn(process.execPath, [UPSTART, 'rehearse', path, '--sandbox', 'none'], {
      env: { ...process.env, TMPDIR: temporary },
      stdio: 'ignore'
    })
    const ended = once(child, 'exit')
    await until('its process runs', async () =>
      (await readdir(temporary, { recursive: true })).some((one) => /\bprocesses\b.\d+/.test(one))
    )
    child.kill('SIGINT')
    assert.deepEqual(await ended, [130, null])
    assert.deepEqual(await readdir(temporary), [])
  })

  /** Packs a first version whose class is a shell command. */
  async function program(line: string): Promise<UpgradeFile> {
    const source = await mkdtemp(join(fleet.directory, 'program-'))
    await writeFile(
      join(source, 'upgrade.ts'),
      `import { defineUpgrade } from 'upstart-peer'
       export default defineUpgrade({ version: 1, description: 'a program', classes: {
         Shell: { object: { command: ['sh', '-c', ${JSON.stringify(line)}], methods: { get: 'observer' } } } } })`
    )
    return await fleet.packBeside(source, [])
  }

  /** Copies a version of the example, and replaces one string in one of its files. @returns The directory of the copy. */
  async function changed(file: string, from: string, to: string, of = 'v2'): Promise<string> {
    const copy = await mkdtemp(join(fleet.directory, 'files-'))
    await cp(FILES, copy, { recursive: true })
    for (const entry of await readdir(copy, { withFileTypes: true, recursive: true })) {
      if (!entry.isFile()) continue
      const path = join(entry.parentPath, entry.name)
      const text = (await readFile(path, 'utf8')).replaceAll('../../../src/', `${ROOT}/src/`)
      const isIt = path === join(copy, of, file)
      assert.ok(!isIt || text.includes(from), `${file} has no ${from}`)
      await writeFile(path, isIt ? text.replace(from, to) : text)
    }
    return join(copy, of)
  }
})
