/** Tests how the descendants of a hosted process are identified (SPEC H5). */
import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import {
  chownSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { takeRightsOf } from '../../../../node/base/files/owner-rights.ts'
import { familyOf, idsSince, startTimeOf, unlessGone } from '../../../../node/base/os/processes.ts'
import { awaitKilled, endSurvivors, processesOf } from '../../../../node/peer/processes/orphans.ts'
import { takeTurn } from '../../../../node/peer/processes/pause-turn.ts'
import { markOfHost } from '../../../../node/peer/processes/process-mark.ts'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { Place, until } from './fixture.ts'

describe('processes left behind by a hosted process', () => {
  it('H5 are named for as long as they have not exited after their kill', async function () {
    if (process.platform !== 'linux') this.skip() // lacks: proc
    // A process that was never killed stands in for a process that is stuck in the kernel.
    const child = spawn('sleep', ['600'])
    await once(child, 'spawn')
    const said: string[] = []
    await awaitKilled([child.pid!], (text) => said.push(text) === 2 && child.kill('SIGKILL'), 1)
    assert.match(said[1]!, new RegExp(`process ${child.pid} \\(sleep, state`))
  })

  it('H5 are found after PIDs have wrapped around, however many PIDs in use were skipped', () => {
    const highest = 32_768
    const reserved = 300
    const alive = 5_000
    const since = { pid: highest - 3, started: 1_000_000, alive }
    // The lowest PIDs belong to processes that were already running.
    const isUsed = (pid: number): boolean => pid < reserved + alive
    const given = [since.pid]
    while (given.length < 100) {
      let next = given.at(-1)! + 1
      if (next === highest) next = reserved
      while (isUsed(next)) next += 1
      given.push(next)
    }
    const isRecent = idsSince(since, since.started + given.length, highest)
    assert.deepEqual(
      given.filter((pid) => !isRecent(pid)),
      []
    )
    assert.equal(isRecent(since.pid - 1), false)
    assert.equal(isRecent(reserved + alive + 1_000), false)
  })

  it('H5 are found by their environment for earlier releases, except in a container that has the same path', async function () {
    const { bwrap } = await trySandbox()
    if (bwrap === null) return this.skip() // lacks: bubblewrap
    const place = new Place()
    const directory = join(place.directory, 'hôte')
    const work = join(directory, 'work-a')
    mkdirSync(work, { recursive: true })
    const container = ['--ro-bind', '/', '/', '--tmpfs', place.directory, '--dir', work, '--setenv', 'TMPDIR', work]
    const own = spawn('sleep', ['600'], { env: { TMPDIR: work }, stdio: 'ignore' })
    const other = spawn(bwrap, [...container, '--die-with-parent', 'sleep', '601'], { env: {}, stdio: 'ignore' })
    try {
      await until('both run', () => [own, other].every(({ pid }) => familyOf(pid!).some(isSleep)))
      assert.deepEqual(await processesOf(markOfHost(directory)), [own.pid])
    } finally {
      for (const one of [own, other]) one.kill('SIGKILL')
      place.remove()
    }
  })
})

describe('a damaged record of a process', () => {
  let place: Place
  let child: ChildProcess
  let file: string

  async function leaveRecord(env: NodeJS.ProcessEnv, contents: string): Promise<void> {
    child = spawn('/bin/sleep', ['600'], { env, detached: true, stdio: 'ignore' })
    await once(child, 'spawn')
    file = join(place.directory, 'processes', `${child.pid}.json`)
    writeFileSync(file, contents)
  }

  beforeEach(function () {
    if (process.platform !== 'linux') return this.skip() // lacks: proc
    place = new Place()
    mkdirSync(join(place.directory, 'processes'))
  })
  afterEach(() => {
    child?.kill('SIGKILL')
    place?.remove()
  })

  it('H5 is dropped if its process is gone', async () => {
    await leaveRecord({}, '')
    child.kill('SIGKILL')
    await once(child, 'exit')
    assert.equal(await endSurvivors(place.directory), 0)
    assert.deepEqual(readdirSync(join(place.directory, 'processes')), [])
  })

  it('H5 still ends a process that has the mark of this host', async () => {
    await leaveRecord({ TMPDIR: join(place.directory, 'work-a') }, '{"pid":')
    assert.equal(await endSurvivors(place.directory), 1)
    assert.equal(await startTimeOf(child.pid!), null)
  })

  it('H5 kills no process without the mark, and names a remedy that works', async () => {
    await leaveRecord({}, '\0\0\0')
    const message = new RegExp(`running process ${child.pid}; .*delete the file`)
    await assert.rejects(endSurvivors(place.directory), { name: 'DamagedStore', message })
    rmSync(file)
    assert.equal(await endSurvivors(place.directory), 0)
    assert.notEqual(await startTimeOf(child.pid!), null)
  })
})

describe('root acting on a peer that runs as another user', () => {
  const USER = 1234
  let place: Place
  let host: string
  beforeEach(function () {
    if (process.getuid?.() !== 0) return this.skip() // lacks: root
    place = new Place()
    host = join(place.directory, 'host')
    mkdirSync(join(host, 'processes'), { recursive: true })
    for (const directory of [place.directory, host, join(host, 'processes')]) chownSync(directory, USER, USER)
  })
  afterEach(() => place?.remove())

  it("H5 kills no process of a different user, whatever the peer's records say", async () => {
    const own = spawn('sleep', ['600'], { detached: true, stdio: 'ignore' })
    try {
      await once(own, 'spawn')
      const file = join(host, 'processes', `${own.pid}.json`)
      writeFileSync(file, JSON.stringify({ pid: own.pid, started: await startTimeOf(own.pid!) }))
      chownSync(file, USER, USER)
      using _rights = takeRightsOf({ uid: USER, gid: USER })
      await assert.rejects(endSurvivors(host), { name: 'DamagedStore', message: /user 1234/ })
      assert.equal(own.signalCode, null)
    } finally {
      own.kill('SIGKILL')
    }
  })

  it('D34 creates no file through a symlink that the user has planted', async () => {
    const closed = mkdtempSync(join(tmpdir(), 'upstart-closed-'))
    try {
      symlinkSync(join(closed, 'made'), join(host, 'paused'))
      await assert.rejects(takeTurn(host))
      assert.deepEqual(readdirSync(closed), [])
    } finally {
      rmSync(closed, { recursive: true })
    }
  })
})

const isSleep = (pid: number) => unlessGone(() => readFileSync(`/proc/${pid}/comm`, 'latin1')) === 'sleep\n'
