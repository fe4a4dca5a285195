/** A server under its own unit, from the peer's `ServerProcess` down to a model of systemd and apt (SPEC X34, X35). */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdirSync, readFileSync, readlinkSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pack } from 'tar-stream'
import { filesOf } from '../../../../../node/base/sqlite/object-state.ts'
import { describeMissingRollbacks } from '../../../../../node/cli/rollout/server-summary.ts'
import type { ServerHost } from '../../../../../node/peer/processes/server-host.ts'
import type { Status } from '../../../../../node/peer/status/report/status.ts'
import { HeldPorts } from '../../../../../node/platform/servers/daemon/held-ports.ts'
import type { Readiness } from '../../../../../node/platform/servers/daemon/readiness-watch.ts'
import { ServerProcess } from '../../../../../node/platform/servers/daemon/server-process.ts'
import { ManagedUnit } from '../../../../../node/platform/servers/units/managed-unit.ts'
import { findUnitProblems } from '../../../../../node/platform/servers/units/unit-problems.ts'
import { readRecord } from '../../../../../node/platform/servers/units/unit-record.ts'
import { UnitRunner } from '../../../../../node/platform/servers/units/unit-runner.ts'
import { defineUpgrade } from '../../../../../src/upgrade/define.ts'
import { type UnitRecipe, unitProgramSchema } from '../../../../../src/upgrade/unit-recipe.ts'
import { testRunnerContract } from '../contract.ts'
import { FakeHost, UNIT } from '../root-agent/fake-host.ts'

const TIMES = { pollMs: 2, activeMs: 2, inactiveMs: 2, compareMs: 2, keepMs: 2 }

async function until(isMet: () => boolean): Promise<void> {
  for (const bound = performance.now() + 50_000; !isMet(); await new Promise((resolve) => setTimeout(resolve, 2)))
    assert.ok(performance.now() < bound, `this never held: ${isMet}`)
}

