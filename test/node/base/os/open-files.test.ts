/** SPEC Z5, H5: finding the processes that have files open in a directory. */
import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { openFilesBelow } from '../../../../node/base/os/open-files.ts'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { Place, until } from '../../peer/processes/fixture.ts'

describe('open files', () => {
  let place: Place
  let started: ChildProcess[]
  beforeEach(function () {
    if (process.platform !== 'linux') this.skip() // lacks: proc, which shows them
    place = new Place()
    started = []
    mkdirSync(join(place.directory, 'data'))
    writeFileSync(join(place.directory, 'data/a b ü'), '')
  })
  afterEach(() => {
    for (const one of started) one.kill('SIGKILL')
    place?.remove()
  })

  const data = () => join(place.directory, 'data')
  const start = (command: string, ...args: string[]) => {
    started.push(spawn(command, args, { stdio: 'ignore' }))
  }
  const files = (onlyWriters = false) => openFilesBelow([data()], onlyWriters).map(({ name, file }) => [name, file])

  it('are reported with the name of the program, and only if they are inside the directory', async () => {
    writeFileSync(join(place.directory, 'data2'), '')
    start('sh', '-c', 'exec sleep 600 < "$0"', join(place.directory, 'data2'))
    start('sh', '-c', 'exec sleep 600 < "$0"', join(data(), 'a b ü'))
    await until('one runs', () => files()[0]?.[0] === 'sleep')
    assert.deepEqual(files(), [['sleep', join(data(), 'a b ü')]])
    assert.deepEqual(files(true), [])
  })

  it('of other processes may have paths of any length', async () => {
    const script = `const { closeSync, mkdirSync, openSync, rmdirSync, unlinkSync } = require('node:fs')
      const names = Array(30).fill('n'.repeat(200))
      for (const name of names) { mkdirSync(name); process.chdir(name) }
      openSync('file', 'w')
      unlinkSync('file')
      for (const name of names) { process.chdir('..'); rmdirSync(name) }
      closeSync(openSync('ready', 'w'))
      setTimeout(() => {}, 600_000)`
    started.push(spawn(process.execPath, ['-e', script], { cwd: place.directory, stdio: 'ignore' }))
    await until('it has the file', () => existsSync(join(place.directory, 'ready')))
    assert.deepEqual(files(), [])
  })

  it('of a container are found by their paths on the host', async function () {
    const { bwrap } = await trySandbox()
    if (bwrap === null) return this.skip() // lacks: bubblewrap
    // The container sees only a subdirectory, under a different path.
    mkdirSync(join(data(), 'part'))
    const view = ['--ro-bind', '/', '/', '--tmpfs', '/tmp', '--bind', join(data(), 'part'), '/tmp/own files']
    start(bwrap, ...view, '--die-with-parent', 'sh', '-c', 'exec sleep 600 >> "/tmp/own files/log"')
    await until('it runs', () => files()[0]?.[0] === 'sleep')
    assert.deepEqual(files(true), [['sleep', join(data(), 'part/log')]])
  })
})
