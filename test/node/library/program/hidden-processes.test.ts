/** SPEC H5, D34: an object's processes that cannot be identified by their arguments, environment, session or parent. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { isEnding, processIds, statusOf, unlessGone } from '../../../../node/base/os/processes.ts'
import { endSurvivors } from '../../../../node/peer/processes/orphans.ts'
import { ProcessHost } from '../../../../node/peer/processes/process-host.ts'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { pauseObjects } from '../../../../node/platform/backups/paused-objects.ts'
import type { ObjectCommand } from '../../../../src/index.ts'
import { moduleOf, Place, until, World } from '../../peer/processes/fixture.ts'
import { linkOf, METHODS } from './fixture.ts'

const COMMAND = ['sh', '-c', 'node ./hidden.js start $UPSTART_STATE/written; exec node ./server.js']

describe('processes that are hard to attribute to an object', function () {
  this.timeout(60_000)
  let place: Place
  beforeEach(function () {
    if (process.platform !== 'linux') this.skip() // lacks: proc, by which they are found
    place = new Place()
  })
  afterEach(() => place.remove())

  const data = () => join(place.directory, 'data')
  const file = () => join(data(), 'objects/Value/1/files/object/written')
  const written = () => (existsSync(file()) ? Number(readFileSync(file(), 'latin1')) : 0)
  const growsOn = async () => {
    const before = written()
    await until('it writes', () => written() > before)
  }
  /** Returns the writer process's state: `R` or `S` while it is running, `T` while it is paused, and undefined after it has exited. */
  const stateOfWriter = () => {
    const titleOf = (pid: number) => unlessGone(() => readFileSync(`/proc/${pid}/cmdline`, 'utf8')) ?? ''
    const pid = processIds().find((one) => titleOf(one).replace(/\0.*/, '') === `idle ${file()}`)
    return pid === undefined || isEnding(pid) ? undefined : statusOf(pid)?.state
  }

  for (const sandbox of ['none', 'bwrap'] as const)
    describe(`sandbox ${sandbox}`, () => {
      let host: ProcessHost
      before(async function () {
        if (sandbox === 'bwrap' && (await trySandbox()).bwrap === null) this.skip() // lacks: bubblewrap
      })
      const options = () => ({
        directory: join(data(), 'host'),
        codeDirectories: [join(place.directory, 'bundle')],
        sandbox
      })
      const plan = async () => {
        const files: ObjectCommand['files'] = ['./server.ts', './hidden.ts']
        const link = await linkOf(place, { command: COMMAND, methods: METHODS, files })
        return { ...place.plan(1, link), attemptDirectory: join(data(), 'objects/Value/1') }
      }
      beforeEach(() => {
        host = new ProcessHost(options())
      })
      afterEach(() => host.close())

      it('are terminated when their object stops', async () => {
        const object = await host.warm(await plan(), new World())
        await object.start()
        await growsOn()
        assert.match(String(stateOfWriter()), /[RSD]/)
        await object.stop(1000)
        assert.equal(stateOfWriter(), undefined)
      })

      it('D34 are paused for a backup', async () => {
        const object = await host.warm(await plan(), new World())
        await object.start()
        await growsOn()
        const pause = await pauseObjects(data())
        assert.equal(stateOfWriter(), 'T')
        assert.equal(await pause.isWhole(), true)
        await pause.end()
        await growsOn()
      })

      it('H5 are terminated by the next daemon', async () => {
        const argument = JSON.stringify({ options: options(), plan: await plan() })
        const daemon = spawn(process.execPath, [moduleOf('program/host'), argument], {
          stdio: ['ignore', 'pipe', 'inherit']
        })
        try {
          await once(daemon.stdout, 'data')
          await growsOn()
        } finally {
          daemon.kill('SIGKILL')
          await once(daemon, 'exit')
        }
        await host.endSurvivors()
        assert.equal(stateOfWriter(), undefined)
      })
    })

  it('H5 a leftover process of an earlier release is terminated if it writes to the state, but not if it only reads', async () => {
    const directory = join(data(), 'host')
    const state = join(data(), 'objects')
    for (const one of [directory, state]) mkdirSync(one, { recursive: true })
    const opened = join(state, 'file')
    writeFileSync(opened, '')
    const start = (redirection: string) =>
      spawn('sh', ['-c', `exec sleep 600 ${redirection} "$0"`, opened], { env: {}, detached: true, stdio: 'ignore' })
    const writer = start('>>')
    const reader = start('<')
    try {
      await until('both have it open', () =>
        [writer, reader].every(({ pid }) => /sleep/.test(readFileSync(`/proc/${pid}/comm`, 'latin1')))
      )
      assert.equal(await endSurvivors(directory, state), 1)
      assert.deepEqual([isEnding(writer.pid!), isEnding(reader.pid!)], [true, false])
    } finally {
      for (const one of [writer, reader]) one.kill('SIGKILL')
    }
  })
})
