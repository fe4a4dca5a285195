/** How the workers of an application are kept running (SPEC Y39). Their processes are fakes that exit when a test says so. */
import assert from 'node:assert/strict'
import { setTimeout as delay } from 'node:timers/promises'
import { NotStarted } from '../../../../../../node/base/os/not-started.ts'
import type { CommandExit, HostedCommand } from '../../../../../../node/peer/process-protocol/command.ts'
import { findRestartDelay } from '../../../../../../node/platform/applications/daemon/workers/worker.ts'
import {
  type Committed,
  type WorkerLaunch,
  Workers
} from '../../../../../../node/platform/applications/daemon/workers/workers.ts'
import type { WorkerReport } from '../../../../../../src/overlay/protocol/annex-reports.ts'
import type { CrashingWorkers } from '../../../../../../src/overlay/protocol/lifecycle.ts'
import { shortened, shortenWaitingTimes } from '../../../../../../src/waiting-times.ts'
import { until } from '../../../../../harness/fleet.ts'

class FakeCommand implements HostedCommand {
  readonly #end = Promise.withResolvers<CommandExit>()
  readonly ended = this.#end.promise
  graceMs: number | undefined

  exit(code: number | null, ranMs?: number): void {
    this.#end.resolve({ code, signal: null, reason: `it exited with ${code}`, isInterrupted: code === null, ranMs })
  }
  async stop(graceMs: number) {
    this.graceMs = graceMs
    return { isKilled: (await this.ended).code === null }
  }
  async kill() {
    this.exit(null)
  }
  async pids() {
    return [7]
  }
}

const committed = (version: number): Committed => ({
  attempt: version,
  version,
  process: {
    application: {
      ...{ startMs: 1, stopMs: 1000 * version },
      workers: { jobs: { command: ['work'] }, clock: { command: ['tick'], label: 'clock=here' } }
    }
  }
})

