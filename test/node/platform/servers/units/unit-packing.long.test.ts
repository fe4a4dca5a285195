/** What the commands for authors make of a server under its own unit (SPEC X30). */
import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { unpackUpgrade } from '../../../../../node/authoring/pack/parent-files.ts'
import { writeRollback } from '../../../../../node/authoring/pack/rollback/rollback-file.ts'
import { openUpgradeFile } from '../../../../../node/peer/bundles/upgrade-file.ts'
import type { ServerVersion } from '../../../../../node/platform/servers/daemon/server-channel.ts'
import { readUnitVersion } from '../../../../../node/platform/servers/units/unit-version.ts'
import { decodeVersion } from '../../../../../src/upgrade/version-facts.ts'
import { removeDirectory } from '../../../../harness/removal.ts'
import { inProcess } from '../../../cli/in-process.ts'

describe('packing a server under its own unit', function () {
  this.timeout(240_000)
  let directory: string
  const run = (line: string) => inProcess(directory, line.split(' '), 'upstart')
  async function upstart(line: string): Promise<string> {
    const { code, out, error } = await run(line)
    assert.equal(code, 0, `${line}: ${out}${error}`)
    return out + error
  }
  function write(name: string, version: number, server: object): void {
    const upgrade = { version, description: '', classes: { Db: { server: { ready: 'true', ...server } } } }
    mkdirSync(join(directory, name))
    const text = `import { defineUpgrade } from 'upstart-peer'\nexport default defineUpgrade(${JSON.stringify(upgrade)})\n`
    writeFileSync(join(directory, name, 'upgrade.ts'), text)
  }

  before(async () => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-unit-'))
    writeFileSync(join(directory, 'package.json'), '{ "type": "module" }\n')
    await upstart('keygen me')
    await upstart('root new --open --root me.pub --sign me')
    write('v1', 1, { unit: 'db.service', packages: { db: '1' } })
    await upstart('pack v1 --root root.json --sign me -o v1.upgrade')
  })
  after(() => removeDirectory(directory))

  it('X30: the next version keeps the unit, and its rollback names the previous packages', async () => {
    await upstart('init --parent v1.upgrade')
    const path = join(directory, 'v2/upgrade.ts')
    const text = readFileSync(path, 'utf8')
    assert.doesNotMatch(text, /transform|stop:/)
    writeFileSync(path, text.replace(/db'?: '1'/, `db: '2', libdb: '2'`))
    const said = await upstart('pack v2 --parent v1.upgrade --root root.json --sign me --require-undo -o v2.upgrade')
    assert.match(said, /does not name libdb/)
    assert.doesNotMatch(said, /upstart rehearse/)
    await using file = await openUpgradeFile(join(directory, 'v2.upgrade'))
    const init = { upgrade: file.envelope, bundle: file.bundle(), expiresMs: 0, signers: async () => [] }
    const rollback = await writeRollback({ ...init, out: join(directory, 'back') })
    assert.deepEqual(decodeVersion(file.envelope.content.classes[0]!).unit?.packages, { db: '2', libdb: '2' })
    assert.deepEqual(decodeVersion(rollback!.classes[0]!).unit, {
      kind: 'unit',
      name: 'db.service',
      packages: { db: '1' }
    })
  })

  it('X30: a peer finds the previous files in the bundle of a rollback', async () => {
    for (const version of [1, 2]) {
      write(`f${version}`, version, { unit: 'db.service', directory: './service' })
      mkdirSync(join(directory, `f${version}/service`))
      writeFileSync(join(directory, `f${version}/service/title`), `the files of version ${version}`)
    }
    await upstart('pack f1 --root root.json --sign me -o f1.upgrade')
    await upstart('pack f2 --parent f1.upgrade --root root.json --sign me -o f2.upgrade')
    await using file = await openUpgradeFile(join(directory, 'f2.upgrade'))
    const out = join(directory, 'f3.upgrade')
    const bundle = join(directory, 'f3')
    const init = { upgrade: file.envelope, bundle: file.bundle(), expiresMs: 0, signers: async () => [] }
    const module = join(bundle, (await writeRollback({ ...init, out }))!.classes[0]!.object)
    await unpackUpgrade(out, bundle)
    const host = { startServer: async () => [{ halt: async () => undefined }, (await import(module)).default.unit] }
    const described = { host, module, className: 'Db', attemptDirectory: directory } as unknown as ServerVersion
    const { archive } = await readUnitVersion(described, { name: 'db.service' })
    assert.match(readFileSync(archive!, 'latin1'), /the files of version 1/)
  })

  it('X30: a version cannot change who runs the server', async () => {
    write('other', 2, { unit: 'other.service' })
    write('own', 2, { command: ['sleep', '600'] })
    for (const name of ['other', 'own']) {
      const { code, error } = await run(`pack ${name} --parent v1.upgrade --root root.json -o ${name}.upgrade`)
      assert.notEqual(code, 0)
      assert.match(error, /cannot move its data/)
    }
  })
})
