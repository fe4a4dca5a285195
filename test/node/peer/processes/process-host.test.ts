/** Tests the failures that only real processes can have, which the host contract does not cover (SPEC H4, H5). */
import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { isStopped, startTimeOf } from '../../../../node/base/os/processes.ts'
import type { ObjectProcess } from '../../../../node/peer/process-protocol/host.ts'
import { takeTurn } from '../../../../node/peer/processes/pause-turn.ts'
import { ProcessHost } from '../../../../node/peer/processes/process-host.ts'
import { giveNotice } from '../../../../node/platform/backups/notices.ts'
import { readAnswer } from '../../../../src/schedule/custom-condition.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { HEALTH_MS, hostContract } from './contract.ts'
import { caller, links, moduleOf, Place, scheduleFacts, until, World } from './fixture.ts'

/** All tests in this file share the compile cache, so that only the first process has to compile. */
const compiledDirectory = mkdtempSync(join(tmpdir(), 'upstart-compiled-'))
after(() => removeDirectory(compiledDirectory))

// The quick suite runs this contract on the inline host. process-host.long.test.ts adds the part about migrations.
hostContract(
  'child process @long',
  (options) => new ProcessHost({ sandbox: 'none', compiledDirectory, ...options }),
  false
)

describe('host, child process only', () => {
  let place: Place
  let world: World
  let host: ProcessHost
  const directory = () => join(place.directory, 'host')
  const make = (options = {}) =>
    new ProcessHost({
      directory: directory(),
      sandbox: 'none',
      compiledDirectory,
      healthTimeoutMs: HEALTH_MS,
      ...options
    })

  beforeEach(() => {
    place = new Place()
    world = new World()
    host = make()
  })
  afterEach(async () => {
    world.open()
    await host.close()
    place.remove()
  })

  const serve = async (by = host, link = links.register): Promise<ObjectProcess> => {
    const object = await by.warm(place.plan(1, link), world)
    await object.start()
    object.serve()
    return object
  }
  const recorded = () => readdirSync(join(directory(), 'processes')).map((name) => Number.parseInt(name, 10))

  it('when a process exits by itself, its calls are OutcomeUnknown, the reason is reported and nothing is left behind', async () => {
    const object = await serve()
    await caller(object)(1, 'set', 1)
    await assert.rejects(caller(object)(1, 'exit'), { name: 'OutcomeUnknown' })
    assert.match(await object.ended, /code 7/)
    await assert.rejects(caller(object)(1, 'get'), { name: 'Unavailable' })
    assert.deepEqual(recorded(), [])
    assert.deepEqual(readdirSync(directory()), ['processes'])
  })

  it('L20 a process whose exit is seen long after its pipe has closed still counts as killed', async () => {
    const object = await serve()
    await assert.rejects(caller(object)(1, 'dieSlowly'), { name: 'OutcomeUnknown' })
    assert.match(await object.ended, /SIGKILL/)
  })

  it('when a process exits on an uncaught error, that error is the reason', async () => {
    const object = await serve()
    await assert.rejects(caller(object)(1, 'forget'), {
      name: 'OutcomeUnknown',
      message: /code 1: Error: nobody waited for this/
    })
  })

  it('L20 a missing executable fails the start and leaves nothing behind, and the next start succeeds', async () => {
    const { execPath } = process
    try {
      process.execPath = join(place.directory, 'no-node')
      await assert.rejects(serve(), {
        name: 'NotStarted',
        message: /no-node .*no such file/
      })
      assert.deepEqual(readdirSync(directory()), [])
    } finally {
      process.execPath = execPath
    }
    await serve()
  })

  it('lowers the priority of the session of a process if asked to', async function () {
    if (!existsSync('/proc/self/autogroup')) return this.skip() // lacks: a Linux kernel with autogroups
    await host.close()
    host = make({ sessionNiceness: () => 10 })
    const [pid] = await (await serve()).pids!()
    await until('the session is lowered', () => readFileSync(`/proc/${pid}/autogroup`, 'utf8').endsWith(' nice 10\n'))
  })

  /** Runs a fixture program with a low open file limit, and returns its output. */
  const withFewFiles = (name: string) => {
    const fixture = join(import.meta.dirname, `../../../fixtures/host/${name}.ts`)
    const limited = `ulimit -n 64 && exec "$0" "$@"`
    const args = ['-c', limited, process.execPath, fixture, compiledDirectory]
    const { stdout, stderr } = spawnSync('sh', args, { encoding: 'utf8', timeout: 40_000 })
    return { answers: JSON.parse(stdout || JSON.stringify(stderr)), stderr }
  }

  it('H4 at the open file limit, no request waits for a connection that cannot arrive @long', () => {
    const { answers, stderr } = withFewFiles('connect-at-limit')
    const [first, code, second, third] = answers
    assert.deepEqual([first, code, third], ['connected', 'EMFILE', 'connected'], stderr)
    assert.match(second, /open file limit/)
  })

  it('L20 at the open file limit, a start fails with that reason and running processes are unaffected @long', () => {
    const { answers, stderr } = withFewFiles('at-limit')
    const [first, code, second, third, left] = answers
    assert.deepEqual([first, code, third, left], ['started', 'EMFILE', 'started', '2 running'], stderr)
    assert.match(second, /^NotStarted: .*open file limit/)
  })

  it('a failed warm-up run does not fail the upgrade', async () => {
    const object = await host.warm(place.plan(1, links.register), world)
    await object.start()
    await object.stop(1000)
    const said: string[] = []
    const transform = await host.warmTransform(place.transform('host/untidy-transform', 1, 2), (text) =>
      said.push(text)
    )
    await transform.run(() => undefined)
    assert.match(said.join('\n'), /warm-up run failed/)
  })

  it('H3 a kill under load keeps every acknowledged write, and the other calls are OutcomeUnknown or Unavailable', async () => {
    const sets = async () => {
      const object = await host.warm(place.plan(1, links.intSet), world)
      await object.start()
      object.serve()
      return object
    }
    const first = await sets()
    const acknowledged: number[] = []
    const outcomes: string[] = []
    const write = async (x: number) => {
      try {
        await caller(first)(1, 'insert', x)
        acknowledged.push(x)
        if (acknowledged.length === 500) process.kill(recorded()[0]!, 'SIGKILL')
      } catch (error) {
        outcomes.push((error as Error).name)
      }
    }
    let next = 0
    const writer = async () => {
      while (next < 5000) await write(next++)
    }
    await Promise.all(Array.from({ length: 32 }, writer))
    assert.match(await first.ended, /SIGKILL/)
    assert.ok(outcomes.length > 0 && outcomes.every((name) => name === 'OutcomeUnknown' || name === 'Unavailable'))
    const kept = new Set(await caller(await sets())(1, 'all'))
    assert.deepEqual(
      acknowledged.filter((x) => !kept.has(x)),
      []
    )
  })

  it('H8 a pinned state file does not change, even when the object stops, and no write is lost', async () => {
    const object = await serve()
    const file = join(place.attempt(1), 'state.sqlite')
    const call = caller(object)
    /** This value is large enough that SQLite would normally checkpoint immediately. */
    const large = 'x'.repeat(6_000_000)
    await object.listChanges!(true)
    const before = readFileSync(file)
    await call(1, 'set', large)
    assert.ok(before.equals(readFileSync(file)))
    object.releaseFile!()
    await call(1, 'set', 4)
    assert.ok(!before.equals(readFileSync(file)))
    await object.listChanges!(true)
    const later = readFileSync(file)
    await call(1, 'set', 5)
    await object.stop(1000)
    assert.ok(later.equals(readFileSync(file)))
    assert.equal(await caller(await serve())(1, 'get'), 5)
  })

  it('D34 the state file does not change while a backup has given notice', async () => {
    const object = await serve()
    const file = join(place.attempt(1), 'state.sqlite')
    const endNotice = giveNotice(place.directory)
    const set = (value: string) => caller(object)(1, 'set', value)
    const isKept = async (): Promise<boolean> => {
      const before = readFileSync(file)
      await set(randomBytes(3_000_000).toString('hex'))
      return before.equals(readFileSync(file))
    }
    await until('the file is kept', isKept)
    endNotice()
    await until('it changes again', async () => !(await isKept()))
  })

  it('a kill fails pending calls with OutcomeUnknown or Unavailable', async () => {
    const object = await serve()
    const spinning = caller(object)(1, 'spin')
    const outcomes = Promise.allSettled([
      spinning,
      ...Array.from({ length: 40 }, () => caller(object)(1, 'echo', new Uint8Array(100_000)))
    ])
    await until('the spinning call was sent', () =>
      object.health().then(
        () => false,
        () => true
      )
    )
    await object.kill()
    const names = (await outcomes).map((outcome) => (outcome as PromiseRejectedResult).reason.name)
    assert.equal(names[0], 'OutcomeUnknown')
    assert.ok(names.every((name) => name === 'OutcomeUnknown' || name === 'Unavailable'))
  })

  it('H4 the data queued for a process that does not read is limited', async () => {
    await host.close()
    host = make({ maxQueuedBytes: 1_000_000 })
    const object = await serve()
    const outcomes = Promise.allSettled(
      Array.from({ length: 30 }, () => caller(object)(1, 'echo', new Uint8Array(100_000)))
    )
    const names = (await outcomes).map((outcome) => (outcome.status === 'rejected' ? outcome.reason.name : 'answered'))
    assert.ok(names.includes('Unavailable') && names.includes('answered'))
  })

  it('a busy loop makes the health check time out, and a stop ends the process', async () => {
    await host.close()
    host = make({ stopGraceMs: 100 })
    const object = await serve()
    const spinning = assert.rejects(caller(object)(1, 'spin'), { name: 'OutcomeUnknown' })
    await assert.rejects(object.health(), new RegExp(`health.* ${HEALTH_MS / 1000}s`))
    assert.deepEqual(await object.stop(50), { cut: 1 })
    await spinning
  })

  it('a process that uses too much memory is killed, with the reason', async () => {
    await host.close()
    host = make({ maxResidentBytes: 300 * 1024 * 1024 })
    const object = await serve()
    await assert.rejects(caller(object)(1, 'hog'), {
      name: 'OutcomeUnknown',
      crash: 'out-of-memory'
    })
    assert.match(await object.ended, /it used \d+ MiB of memory; the limit is 300 MiB/)
  })

  it('the memory limit also applies after an idle period, during which memory is polled less often @long', async () => {
    await host.close()
    host = make({ maxResidentBytes: 300 * 1024 * 1024 })
    const object = await serve()
    await delay(2500)
    await assert.rejects(caller(object)(1, 'hog'), { name: 'OutcomeUnknown', crash: 'out-of-memory' })
  })

  it('a process in a busy loop is suspended and resumed repeatedly, and can be killed while suspended @long', async () => {
    await host.close()
    // Use the lowest possible limit, because a busy loop gets little more CPU time than this on a loaded machine.
    host = make({ maxProcessors: 0.1, stopGraceMs: 100 })
    const object = await serve()
    const spinning = assert.rejects(caller(object)(1, 'spin'), { name: 'OutcomeUnknown' })
    const [pid] = recorded()
    const isStopped = () => /\) T /.test(readFileSync(`/proc/${pid}/stat`, 'utf8'))
    for (let round = 0; round < 2; round++) {
      await until('it is stopped', isStopped)
      await until('it goes on', () => !isStopped())
    }
    await until('it is stopped', isStopped)
    await object.kill()
    await spinning
    assert.ok(!existsSync(`/proc/${pid}`))
  })

  it('a process that a backup has suspended is not resumed @long', async () => {
    await host.close()
    host = make({ maxProcessors: 0.1, stopGraceMs: 100 })
    const object = await serve()
    const spinning = assert.rejects(caller(object)(1, 'spin'), { name: 'OutcomeUnknown' })
    const [pid] = recorded() as [number]
    const endTurn = await takeTurn(directory())
    await until('it is stopped', () => isStopped(pid))
    // Wait for longer than the CPU limit ever suspends a process.
    await delay(2_200)
    assert.equal(isStopped(pid), true)
    endTurn()
    await until('it goes on', () => !isStopped(pid))
    await object.kill()
    await spinning
  })

  it('a mostly idle object is served at full speed', async () => {
    await host.close()
    host = make({ maxProcessors: 0.2 })
    const object = await serve()
    for (let value = 0; value < 50; value++) await caller(object)(1, 'set', value)
    assert.equal(await caller(object)(1, 'get'), 49)
  })

  it('H4 hosted code does not see the channel that carries connections', async () => {
    assert.equal(await caller(await serve(host, links.greeter))(1, 'channel'), false)
  })

  it('no signal opens a debugger', async () => {
    assert.equal(await caller(await serve())(1, 'debug'), 'nowhere')
  })

  it('a process has a clean environment and its own working directory, and its output is captured', async () => {
    const object = await serve()
    const { names, directory: cwd } = await caller(object)(1, 'environment')
    assert.deepEqual(names, ['TMPDIR'])
    assert.ok(cwd.startsWith(join(directory(), 'work-')))
    await caller(object)(1, 'say', 'hello')
    await until('the line was read', () =>
      world.said.some(([message, { stream }]) => message === 'hello' && stream === 'stdout')
    )
  })

  it('the child processes of an object end with it, whether it exits or is killed', async () => {
    for (const end of ['kill', 'exit'] as const) {
      const object = await serve()
      const started = await caller(object)(1, 'spawn')
      assert.notEqual(await startTimeOf(started), null)
      if (end === 'kill') await object.kill()
      else await assert.rejects(caller(object)(1, 'exit'), { name: 'OutcomeUnknown' })
      await object.ended
      await until('the other process is gone', async () => (await startTimeOf(started)) === null)
    }
  })

  it('a probe that hangs times out', async () => {
    const hasty = make({ warmTimeoutMs: 300 })
    await assert.rejects(hasty.probe(moduleOf('host/hangs')), / 300ms/)
    assert.deepEqual(recorded(), [])
  })

  for (const [mood, message] of [
    ['never', / 1500ms/],
    ['loop', / 1500ms/],
    ['exit', /code 3/],
    ['long', /bytes/],
    ['function', /./]
  ] as const) {
    it(`a misbehaving custom schedule fails in bounded time and leaves no process: ${mood}`, async () => {
      // Only the schedules that never respond should time out, even on a busy machine.
      const hasty = make({ askTimeoutMs: ['never', 'loop'].includes(mood) ? 1_500 : 60_000 })
      const asking = hasty.ask(moduleOf('host/schedule'), scheduleFacts(mood))
      await assert.rejects(
        asking.then(({ value }) => readAnswer(value)),
        { message }
      )
      assert.deepEqual(recorded(), [])
    }).timeout(60_000)
  }

  it('a custom schedule that uses too much memory is killed', async () => {
    await assert.rejects(host.ask(moduleOf('host/schedule'), scheduleFacts('hoard')), {
      message: / 256 MiB/
    })
    assert.deepEqual(recorded(), [])
  }).timeout(30_000)

  it('H5 a busy child that outlives its daemon is killed by the next daemon before the state is opened @long', async () => {
    const daemon = spawn(process.execPath, [moduleOf('host/daemon'), place.directory], {
      stdio: ['ignore', 'pipe', 'inherit']
    })
    await once(daemon.stdout, 'data')
    const [pid] = recorded() as [number]
    daemon.kill('SIGKILL')
    await once(daemon, 'exit')
    assert.notEqual(await startTimeOf(pid), null)
    assert.equal(await host.endSurvivors(), 1)
    assert.equal(await startTimeOf(pid), null)
    // The `compiled` directory exists only if the processes do not share a compile cache.
    const left = readdirSync(directory()).filter((name) => name !== 'compiled')
    assert.deepEqual([recorded(), left], [[], ['processes']])
    assert.equal(await caller(await serve())(1, 'get'), 5)
  })

  it('H5 a record whose PID has been reused kills no process', async () => {
    const object = await serve()
    const [own] = recorded() as [number]
    const { started } = JSON.parse(readFileSync(join(directory(), 'processes', `${own}.json`), 'utf8'))
    assert.equal(started, await startTimeOf(own))
    await object.kill()
    const other = spawn('sleep', ['600'])
    const pid = other.pid!
    const file = join(directory(), 'processes', `${pid}.json`)
    writeFileSync(file, JSON.stringify({ pid, started: 'another time' }))
    assert.equal(await make().endSurvivors(), 0)
    assert.notEqual(await startTimeOf(pid), null)
    assert.equal(existsSync(file), false)
    other.kill('SIGKILL')
  })

  it('H4 a child exits when its daemon does', async () => {
    const daemon = spawn(process.execPath, [moduleOf('host/daemon'), place.directory, 'idle'], {
      stdio: ['ignore', 'pipe', 'inherit']
    })
    await once(daemon.stdout, 'data')
    const [pid] = recorded() as [number]
    daemon.kill('SIGKILL')
    await until('the child is gone', async () => (await startTimeOf(pid)) === null)
  })
})