describe('the workers of one application', () => {
  let launched: (WorkerLaunch & { command: FakeCommand })[]
  let reports: WorkerReport[]
  let crashing: CrashingWorkers | undefined
  let kills: object[]
  /** How each new process exits at once. It keeps running once the list is used up. */
  let exits: (number | null | Error)[]
  /** The number of processes that had been launched when the worker first counted as crashing. */
  let crashingAt: number | undefined
  let workers: Workers

  function open(earlier?: CrashingWorkers, isSettled = false, isRollingOut = false): Workers {
    return new Workers({
      labels: { clock: 'there' },
      launch: async (launch) => {
        const command = new FakeCommand()
        const exit = exits.shift()
        launched.push({ ...launch, command })
        if (exit instanceof Error) throw exit
        if (exit !== undefined) command.exit(exit)
        return command
      },
      reports: {
        findCrashing: () => earlier,
        isRollingOut: () => isRollingOut,
        isSettled: () => isSettled,
        declared: () => undefined,
        changed: (_, all, found) => {
          reports = all
          crashing = found
          if (found !== undefined) crashingAt ??= launched.length
        },
        killed: (kill) => kills.push(kill)
      }
    })
  }
  const untilLaunched = (count: number) => until(`${count} launches`, () => launched.length === count)

  beforeEach(() => {
    launched = []
    kills = []
    exits = []
    crashingAt = undefined
    workers = open()
    shortenWaitingTimes(100)
  })
  afterEach(async () => {
    const closed = workers.close()
    for (const { command } of launched) command.exit(0)
    await closed
    shortenWaitingTimes(1)
  })

  it('Y39: the delay before a restart doubles up to a limit', () => {
    assert.deepEqual([1, 2, 3, 7, 5000].map(findRestartDelay), [500, 1000, 2000, 30_000, 30_000])
  })

  it('C65: after a repair of the host, only new crashes count', async () => {
    workers = open({ names: ['jobs'], crashes: 2, reason: 'it exited' })
    exits = [1]
    workers.start(committed(1))
    assert.notEqual(crashing, undefined)
    workers.onRepaired()
    await untilLaunched(2)
    assert.equal(crashing, undefined)
  })

  for (const [what, given, count] of [
    ['crashes', [1, 1], 2],
    ['exits, of which only an early one had the code 0', [1, 0, 1], 3],
    ['failed starts', [new Error('no program'), new Error('no program')], 2],
    ['kills', [null, null, null, null, null], 5]
  ] as const)
    it(`Y39: a worker keeps crashing after ${count} ${what}, until it has stayed up`, async () => {
      exits = [...given]
      workers.start(committed(1))
      await untilLaunched(count + 1)
      assert.equal(crashingAt, count)
      await until('it has recovered', () => crashing === undefined)
      assert.deepEqual(reports, [{ name: 'jobs', version: 1, state: 'running', restarts: count }])
      assert.deepEqual([launched[0]!.staleSince, typeof launched[1]!.staleSince], [undefined, 'number'])
    })

  it('Y39: launches that the host has refused stop counting as soon as one succeeds', async () => {
    exits = [...Array(5).fill(new NotStarted('the volume is not mounted')), 1]
    workers.start(committed(1))
    await untilLaunched(7)
    assert.deepEqual([crashingAt, crashing], [5, undefined])
  })

  for (const [title, isSettled, earlier, recovers] of [
    ['of a settled release recovers early', true, undefined, true],
    ['of another release needs a minute', false, undefined, false],
    ['that crashed before its peer started needs a minute', true, { names: ['jobs'], crashes: 2, reason: '' }, false]
  ] satisfies [string, boolean, CrashingWorkers | undefined, boolean][])
    it(`Y39: a worker ${title}`, async () => {
      workers = open(earlier, isSettled)
      exits = [new Error('no queue'), new Error('no queue')]
      workers.start(committed(1))
      while (launched.length < 3) await new Promise(setImmediate)
      // Timers fire in the order of their deadlines, however busy the machine is.
      await delay(shortened(11_000))
      assert.equal(crashing === undefined, recovers)
    })

  for (const isRollingOut of [true, false])
    it(`Y39: two crashes that are 90 s apart ${isRollingOut ? 'count during a roll-out' : 'do not count afterwards'}`, async () => {
      workers = open(undefined, false, isRollingOut)
      workers.start(committed(1))
      for (const count of [1, 2]) {
        await untilLaunched(count)
        if (count === 2) await delay(shortened(90_000))
        launched.at(-1)!.command.exit(1)
      }
      await untilLaunched(3)
      await delay(shortened(isRollingOut ? 61_000 : 0))
      assert.equal((crashing?.recoveryMs ?? 0) >= shortened(170_000), isRollingOut)
      await until('it has recovered', () => crashing === undefined)
    })

  it('Y39: a worker may exit with 0 after it has worked for a while', async () => {
    workers.start(committed(1))
    for (let count = 1; count <= 3; count++) {
      await untilLaunched(count)
      await new Promise((resolve) => setTimeout(resolve, 60))
      launched.at(-1)!.command.exit(0)
    }
    await untilLaunched(4)
    assert.equal(crashingAt, undefined)
  })

  it('Y39: a worker that only ever exits with 0 at once is slowed down and reported, but does not crash', async () => {
    shortenWaitingTimes(1)
    exits = Array(10).fill(0)
    workers.start(committed(1))
    await new Promise(setImmediate)
    assert.deepEqual([launched.length, reports[0]!.state, reports[0]!.exitsAtOnce], [10, 'running', true])
    shortenWaitingTimes(100)
    await until('it has stayed up', () => reports[0]!.exitsAtOnce === undefined)
    assert.equal(crashingAt, undefined)
  })

  it('Y39: so is a worker that needs some seconds to load before each exit', async () => {
    shortenWaitingTimes(1)
    workers.start(committed(1))
    for (let count = 0; count < 10; count++) {
      await new Promise(setImmediate)
      assert.equal(reports[0]!.state, 'starting')
      launched[count]!.command.exit(0, 3_000)
    }
    await new Promise(setImmediate)
    assert.deepEqual([launched.length, reports[0]!.exitsAtOnce, crashingAt], [10, true, undefined])
  })

  it('Y39: a worker that has waited for jobs before works through a backlog without a delay', async () => {
    workers.start(committed(1))
    await until('it runs', () => reports[0]!.state === 'running')
    exits = Array(50).fill(0)
    launched[0]!.command.exit(0)
    await new Promise(setImmediate)
    assert.deepEqual([launched.length, reports[0]!.exitsAtOnce, crashingAt], [52, undefined, undefined])
  })

  it('Y39: its earlier runs do not excuse a worker that exits at once after a restart', async () => {
    workers.start(committed(1))
    await until('it runs', () => reports[0]!.state === 'running')
    const stopped = workers.stop()
    launched[0]!.command.exit(0)
    await stopped
    shortenWaitingTimes(1)
    exits = Array(10).fill(0)
    workers.start(committed(1))
    await new Promise(setImmediate)
    assert.equal(reports[0]!.exitsAtOnce, true)
  })

  it('Y39: a new worker starts only after the old one has exited, which has the time of its own version', async () => {
    workers.start(committed(1))
    await untilLaunched(1)
    workers.start(committed(1))
    workers.start(committed(2))
    await until('the old worker is told to stop', () => launched[0]!.command.graceMs === 1000)
    assert.deepEqual([launched.length, await workers.pids()], [1, [7]])
    assert.deepEqual(reports, [{ name: 'jobs', version: 2, state: 'starting', awaitsEarlier: true }])
    launched[0]!.command.exit(null)
    await untilLaunched(2)
    assert.equal(reports[0]!.awaitsEarlier, undefined)
    assert.deepEqual([launched[1]!.version, kills], [2, [{ version: 1, names: ['jobs'], killedAfterMs: 1000 }]])
  })

  it('Y39: a label starts and stops only its own worker, which never has two processes', async () => {
    workers.start(committed(1))
    workers.setLabels({ clock: 'here' })
    await untilLaunched(2)
    const [jobs, clock] = launched
    workers.setLabels({})
    await until('the clock is told to stop', () => clock!.command.graceMs !== undefined)
    workers.setLabels({ clock: 'here' })
    await new Promise(setImmediate)
    assert.deepEqual([launched.length, reports[1]!.state], [2, 'stopping'])
    clock!.command.exit(0)
    await untilLaunched(3)
    workers.setLabels({})
    launched[2]!.command.exit(0)
    await workers.untilStopped()
    assert.deepEqual([reports.map(({ name }) => name), jobs!.command.graceMs], [['jobs'], undefined])
  })

  it('Y39: a label starts no worker during a switch', async () => {
    workers.start(committed(1))
    await workers.stop()
    workers.setLabels({ clock: 'here' })
    assert.equal(workers.isActive, false)
    workers.start(committed(2))
    await untilLaunched(2)
  })

  it('Y39: a stop waits for a process that is just being launched, and nothing starts after the close', async () => {
    workers.start(committed(1))
    await Promise.resolve()
    const closed = workers.close()
    workers.start(committed(1))
    await until('it is told to stop', () => launched[0]?.command.graceMs !== undefined)
    assert.ok(workers.isActive)
    launched[0]!.command.exit(0)
    await closed
    assert.deepEqual([launched.length, workers.isActive, reports[0]!.state], [1, false, 'stopped'])
  })

  it('Y39: a worker that kept crashing before its peer started still does, unless it no longer runs here', async () => {
    workers = open({ names: ['clock'], crashes: 3, reason: '' })
    workers.start(committed(1))
    assert.equal(crashingAt, undefined)
    await workers.close()
    workers = open({ names: ['jobs'], crashes: 3, reason: '' })
    workers.start(committed(1))
    assert.deepEqual([crashing?.names, reports[0]!.state], [['jobs'], 'starting'])
    await untilLaunched(1)
  })
})