describe('a server under its own unit', function () {
  this.timeout(60_000)
  let host: FakeHost
  let unit: ManagedUnit
  let processes: ServerProcess[]
  let readiness: Readiness | undefined
  let said: string[]

  /** Ends the peer without a stop, as a crash does, and starts another one. */
  async function restartPeer(): Promise<void> {
    unit?.close()
    await Promise.all(processes.splice(0).map((one) => one.kill()))
    unit = new ManagedUnit({ name: UNIT, log: (line) => said.push(line), connect: host.connect })
  }

  beforeEach(async () => {
    host = new FakeHost()
    processes = []
    said = []
    mkdirSync(filesOf(host.path('attempt'), 'object'), { recursive: true })
    await restartPeer()
  })
  afterEach(async () => {
    await restartPeer()
    await host.remove()
  })

  async function warm(version: number, isCommitted: boolean, fields: Partial<UnitRecipe> = {}): Promise<ServerProcess> {
    const given = fields.command === undefined ? { packages: { db: String(version) } } : {}
    const recipe = unitProgramSchema.parse({ unit: UNIT, ready: ['true'], ...given, ...fields })
    const directory = recipe.directory === undefined ? null : '0123456789abcdef'
    const installation = { packages: recipe.packages ?? {}, directory, command: recipe.command ?? null }
    const common = { peer: 'peer', group: null, version, attemptDirectory: host.path('attempt') }
    const described = { ...common, recipe, installation, archive: host.path('files.tar') }
    const process = await ServerProcess.warm({
      ...{ ...common, host: {} as ServerHost, object: 'Db', className: 'Db', module: '', needs: undefined },
      ...{ server: { kind: 'server' }, isCommitted, isRollingOut: () => true, log: (line) => said.push(line) },
      ports: new HeldPorts({ addresses: [], waitMs: 1000, counted: () => undefined }),
      onReadiness: (reported) => {
        readiness = reported
      },
      openUnit: async (exited) => new UnitRunner(unit, described, exited, TIMES)
    })
    processes.push(process)
    await process.start()
    return process
  }

  async function serve(process: ServerProcess): Promise<ServerProcess> {
    process.serve()
    await until(() => process.isReady)
    return process
  }
  const takeOver = async (fields?: Partial<UnitRecipe>) => await serve(await warm(1, false, fields))
  const problems = () => [...findUnitProblems('Db', unit, false, Date.now())].map(({ kind }) => kind)
  const isInstallation = (command: string) => command.startsWith('apt-get install') && !command.includes('--simulate')

  /** Takes the steps of an upgrade up to the commit. */
  async function commit(old: ServerProcess, version = 2, fields?: Partial<UnitRecipe>): Promise<ServerProcess> {
    const next = await warm(version, false, fields)
    await old.stop(0)
    await next.prepareCommit()
    return next
  }

  testRunnerContract({
    serve: takeOver,
    prepareNext: (fields) => warm(2, false, { packages: { db: '1' }, ...fields }),
    exit: (code) => host.end(code === 0 ? 'success' : 'exit-code', false),
    path: (name) => host.path(name),
    lastReport: () => readiness
  })

  it('X34: the first version, a restart of the peer and its shutdown leave the server alone', async () => {
    await takeOver()
    await restartPeer()
    const process = await serve(await warm(1, true))
    unit.close()
    assert.deepEqual(await process.stop(0), { cut: 0 })
    assert.deepEqual(host.events, [])
  })

  it('X26: packages that were installed after the server started need a restart', async () => {
    const server = await takeOver()
    host.unpack('db', '2')
    assert.equal((await server.findRestartReasons(await warm(2, false))).length, 1)
  })

  it('X26: a peer that exits right after the commit of a version without a restart leaves the unit alone', async () => {
    await takeOver()
    await restartPeer()
    await serve(await warm(2, true, { packages: { db: '1' } }))
    assert.deepEqual([host.events, (await readRecord(host.path('attempt')))?.version], [[], 2])
  })

  it('X26: hooks that cannot be installed make the member unready until they can, and stop nothing', async () => {
    const server = await takeOver()
    const next = await warm(2, false, { packages: { db: '1' } })
    const record = join(filesOf(host.path('attempt'), 'object'), 'unit.json')
    rmSync(record)
    mkdirSync(record)
    await server.switchTo(next)
    assert.deepEqual([readiness?.ready, readiness?.overdue], [false, true])
    rmSync(record, { recursive: true })
    await until(() => server.isReady)
    assert.deepEqual(host.events, [])
  })

  it('X34: a first version that differs waits while the server runs, and is installed once the unit is down', async () => {
    await assert.rejects(warm(2, false), { name: 'NotStarted', message: /db is 1 instead of 2/ })
    assert.deepEqual(host.events, [])
    host.end()
    await serve(await warm(2, false))
    assert.deepEqual(host.events, ['install 2', 'start 2'])
  })

  it('X33: a version that no repository has is postponed, and the reason says how to withdraw it', async () => {
    await takeOver()
    await assert.rejects(warm(7, false), { name: 'NotStarted', message: /'7' for 'db' was not found.*upstart abort 7/ })
    assert.deepEqual(host.events, [])
  })

  it('X34: nothing is installed before the commit, and a rollback takes the same steps', async () => {
    const next = await commit(await takeOver())
    assert.deepEqual(host.events, ['stop'])
    await serve(await commit(await serve(next), 3, { packages: { db: '1' } }))
    assert.deepEqual(host.events, ['stop', 'install 2', 'start 2', 'stop', 'install 1', 'start 1'])
  })

  async function writeDirectory(): Promise<Partial<UnitRecipe>> {
    const archive = pack()
    archive.entry({ name: 'bin/server', mode: 0o4755 }, '#!/bin/sh\n')
    archive.finalize()
    const chunks: Buffer[] = []
    for await (const chunk of archive) chunks.push(chunk as Buffer)
    writeFileSync(host.path('files.tar'), Buffer.concat(chunks))
    return {
      directory: './service',
      command: ['./bin/server'],
      ready: 'test -x bin/server -a ! -u bin/server'
    }
  }

  it('X32: a directory is started by a drop-in, its hooks run there, and the rollback restores the command', async () => {
    const fields = await writeDirectory()
    const next = await serve(await commit(await takeOver(), 2, fields))
    await serve(await commit(next, 3, { packages: { db: '1' } }))
    assert.deepEqual(host.events, ['stop', 'start drop-in', 'stop', 'start 1'])
  })

  it('X32: two attempts that upload at once do not mix their files', async () => {
    const fields = await writeDirectory()
    const old = await takeOver()
    await Promise.all([warm(2, false, fields), warm(2, false, fields)])
    await serve(await commit(old, 2, fields))
  })

  it('X32: "check" can neither write nor choose the program that confines it', async function () {
    if (spawnSync('bwrap', ['--unshare-all', '--ro-bind', '/', '/', 'true']).status !== 0) this.skip() // lacks: bubblewrap
    const bin = host.path('bin')
    const variables = {
      PATH: `${host.path('bin')}:/usr/bin:/bin`,
      TEXT: `it's "$a"`,
      NETWORK: readlinkSync('/proc/self/ns/net')
    }
    mkdirSync(bin)
    writeFileSync(join(bin, 'bwrap'), '#!/bin/sh\nexit 1\n', { mode: 0o755 })
    const check =
      'test "$(printf %s "$TEXT" | wc -c)" = 9 && test ! -w /var/tmp && test "$(readlink /proc/self/ns/net)" != "$NETWORK"'
    await warm(1, false, { check, variables })
    await assert.rejects(warm(1, false, { check: 'false' }), /"check" hook exited with code 1/)
  })

  it('X34: a unit that something starts before its new command is in force is stopped again', async () => {
    const next = await commit(await takeOver(), 2, await writeDirectory())
    host.start()
    await serve(next)
    assert.deepEqual(host.events, ['stop', 'start 1', 'stop', 'start drop-in'])
  })

  it('X34: a peer that is restored on another host installs its version there, once the unit is down', async () => {
    await serve(await commit(await takeOver()))
    await restartPeer()
    const record = join(filesOf(host.path('attempt'), 'object'), 'unit.json')
    writeFileSync(record, JSON.stringify({ ...JSON.parse(readFileSync(record, 'utf8')), machine: 'another' }))
    host.installed.set('db', { version: '1', status: 'installed' })
    host.end()
    host.events.length = 0
    await serve(await warm(2, true))
    assert.deepEqual(host.events, ['install 2', 'start 2'])
  })

  it('X34: an installation that hangs is reported after the time to start', async () => {
    const next = await commit(await takeOver(), 2, { start: { within: '1s' } })
    const hanging = Promise.withResolvers<undefined>()
    host.intercept = (command) => (isInstallation(command) ? hanging.promise : undefined)
    next.serve()
    assert.match(await next.ended, /has not finished within 1s/)
    hanging.resolve(undefined)
  })

  it('X35: a unit that an administrator stops just before the peer does stays stopped', async () => {
    const old = await takeOver()
    const next = await warm(2, false)
    host.end()
    await old.ended
    await assert.rejects(next.prepareCommit(), { name: 'NotStarted' })
    ;(await warm(1, true)).serve()
    await until(() => problems().includes('unit-stopped'))
    assert.deepEqual(host.events, [])
  })

  describe('X34: the upgrade resumes', () => {
    const faults = { 'a kill of the peer': () => undefined, 'a reboot': () => host.reboot() }
    const finish = async (isCommitted: boolean): Promise<void> => {
      await restartPeer()
      const process = await warm(2, isCommitted)
      if (!isCommitted) await process.prepareCommit()
      await serve(process)
    }
    for (const [fault, strike] of Object.entries(faults)) {
      const again = fault === 'a reboot' ? ['start 1', 'stop'] : []

      it(`after ${fault} before the stop`, async () => {
        await takeOver()
        strike()
        await finish(false)
        assert.deepEqual(host.events.slice(-3), ['stop', 'install 2', 'start 2'])
      })

      for (const isCommitted of [false, true])
        it(`after ${fault} ${isCommitted ? 'after' : 'before'} the commit`, async () => {
          await commit(await takeOver())
          strike()
          await finish(isCommitted)
          assert.deepEqual(host.events, ['stop', ...again, 'install 2', 'start 2'])
        })

      it(`after ${fault} in the middle of dpkg`, async () => {
        await commit(await takeOver())
        host.installed.set('db', { version: '2', status: 'half-installed' })
        writeFileSync(host.path('var/lib/dpkg/updates/0000'), '')
        strike()
        await finish(true)
        assert.deepEqual(host.events, ['stop', ...again.map((one) => one.replace('1', '2')), 'install 2', 'start 2'])
      })

      it(`after ${fault} between the installation and the start, without a second stop`, async () => {
        await commit(await takeOver())
        host.installed.set('db', { version: '2', status: 'installed' })
        strike()
        await finish(true)
        assert.deepEqual(host.events, ['stop', 'start 2'])
      })
    }

    for (const step of ['systemctl stop', 'apt-get install', 'systemctl start'])
      it(`after a kill of the agent during ${step}`, async () => {
        const old = await takeOver()
        const next = await warm(2, false)
        host.intercept = (command) => {
          if (!command.startsWith(step)) return undefined
          host.intercept = () => undefined
          host.disconnect()
          return { code: 1, stdout: '', stderr: 'killed' }
        }
        assert.deepEqual(await old.stop(0), { cut: 0 })
        await serve(next)
        assert.deepEqual(host.events, ['stop', 'install 2', 'start 2'])
      })

    it('with the old version if it is abandoned before the commit', async () => {
      await commit(await takeOver())
      await restartPeer()
      await serve(await warm(1, true))
      assert.deepEqual(host.events, ['stop', 'start 1'])
    })

    it('after a failed installation, which counts as a crash', async () => {
      const next = await commit(await takeOver())
      host.intercept = (command) =>
        isInstallation(command) ? { code: 100, stdout: '', stderr: 'E: disk full' } : undefined
      next.serve()
      assert.match(await next.ended, /disk full/)
      assert.equal(next.interrupted, false)
      host.intercept = () => undefined
      await serve(await warm(2, true))
      assert.deepEqual(host.events, ['stop', 'install 2', 'start 2'])
    })
  })

  it("X35: a kill at the stop is told by the unit's result, also to the next peer", async () => {
    const old = await takeOver()
    host.stopResult = 'timeout'
    assert.match((await old.stop(0)).killed!, /TimeoutStopSec/)
    assert.equal(await (await warm(2, false)).prepareCommit(), undefined)
    await restartPeer()
    assert.match((await (await warm(2, false)).prepareCommit())!, /TimeoutStopSec/)
  })

  it('X35: an earlier failure of the unit is no kill, and does not block its repair', async () => {
    const first = await takeOver()
    host.end('timeout')
    await first.ended
    const failing = await warm(1, true)
    const next = await warm(2, false)
    failing.serve()
    assert.deepEqual(await failing.stop(0), { cut: 0 })
    await serve(next)
  })

  it('X34: a failed unit stays down, unless a restart has been ordered and has not expired', async () => {
    const first = await takeOver()
    host.end('exit-code')
    await first.ended
    unit.restartDueUntil = performance.now()
    const watching = await warm(1, true)
    watching.serve()
    await until(() => readiness?.overdue === true)
    await watching.kill()
    assert.deepEqual(host.events, [])
    unit.restartDueUntil = Number.POSITIVE_INFINITY
    await serve(await warm(1, true))
    assert.deepEqual([host.events, unit.restartDueUntil], [['start 1'], 0])
  })

  it('X35: a stop that the agent refuses postpones the upgrade, and claims no kill', async () => {
    const old = await takeOver()
    host.grant({})
    await assert.rejects(old.stop(0), { name: 'NotStarted' })
    assert.deepEqual(host.events, [])
  })

  it('X35: each restart by systemd counts once as a crash, with the end of the journal', async () => {
    let process = await takeOver()
    for (const chunk of ['one\u2028line\nasser', 'tion failed\n']) host.journal.write(chunk)
    await until(() => said.includes('assertion failed'))
    assert.ok(said.includes('one\u2028line'))
    for (const restarts of [1, 2]) {
      host.end('signal')
      // The first crash is seen while systemd waits, and the second one only after the restart.
      if (restarts === 1) await process.ended
      host.start(restarts)
      assert.match(await process.ended, /assertion failed/)
      assert.equal(process.interrupted, false)
      process = await serve(await warm(1, true))
    }
    assert.deepEqual(host.events, ['start 1', 'start 1'])
  })

  it('X5: after a crash, the peer reports whether the unit has a process until the next runner is launched', async () => {
    const isEmpty = () => readiness?.hasNoProcess === true
    await takeOver()
    host.end('signal')
    await until(isEmpty)
    host.start(1)
    await until(() => !isEmpty())
    host.end('signal')
    await until(isEmpty)
    const next = await warm(1, true)
    const hanging = Promise.withResolvers<undefined>()
    host.intercept = () => hanging.promise
    next.serve()
    await until(() => !isEmpty())
    hanging.resolve(undefined)
  })

  it('X35: a unit that an administrator has stopped stays stopped, is not ready, and postpones its upgrade', async () => {
    const first = await takeOver()
    host.end()
    await first.ended
    assert.equal(first.interrupted, true)
    await restartPeer()
    const process = await warm(1, true)
    process.serve()
    await until(() => readiness?.overdue === true)
    assert.equal(readiness?.hasNoProcess, true)
    Object.assign(host.unit, { ControlGroup: '/system.slice/db.service', TasksCurrent: '1' })
    await until(() => readiness?.hasNoProcess === undefined)
    assert.deepEqual(problems(), ['unit-stopped'])
    await assert.rejects(warm(2, false), { name: 'NotStarted', message: /systemctl start/ })
    assert.deepEqual(host.events, [])
    host.start()
    await until(() => process.isReady)
    assert.deepEqual(problems(), [])
  })

  for (const isWatched of [true, false])
    it(`X35: an exit with 0 is a crash that does not block its repair, ${isWatched ? 'with' : 'without'} a running peer`, async () => {
      const first = await takeOver()
      if (!isWatched) await restartPeer()
      host.end('success', false)
      await first.ended
      assert.equal(first.interrupted, false)
      const watching = await warm(1, true)
      watching.serve()
      await until(() => readiness?.overdue === true)
      assert.deepEqual([problems(), host.events], [[], []])
      await serve(await commit(watching))
      assert.deepEqual(host.events, ['install 2', 'start 2'])
    })

  it('X35: a unit is not ready while it is activating', async () => {
    Object.assign(host.unit, { ActiveState: 'activating', SubState: 'start' })
    const process = await warm(1, false, { start: { within: '1s' } })
    process.serve()
    await until(() => process.isReady || readiness?.reason.includes('activating') === true)
    assert.equal(process.isReady, false)
    host.unit['ActiveState'] = 'active'
    await until(() => process.isReady)
  })

  it('X35: a server that has died in a unit that stays active has crashed', async () => {
    const process = await takeOver()
    Object.assign(host.unit, { SubState: 'exited', MainPID: '0', ControlGroup: '', TasksCurrent: '[not set]' })
    assert.match(await process.ended, /the server has exited/)
    assert.equal(process.interrupted, false)
    await until(() => readiness?.hasNoProcess === true)
  })

  it('X35: an inactive unit is left alone if the journal cannot be read', async () => {
    await takeOver()
    host.intercept = (command) =>
      command.startsWith('journalctl') ? { code: 1, stdout: '', stderr: 'no journal' } : undefined
    host.end('success', false)
    await assert.rejects(warm(2, false), { name: 'NotStarted' })
    assert.ok(said.some((line) => line.includes('no journal')))
  })

  it('another installed version is reported, and a restart does not undo it', async () => {
    const process = await takeOver()
    host.installed.set('db', { version: '2', status: 'installed' })
    await until(() => problems().includes('unit-drift'))
    assert.equal(unit.troubles.drift, 'db is 2 instead of 1')
    await process.stop(0)
    await serve(await warm(1, true))
    assert.deepEqual(host.events, ['stop', 'start 2'])
  })

  it('a server needs no restart only if it was started after its packages were installed', async () => {
    const reasons = () => unit.findRestartReasons({ packages: { db: '2' }, directory: null, command: null })
    assert.deepEqual(await reasons(), ['db is 1 instead of 2'])
    host.unpack('db', '2')
    assert.deepEqual(await reasons(), [`db was installed after ${UNIT} started`])
    host.end()
    assert.match((await reasons()).join(), /is stopped/)
    host.start()
    assert.deepEqual(await reasons(), [])
    host.unit['InactiveExitTimestamp'] = ''
    assert.match((await reasons()).join(), /does not tell/)
  })

  it('running packages that cannot be downloaded are reported before any upgrade, until they are back', async () => {
    host.listed = ['2']
    await takeOver()
    await until(() => problems().includes('unit-no-rollback'))
    const fleetProblems = [...findUnitProblems('Db', unit, false, 0)].map((one) => ({
      ...one,
      subject: { ...one.subject, peer: 'peer' }
    }))
    const log = [{ classes: [{ name: 'Db', object: 'Db' }] }]
    const warn = (fields: Partial<UnitRecipe>) => {
      const server = { unit: UNIT, ready: 'true', ...fields }
      const next = defineUpgrade({ version: 2, description: '', classes: { Db: { server } } })
      return describeMissingRollbacks(next, { fleetProblems, log, peers: [] } as unknown as Status)
    }
    assert.match(warn({ packages: { db: '2' } }).join(), /packages of Db has no rollback on/)
    assert.deepEqual(warn({ directory: './service', command: ['./db'] }), [])
    host.listed = ['1', '2']
    await until(() => problems().length === 0)
  })

  it('an upgrade whose previous packages are gone goes ahead, and reports that it has no rollback', async () => {
    host.listed = ['2']
    await serve(await commit(await takeOver()))
    assert.deepEqual(problems(), ['unit-no-rollback'])
  })
})
