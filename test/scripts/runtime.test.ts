import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'

const ROOT = join(import.meta.dirname, '../..')
const SHELL = '/usr/bin:/bin:/usr/sbin:/sbin'
const FIX =
  /^upstart-peer: node needs the library libatomic\.so\.1, which this machine lacks; install it: .*apt-get install libatomic1/

describe('the programs when a library that Node needs is missing', () => {
  let directory: string
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-runtime-'))
  })
  afterEach(() => rmSync(directory, { recursive: true, force: true }))

  /** Runs `check-node` on a fake Node that prints this text and fails. */
  const check = (said: string) => {
    writeFileSync(join(directory, 'node'), `#!/bin/sh\necho '${said}' >&2; exit 127`, { mode: 0o755 })
    return spawnSync('/bin/sh', [join(ROOT, 'node/bin/check-node')], { encoding: 'utf8', env: { PATH: directory } })
  }

  it('the error names the library and the command that installs it', () => {
    const loader = (library: string) =>
      check(`node: error while loading shared libraries: ${library}: cannot open shared object file: No such file`)
    const { status, stderr } = loader('libatomic.so.1')
    assert.equal(status, 1)
    assert.match(
      stderr,
      /libatomic\.so\.1.*Debian: apt-get install libatomic1; Fedora: dnf install libatomic; Alpine: apk add libatomic\n$/
    )
    assert.match(loader('libstdc++.so.6').stderr, /apt-get install libstdc\+\+6/)
    assert.match(loader('libother.so.2').stderr, /node .*libother\.so\.2/)
    assert.match(check('Illegal instruction').stderr, /node .*Illegal instruction/)
    rmSync(join(directory, 'node'))
    const none = spawnSync('/bin/sh', [join(ROOT, 'node/bin/check-node')], {
      encoding: 'utf8',
      env: { PATH: directory }
    })
    assert.match(none.stderr, /no node .*PATH/)
  })

  it('scripts/setup and the programs in a checkout and in the package report it', function () {
    // Hide the library from one process.
    const libraries = readdirSync('/usr/lib').map((name) => join('/usr/lib', name))
    const place = libraries.find((one) => spawnSync('test', ['-e', join(one, 'libatomic.so.1')]).status === 0)
    const upper = join(directory, 'upper')
    const work = join(directory, 'work')
    for (const one of [upper, work]) mkdirSync(one)
    const hidden = `mount -t overlay overlay -o 'lowerdir=${place},upperdir=${upper},workdir=${work}' '${place}' && rm -f '${place}'/libatomic.so.1 || exit 9; exec "$@"`
    const without = (...command: string[]) => {
      const env = { PATH: [join(ROOT, 'node_modules/.bin'), SHELL].join(delimiter) }
      return spawnSync('unshare', ['-m', 'sh', '-c', hidden, 'sh', ...command], { encoding: 'utf8', cwd: ROOT, env })
    }
    if (place === undefined || without('true').status !== 0) return this.skip() // lacks: the library, or the right to hide it
    if (without('node', '--version').status === 0) return this.skip() // lacks: a node that needs the library
    const link = join(directory, 'linked')
    symlinkSync(join(ROOT, 'node/bin/upstart.js'), link)
    for (const command of [
      ['upstart', '--version'],
      ['upstart-peer', '--help'],
      [link, 'status'],
      ['scripts/test', 'none']
    ]) {
      const { status, stderr } = without(...command)
      assert.match(stderr, FIX, command.join(' '))
      assert.equal(status, 1)
    }
  })
})
