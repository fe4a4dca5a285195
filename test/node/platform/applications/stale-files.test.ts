import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync, mkdtempSync, readFileSync, renameSync, rmSync, symlinkSync, utimesSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fingerprint, writeRecord } from '../../../../node/library/program/installation-record.ts'
import { writeMigration } from '../../../../node/platform/applications/sandbox/application-record.ts'
import { removeStaleFiles } from '../../../../node/platform/applications/sandbox/stale-files.ts'
import { initialPath } from '../../../../src/upgrade/application/initial-contents.ts'
import { writeFiles } from '../../library/program/application-fixture.ts'

describe('the stale files of an application', () => {
  let directory: string
  let said: string[]
  const has = (path: string) => existsSync(join(directory, path))
  const clear = (since?: number) => removeStaleFiles(directory, (message) => said.push(message), since)

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'stale-'))
    said = []
    writeMigration(directory, { archive: '', data: ['data'] })
  })
  afterEach(() => rmSync(directory, { recursive: true }))

  it('Y35: pid files and sockets are removed', async () => {
    const files = { 'tmp/pids/server.pid': '17', 'tmp/pids/worker': '18\n', 'gunicorn.pid': '' }
    writeFiles(directory, { ...files, 'data/': '' })
    const server = createServer().listen(join(directory, 'data/first.sock'))
    await once(server, 'listening')
    // A server removes its socket when it closes, but only under the original name.
    renameSync(join(directory, 'data/first.sock'), join(directory, 'data/control.sock'))
    await once(server.close(), 'close')
    await clear()
    assert.deepEqual([[...Object.keys(files), 'data/control.sock'].filter(has), said], [[], []])
  })

  it('Y39: the socket of a running process stays, and so does a pid file from before the killed worker', async () => {
    writeFiles(directory, { 'web.pid': '3', 'worker.pid': '3' })
    utimesSync(join(directory, 'web.pid'), 1_000, 1_000)
    const server = createServer().listen(join(directory, 'worker.sock'))
    await once(server, 'listening')
    await clear(2_000_000)
    const left = ['web.pid', 'worker.pid', 'worker.sock'].filter(has)
    server.close()
    assert.deepEqual(left, ['web.pid', 'worker.sock'])
  })

  it('Y35: a pid file among the data is moved, and not deleted', async () => {
    writeFiles(directory, { 'data/run/app.pid': '17\n' })
    await clear()
    await clear()
    assert.equal(has('data/run/app.pid'), false)
    assert.equal(readFileSync(join(directory, '.upstart-saved/pid-files/data/run/app.pid'), 'utf8'), '17\n')
    assert.equal(said.length, 1)
  })

  it('Y35: a committed file stays, unless it is a pid file that a process has rewritten', async () => {
    const committed = ['pids/__init__.py', 'pids/next', 'test/sample.pid', initialPath('data/pids/next'), 'server.pid']
    writeFiles(directory, Object.fromEntries(committed.map((path) => [path, ''])))
    const files = Object.fromEntries(committed.map((path) => [path, fingerprint(join(directory, path))!]))
    writeRecord(directory, { sha256: '', files })
    writeFiles(directory, { 'pids/next': '17', 'data/pids/next': '17', 'server.pid': '17' })
    await clear()
    assert.deepEqual(
      [...committed, 'data/pids/next'].filter((path) => !has(path)),
      ['server.pid']
    )
  })

  it('Y35: a file stays unless both its name and its contents are those of a pid file', async () => {
    const files = { 'data/heater.pid': 'kp=2.5', 'data/count': '17', 'data/rapid': '17', 'tmp/pids/.keep': '' }
    writeFiles(directory, files)
    symlinkSync('count', join(directory, 'data/link.pid'))
    await clear()
    assert.ok([...Object.keys(files), 'data/link.pid'].every(has))
  })
})
