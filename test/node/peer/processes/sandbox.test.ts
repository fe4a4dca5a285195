/** Tests confinement by bubblewrap (SPEC H9). process-host.long.test.ts checks that confined code still works. */
import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { networkInterfaces, tmpdir } from 'node:os'
import { join } from 'node:path'
import { findProgram } from '../../../../node/base/os/processes.ts'
import { PACKAGE_DIRECTORY } from '../../../../node/base/startup/package.ts'
import { ProcessHost } from '../../../../node/peer/processes/process-host.ts'
import { commandLine, resolveSandbox, trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { caller, links, moduleOf, Place, until, World } from './fixture.ts'

const compiledDirectory = mkdtempSync(join(tmpdir(), 'upstart-compiled-'))
after(() => removeDirectory(compiledDirectory))

const { bwrap } = await trySandbox()

describe('host, sandbox', () => {
  it("H9 it has the libraries that Node.js loads from outside of the system's directories, and nothing next to them", function () {
    if (bwrap === null || findProgram('cc') === null) return this.skip() // lacks: bubblewrap and a C compiler
    const prefix = join(compiledDirectory, 'prefix')
    for (const name of ['bin', 'lib']) mkdirSync(join(prefix, name), { recursive: true })
    const compile = (input: string, ...flags: string[]) =>
      execFileSync('cc', ['-xc', '-', ...flags], { input, cwd: prefix })
    const other = join(prefix, 'lib/other')
    writeFileSync(other, '')
    compile(
      `#include <unistd.h>\nint seesOther() { return !access("${other}", F_OK); }`,
      '-shared',
      '-fPIC',
      '-olib/real'
    )
    symlinkSync('real', join(prefix, 'lib/libnode.so'))
    const linking = ['-Llib', '-lnode', '-Wl,-rpath,$ORIGIN/../lib']
    compile('int seesOther(); int main() { return seesOther(); }', '-obin/node', ...linking)
    const script = `
      process.execPath = '${prefix}/bin/node'
      const { trySandbox } = await import('${PACKAGE_DIRECTORY}/node/peer/processes/sandbox.ts')
      console.log(JSON.stringify(await trySandbox()))`
    const tried = execFileSync(process.execPath, ['--input-type=module', '-e', script], { encoding: 'utf8' })
    assert.equal(JSON.parse(tried).bwrap, bwrap, tried)
  })

  describe('where bubblewrap does not work', () => {
    const place = new Place()
    const path = process.env['PATH']
    const make = (sandbox: 'auto' | 'bwrap') =>
      new ProcessHost({ directory: join(place.directory, 'host'), sandbox, compiledDirectory })
    beforeEach(() => {
      process.env['PATH'] = place.directory
    })
    afterEach(() => {
      process.env['PATH'] = path
    })
    after(() => place.remove())

    it('H9 if it is required but not installed, the error says to install it', async () => {
      await assert.rejects(make('bwrap').probe(moduleOf('host/register')), { name: 'Usage', fix: /install bubblewrap/ })
      const sandbox = await resolveSandbox('auto')
      assert.ok(sandbox.bwrap === null && !sandbox.isInstalled)
    })

    it('H9 if it is installed but fails, --sandbox bwrap reports its error and --sandbox auto runs without it', async () => {
      // This is the error on Ubuntu 23.10 and later, and in most containers.
      const text = 'bwrap: setting up uid map: Permission denied'
      writeFileSync(join(place.directory, 'bwrap'), `#!/bin/sh\necho '${text}' >&2; exit 1`, { mode: 0o755 })
      const refusal = {
        name: 'Usage',
        message: new RegExp(text),
        fix: /namespaces/
      }
      await assert.rejects(resolveSandbox('bwrap'), refusal)
      await assert.rejects(make('bwrap').probe(moduleOf('host/register')), refusal)
      const sandbox = await resolveSandbox('auto')
      assert.ok(sandbox.bwrap === null && sandbox.isInstalled)
      await make('auto').probe(moduleOf('host/register'))
    })

    it('H9 a setuid bubblewrap, which refuses --cap-add, still confines', async function () {
      if (bwrap === null) return this.skip() // lacks: bubblewrap
      const file = join(place.directory, 'setuid/bwrap')
      mkdirSync(join(place.directory, 'setuid'))
      const refusal = `case "$*" in *--cap-add*) echo 'bwrap: only root can use that' >&2; exit 1; esac`
      writeFileSync(file, `#!/bin/sh\n${refusal}\nexec ${bwrap} "$@"`, { mode: 0o755 })
      process.env['PATH'] = join(place.directory, 'setuid')
      assert.deepEqual(await resolveSandbox('auto'), { bwrap: file })
      await make('bwrap').probe(moduleOf('host/register'))
      const outside = { network: 'outside', workDirectory: place.directory } as const
      assert.throws(() => commandLine(file, { ...outside, readable: [], writable: [] }, []), /not setuid/)
    })

    it('H9 if an older systemd unit blocks it, the fix is to update the unit', async () => {
      const before = process.env['INVOCATION_ID']
      process.env['INVOCATION_ID'] = 'of a service'
      try {
        for (const [name, text] of [
          ['proc', "Can't mount proc on /newroot/proc: Operation not permitted"],
          ['calls', "Can't mkdir parents for /proc: Function not implemented"]
        ] as const) {
          const directory = join(place.directory, name)
          mkdirSync(directory)
          writeFileSync(join(directory, 'bwrap'), `#!/bin/sh\necho "bwrap: ${text}" >&2; exit 1`, { mode: 0o755 })
          process.env['PATH'] = directory
          await assert.rejects(resolveSandbox('bwrap'), { name: 'Usage', fix: /systemd unit/ }, text)
        }
      } finally {
        if (before === undefined) delete process.env['INVOCATION_ID']
        else process.env['INVOCATION_ID'] = before
      }
    })
  })

  it("H9 programs can use /etc/alternatives and user names, but cannot read the host's secrets", function () {
    if (bwrap === null) return this.skip() // lacks: bubblewrap
    const run = (script: string) => confined(`(${script}) 2>&1`)
    const outside = spawnSync('id', ['-un'], { encoding: 'utf8' })
    assert.equal(run('id -un'), outside.stdout.trim())
    if (existsSync('/etc/alternatives/awk')) assert.equal(run("awk 'BEGIN { print 6 * 7 }'"), '42')
    assert.match(run('cat /etc/shadow /etc/gshadow /etc/ssl/private/*'), /^(cat: .*No such file or directory\n?){3}$/)
  })

  it('H9 PHP has the same extensions as on the host', function () {
    if (bwrap === null || !existsSync('/usr/bin/php')) return this.skip() // lacks: bubblewrap and PHP
    assert.equal(confined('/usr/bin/php -m'), spawnSync('/usr/bin/php', ['-m'], { encoding: 'utf8' }).stdout.trim())
  })

  it('H9 the gems that "gem install" has added on Debian are visible, but not writable', function () {
    if (bwrap === null || !existsSync('/var/lib/gems')) return this.skip() // lacks: bubblewrap and Debian's Ruby
    assert.equal(confined('test -d /var/lib/gems && test ! -w /var/lib/gems && echo visible'), 'visible')
  })

  /** Runs a shell script instead of Node in the sandbox for hosted code. */
  const confined = (script: string, network = false): string => {
    const reach = { readable: [], writable: [], network, workDirectory: tmpdir() }
    const { command, args } = commandLine(bwrap!, reach, [])
    const flags = args.slice(0, args.indexOf('--'))
    return spawnSync(command, [...flags, 'sh', '-c', script], { encoding: 'utf8' }).stdout.trim()
  }

  it('H9 the only capability is binding low ports, and only in a private network', function () {
    if (bwrap === null) return this.skip() // lacks: bubblewrap
    const effective = "sed -n 's/^CapEff:\\s*0*//p' /proc/self/status"
    assert.equal(confined(effective, true), '')
    assert.equal(confined(effective), '400')
  })

  it('H11 code gets the access that its upgrade needs and the operator allows, and nothing else', async function () {
    if (bwrap === null) this.skip() // lacks: bubblewrap
    const place = new Place()
    const asked = join(place.directory, 'asked')
    const other = join(place.directory, 'other')
    for (const directory of [asked, other]) {
      mkdirSync(directory)
      writeFileSync(join(directory, 'file'), '')
    }
    const directory = join(place.directory, 'host')
    const allowed = ['network', place.directory]
    const host = new ProcessHost({ directory, sandbox: 'bwrap', compiledDirectory })
    host.allow(allowed)
    try {
      const needs = { network: true as const, files: [asked] }
      const object = await host.warm({ ...place.plan(1, links.register), needs }, new World())
      await object.start()
      object.serve()
      const call = caller(object)
      assert.deepEqual(await call(1, 'interfaces'), Object.keys(networkInterfaces()))
      assert.deepEqual(await call(1, 'list', asked), ['file'])
      assert.match(String(await call(1, 'write', join(asked, 'file'))), /EROFS/)
      assert.deepEqual(await call(1, 'list', other), 'ENOENT')
    } finally {
      await host.close()
      place.remove()
    }
  })

  it('H9 code sees no network and no other files, and a kill leaves no process behind', async function () {
    if (bwrap === null) this.skip() // lacks: bubblewrap
    const place = new Place()
    const host = new ProcessHost({ directory: join(place.directory, 'host'), sandbox: 'bwrap', compiledDirectory })
    try {
      const object = await host.warm(place.plan(1, links.register), new World())
      await object.start()
      object.serve()
      const call = caller(object)
      assert.deepEqual(await call(1, 'list', '/sys'), 'ENOENT')
      assert.deepEqual(await call(1, 'list', '/var/log'), 'ENOENT')
      assert.deepEqual(await call(1, 'list', join(place.directory, 'host', 'processes')), 'ENOENT')
      assert.deepEqual(await call(1, 'interfaces'), ['lo'])
      assert.match(String(await call(1, 'write', join(import.meta.dirname, 'sandbox.test.ts'))), /ENOENT|EROFS/)
      await object.kill()
      await until('its state may be opened again', async () => {
        const again = await host.warm(place.plan(1, links.register), new World())
        await again.start()
        await again.kill()
        return true
      })
      assert.deepEqual(readdirSync(join(place.directory, 'host', 'processes')), [])
      assert.ok(existsSync(place.attempt(1)))
    } finally {
      await host.close()
      place.remove()
    }
  })
})
