import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { mock } from 'node:test'
import { pathToFileURL } from 'node:url'
import { InstalledRelease, ProgramFiles } from '../../../../node/peer/daemon/installed-release.ts'

describe('program files', () => {
  let directory: string
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-program-'))
    write('main.js', "import { a } from './a.js'\nimport type { T } from './type.js'\nawait import('./late.js')\n")
    for (const name of ['a.js', 'late.js', 'type.js', 'other.js']) write(name, '')
  })
  afterEach(() => rmSync(directory, { recursive: true }))
  const write = (name: string, text: string): void => writeFileSync(join(directory, name), text)
  const files = () => new ProgramFiles(pathToFileURL(`${directory}/`), ['main.js'])

  it('J14: names the file that another release has replaced', () => {
    for (const name of ['a.js', 'late.js', 'main.js']) {
      const known = files()
      assert.equal(known.changed(), undefined)
      write(name, '// another release')
      assert.equal(known.changed(), join(directory, name))
    }
  })

  it('J14: treats a removed package as replaced', () => {
    const known = files()
    renameSync(join(directory, 'a.js'), join(directory, 'a.old'))
    assert.equal(known.changed(), join(directory, 'a.js'))
  })

  it('J14: treats a file that has become unreadable as replaced', () => {
    const known = files()
    for (const unreadable of [
      () => mkdirSync(join(directory, 'a.js')),
      () => symlinkSync('a.js', join(directory, 'a.js'))
    ]) {
      rmSync(join(directory, 'a.js'), { recursive: true })
      unreadable()
      assert.equal(known.changed(), join(directory, 'a.js'))
    }
  })

  it('J14: ignores a reinstallation of the same release, and files that objects do not load', () => {
    const known = files()
    write('a.js', '')
    for (const name of ['type.js', 'other.js']) write(name, 'changed')
    assert.equal(known.changed(), undefined)
  })

  it('J14: knows which files of this package the objects load', () => {
    assert.ok(new ProgramFiles().size > 30)
  })
})

describe('files that are replaced just after a status', () => {
  let release: InstalledRelease
  let now: number
  beforeEach(() => {
    now = 0
    mock.method(performance, 'now', () => now)
    release = new InstalledRelease(true)
    release.snapshot()
    assert.deepEqual(release.problems(), [])
    mock.method(ProgramFiles.prototype, 'changed', () => 'a.js')
  })
  afterEach(() => mock.restoreAll())

  it('J14: appear in the status a second later', () => {
    now = 999
    assert.deepEqual(release.problems(), [])
    now = 1000
    assert.equal(release.problems()[0]?.fix, 'restart the peer')
  })

  it('J14: are noticed at once when a process has to start, and then by the status too', () => {
    assert.match(release.replaced()!, /were replaced .*\(a\.js\)/)
    assert.equal(release.problems()[0]?.fix, 'restart the peer')
  })
})
