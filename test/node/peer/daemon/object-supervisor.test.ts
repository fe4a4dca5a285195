import assert from 'node:assert/strict'
import { mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'
import { NotStarted } from '../../../../node/base/os/not-started.ts'
import { repeat } from '../../../../node/base/os/repeating.ts'
import { STATE_FILE } from '../../../../node/base/sqlite/object-state.ts'
import { AttemptDirectories } from '../../../../node/peer/daemon/objects/attempt-directories.ts'
import type { ObjectExtension } from '../../../../node/peer/daemon/objects/extension.ts'
import { ObjectSupervisor, type ObjectSupervisorInit } from '../../../../node/peer/daemon/objects/object-supervisor.ts'
import type { ObjectSite } from '../../../../node/peer/daemon/objects/process-plans.ts'
import type { StateRetention } from '../../../../node/peer/daemon/objects/state-retention.ts'
import type { Host, ObjectPlan, ObjectProcess } from '../../../../node/peer/process-protocol/host.ts'
import { ApplicationExtension } from '../../../../node/platform/applications/daemon/application-extension.ts'
import { FrontPages } from '../../../../node/platform/applications/daemon/front-pages.ts'
import { SigningWorld } from '../../../../sim/machine/simulated-signatures.ts'
import { CallError } from '../../../../src/errors.ts'
import type { Event, HostCommand } from '../../../../src/overlay/protocol/events.ts'
import { UpgradeLog } from '../../../../src/upgrade/log.ts'

const OBJECT = 'Av1'
const NULL = Encoded.of(null)
type Told = Extract<Event, { type: 'done' | 'died' | 'copy-lost' | 'readiness' }>

/** A fake process that obeys every command at once, and dies when a test says so. */
class Process implements ObjectProcess {
  readonly #end = Promise.withResolvers<string>()
  readonly ended = this.#end.promise
  application: ObjectProcess['application']
  healthy = true
  /** The error that its health check throws while it is unhealthy. */
  sickness = new Error('sick')
  probes = 0
  /** Whether its calls stay queued until it stops, without being executed. */
  busy = false
  async start() {
    return { stale: [] }
  }
  async remove() {}
  async health() {
    this.probes += 1
    if (!this.healthy) throw this.sickness
  }
  serve() {}
  readonly acceptsConnections = false
  async connect() {
    return Promise.reject(new Error('no program here'))
  }
  async call() {
    if (!this.busy) return NULL
    await this.ended
    throw new CallError('Unavailable', 'it stopped before their turn came')
  }
  async simulate() {}
  /** Whether it tracks changes, and how often it was asked for them. */
  lists = false
  asked = 0
  releaseFile() {}
  async listChanges(lists: boolean) {
    this.lists = lists
  }
  async changes() {
    this.asked += 1
    return NULL
  }
  async stop() {
    this.#end.resolve('told to')
    return { cut: 0 }
  }
  async kill(reason = 'killed') {
    this.#end.resolve(reason)
  }
}

/** Returns the extension of a peer that has no tasks, no assets and no kept data. */
function createExtension(site: ObjectSite): ObjectExtension {
  const resolve = async (): Promise<void> => undefined
  const extension = new ApplicationExtension({
    ...site,
    directories: new AttemptDirectories(site),
    labels: {},
    workerReports: () => undefined,
    stateUsers: {
      isInUse: async () => false,
      checkStopped: resolve,
      checkUnchanged: resolve,
      untilUnused: resolve,
      endTasks: resolve,
      close: resolve
    },
    findAsset: () => undefined,
    frontPages: new FrontPages({ stored: {}, changed: () => undefined, versionOf: () => 1, isRollback: () => false }),
    countTasks: () => 0,
    orderedCopy: () => undefined,
    isRevertNeedless: () => false
  })
  return Object.assign(extension, { completePlan: async (plan: ObjectPlan) => plan, afterStart: resolve })
}

/** Records the calls of an extension's methods, and those of its attempts. */
function recordMoments<Extension extends object>(extension: Extension, moments: string[]): Extension {
  return new Proxy(extension, {
    get: (_, name) => {
      const member: unknown = Reflect.get(extension, name)
      if (typeof member !== 'function') return member
      return (...args: unknown[]) => {
        moments.push(name === 'beforeStop' ? `${name}(${args[1]})` : String(name))
        const result = member.apply(extension, args)
        return name === 'beginAttempt' ? recordMoments(result, moments) : result
      }
    }
  })
}

/** Two versions of one class, and a host that starts fake processes. */
class Stage {
  readonly processes: Process[] = []
  readonly told: Told[] = []
  readonly hosting: ObjectSupervisor
  readonly directory: string
  /** Whether another member of the group is serving. */
  others = false
  transformStarts: Promise<void> = Promise.resolve()
  /** How often the state was copied while its object served. */
  copies = 0
  /** How often a change-tracking copy was started and updated, or undefined if there is no such copy. */
  followed: { begun: number; rounds: number } | undefined
  /** Whether the object dies during a change-tracking copy. */
  loses = false
  /** A file copy finishes only once this promise resolves. */
  filesCopied: Promise<void> = Promise.resolve()
  /** The number of changes that remain after each round. */
  backlog = 0
  isCopying = false
  killedTransforms = 0
  /** Set if another release has replaced the files of this program. */
  replaced: string | undefined
  readonly ends: string[] = []
  readonly closed: string[] = []
  /** The methods of the extension that the supervisor has called. */
  readonly moments: string[] = []
  /** The starts and stops of workers, or undefined if the object has none. */
  workers: string[] | undefined

  constructor(directory: string, options: Pick<ObjectSupervisorInit, 'healthMs' | 'reserveBytes' | 'previous'> = {}) {
    this.directory = directory
    const world = new SigningWorld(1, true)
    const log = new UpgradeLog(world.fleet)
    const schedule = { when: { kind: 'immediately' as const }, constraints: [] }
    for (let version = 1; version <= 2; version++)
      log.add(world.makeEntry({ lineages: ['A'], schedule, pieces: 1, future: true, past: true }))
    const host: Host = {
      warm: async () => {
        const process = new Process()
        if (this.workers) process.application = { startMs: 1, stopMs: 1, workers: { jobs: { command: ['work'] } } }
        this.processes.push(process)
        return process
      },
      startCommand: async ({ version }) => {
        this.workers!.push(`start ${version}`)
        const stop = async () => {
          this.workers!.push(`stop ${version}`)
          return { isKilled: false }
        }
        return { ended: new Promise(() => undefined), stop, kill: async () => undefined, pids: async () => [] }
      },
      warmTransform: async ({ newDirectory }) => {
        await this.transformStarts
        await mkdir(newDirectory, { recursive: true })
        const following = {
          copyFiles: () => this.#copyFiles(),
          copyStore: async () => undefined,
          convert: async () => {
            this.followed!.begun += 1
          },
          follow: async () => {
            if (this.loses) throw new Error('too many entries have changed')
            this.followed!.rounds += 1
            return { count: this.backlog, left: this.backlog }
          },
          end: () => undefined
        }
        return {
          ...(this.followed === undefined ? {} : { following }),
          copyAhead: async () => {
            this.copies += 1
            await this.#copyFiles()
          },
          run: async () => undefined,
          kill: async () => {
            this.killedTransforms += 1
          }
        }
      },
      warmCallerSide: () => Promise.reject(new Error('no caller-side adapters here')),
      ask: () => Promise.reject(new Error('no schedules here')),
      probe: async () => undefined,
      endSurvivors: async () => 0,
      close: async () => void this.closed.push('host')
    }
    const site: ObjectSite = {
      host,
      directory,
      peer: 'peer-a',
      group: null,
      schema: () => log.schema,
      futureSchema: () => log.schema,
      bundlePath: async () => '/bundle',
      outward: () => ({ call: async () => NULL, members: () => [], log: () => undefined }),
      replaced: () => this.replaced
    }
    this.hosting = new ObjectSupervisor({
      ...site,
      ...options,
      extension: recordMoments(createExtension(site), this.moments),
      isServedElsewhere: () => this.others,
      mustEnd: (reason) => this.ends.push(reason),
      post: (event) => this.told.push(event)
    })
  }

  #copyFiles(): Promise<void> {
    this.isCopying = true
    return this.filesCopied
  }

  async run(...commands: HostCommand[]): Promise<Told[]> {
    const before = this.told.length
    for (const command of commands) this.hosting.run(command)
    const done = () => this.told.slice(before).filter((event) => event.type === 'done').length
    while (done() < commands.length) await new Promise(setImmediate)
    return this.told.slice(before)
  }
}

const start: HostCommand = { command: 'start', object: OBJECT, attempt: 1, version: 1, past: [], future: [] }
const copy: HostCommand = { command: 'copy', object: OBJECT, attempt: 2, version: 2, future: [] }
const warm: HostCommand = { command: 'warm', object: OBJECT, attempt: 2, version: 2, past: [1], future: [] }
const drain: HostCommand = { command: 'drain', object: OBJECT, boundMs: 100 }
const transform: HostCommand = {
  command: 'transform',
  object: OBJECT,
  attempt: 2,
  version: 2,
  from: { attempt: 1, version: 1, future: [] }
}
const prove: HostCommand = { command: 'prove', object: OBJECT, attempt: 2, version: 2, past: [1], future: [] }
const serve: HostCommand = { command: 'serve', object: OBJECT, attempt: 2, version: 2 }
const call = { version: 1, method: 'm', args: Encoded.of([]), callId: 'c', held: false, timeoutMs: 1000 }

describe('the object supervisor', () => {
  let directory: string
  let stage: Stage
  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'hosting-'))
    await mkdir(join(directory, OBJECT, '1'), { recursive: true })
    await writeFile(join(directory, OBJECT, '1', STATE_FILE), '')
    stage = new Stage(directory)
  })
  afterEach(async () => {
    await stage.hosting.close(100)
    await rm(directory, { recursive: true, force: true })
  })

  it('L11: the state is not copied for an attempt that was abandoned while its processes started', async () => {
    await stage.run(start)
    const started = Promise.withResolvers<void>()
    stage.transformStarts = started.promise
    const told = stage.run(warm, { command: 'abandon', object: OBJECT, attempt: 2 })
    await new Promise(setImmediate)
    started.resolve()
    await told
    assert.equal(stage.copies, 0)
    await stage.run({ ...warm, attempt: 3 })
    assert.equal(stage.copies, 1)
  })

  it('the extension is called at fixed moments, in the order that its interface documents', async () => {
    const run = async (command: HostCommand): Promise<string> => {
      await stage.run(command)
      return stage.moments.splice(0).join(' ')
    }
    assert.equal(await run(start), 'createDelivery completePlan afterStart onServing mayOverlapRestart')
    assert.equal(await run(copy), 'beginAttempt onServing onWaiting beforeCopy planTransform')
    assert.equal(await run(warm), 'beforeWarm beforeCopy completePlan mayOverlap isStateInUse windDown')
    assert.equal(await run(drain), 'beforeStop(upgrade) explainStop afterDrain')
    assert.equal(await run(transform), 'stopWriters checkOldState beforeTransform afterTransform')
    assert.equal(await run(prove), 'beforeCommit')
    assert.equal(await run(serve), 'onServing mayOverlapRestart')
    await run({ ...copy, attempt: 3 })
    assert.equal(await run({ command: 'abandon', object: OBJECT, attempt: 3 }), 'onInterrupted onAbandoned onServing')
    await stage.hosting.close(100)
    assert.equal(stage.moments.join(' '), 'onShutdown beforeStop(shutdown) afterShutdown')
  })

  it('Y39: workers stop while their object serves, and run only for a committed version that is not being left', async () => {
    const seen: string[] = []
    stage.workers = seen
    const run = async (...commands: HostCommand[]): Promise<string[]> => {
      await stage.run(...commands)
      await new Promise(setImmediate)
      return seen.splice(0)
    }
    assert.deepEqual(await run(start), ['start 1'])
    assert.deepEqual([await run(warm), stage.hosting.serving(OBJECT)?.version, stage.copies], [['stop 1'], 1, 2])
    assert.deepEqual(await run(copy), ['start 1'])
    assert.deepEqual([await run(start), await run({ ...start, restarts: true })], [[], ['stop 1', 'start 1']])
    assert.deepEqual(await run(warm, drain, transform, prove), ['stop 1'])
    assert.deepEqual(await run(serve), ['start 2'])
  })

  it('H15: an early copy is only updated, not repeated, when its upgrade begins', async () => {
    stage.followed = { begun: 0, rounds: 0 }
    await stage.run(start, copy)
    assert.equal(stage.processes.length, 1, 'the new version is not needed yet')
    const { rounds } = stage.followed
    await stage.run(warm)
    assert.equal(stage.followed.begun, 1)
    assert.ok(stage.followed.rounds > rounds)
    // The schedule's condition no longer holds.
    await stage.run(copy)
    assert.equal(await stage.processes[1]!.ended, 'killed')
    await stage.run(warm, drain, transform, prove, serve)
    assert.equal(stage.followed.begun, 1)
    assert.equal(await stage.hosting.call(OBJECT, call), NULL)
  })

  it('H15: other commands do not wait for a copy', async () => {
    await stage.run(start)
    const started = Promise.withResolvers<void>()
    stage.transformStarts = started.promise
    stage.hosting.run(copy)
    await stage.run({ command: 'simulate', object: OBJECT, version: 2 })
    started.resolve()
    while (!stage.told.some((event) => event.type === 'done' && event.command === 'copy'))
      await new Promise(setImmediate)
  })

  it('H15: a copy whose object dies restarts once, and then the state is copied without change tracking', async () => {
    stage.followed = { begun: 0, rounds: 0 }
    stage.loses = true
    const [, told] = await stage.run(start, copy)
    assert.partialDeepStrictEqual(told, { command: 'copy', ok: true })
    assert.deepEqual([stage.followed.begun, stage.copies], [2, 1])
    await stage.run({ command: 'abandon', object: OBJECT, attempt: 2 }, { ...warm, attempt: 3 })
    assert.deepEqual([stage.followed.begun, stage.copies], [2, 2])
  })

  it('H15: the copy of an abandoned attempt leaves change tracking to the next attempt', async () => {
    stage.followed = { begun: 0, rounds: 0 }
    await stage.run(start, copy)
    const [object] = stage.processes
    await stage.run({ command: 'abandon', object: OBJECT, attempt: 2 })
    assert.equal(object!.lists, false)
    const { asked } = object!
    // The copy's rounds would run at the same moments as this timer.
    const ticked = Promise.withResolvers<void>()
    const end = repeat(1_000, ticked.resolve)
    const alive = setTimeout(() => undefined, 10_000)
    await ticked.promise
    end()
    clearTimeout(alive)
    await new Promise(setImmediate)
    assert.equal(object!.asked, asked)
  })

  it('L11: several attempts that are abandoned together all end', async () => {
    await stage.run(start)
    const abandon = (attempt: number): HostCommand => ({ command: 'abandon', object: OBJECT, attempt })
    await stage.run(copy, abandon(2), { ...copy, attempt: 3 }, abandon(3))
    assert.deepEqual([stage.copies, await readdir(join(directory, OBJECT))], [0, ['1']])
  })

  it('H15: a dead object restarts without waiting for the copy of its files, and one that keeps dying is upgraded without an early copy', async () => {
    stage.followed = { begun: 0, rounds: 0 }
    stage.filesCopied = new Promise(() => undefined)
    const copyFor = (attempt: number) => stage.run({ ...copy, attempt })
    for (const attempt of [2, 3, 4]) {
      await stage.run(start)
      const copied = copyFor(attempt)
      while (!stage.isCopying) await new Promise(setImmediate)
      stage.isCopying = false
      await stage.processes.at(-1)!.kill()
      await copied
      await stage.run({ command: 'abandon', object: OBJECT, attempt })
    }
    assert.deepEqual([stage.killedTransforms, stage.copies], [3, 1])
    await stage.run(start)
    assert.partialDeepStrictEqual(await copyFor(5), [{ command: 'copy', ok: true }])
  })

  it('H15: if the rounds do not get shorter, the core is told how long the pause will be', async () => {
    stage.followed = { begun: 0, rounds: 0 }
    stage.backlog = 1000
    await stage.run(start)
    const [short] = await stage.run(warm)
    assert.partialDeepStrictEqual(short, { command: 'warm', ok: true })
    const { now } = performance
    // Make each round appear to take 5 s.
    performance.now = () => now.call(performance) + 5_000 * stage.followed!.rounds
    const [long] = await stage.run(warm).finally(() => {
      performance.now = now
    })
    assert.match((long!.type === 'done' && long!.longPause) || '', /about \d+ ?s$/)
  })

  it('an object that dies just before it is drained counts as drained', async () => {
    await stage.run(start)
    await stage.run(warm)
    await stage.processes[0]!.kill()
    const told = await stage.run(drain, transform, prove, serve)
    assert.deepEqual(
      told.map((event) => (event.type === 'done' ? event.command + event.ok : event.type)),
      ['draintrue', 'transformtrue', 'provetrue', 'servetrue']
    )
    assert.equal(await stage.hosting.call(OBJECT, call), NULL)
  })

  it('the exit of a process is reported both after its health check and while it serves', async () => {
    await stage.run(start)
    await stage.run(warm, drain, transform, prove)
    await stage.processes[1]!.kill()
    const told = await stage.run(serve)
    assert.ok(told.some((event) => event.type === 'died' && event.attempt === 2))
    await assert.rejects(stage.hosting.call(OBJECT, { ...call, timeoutMs: 20 }), { name: 'Unavailable' })
  })

  it('a call does not wait long for an object that another member of the group serves', async () => {
    stage.others = true
    await stage.run(start, drain)
    await assert.rejects(stage.hosting.call(OBJECT, { ...call, timeoutMs: 60_000 }), {
      name: 'Unavailable',
      retryAfterMs: 100
    })
  })

  it('calls that wait at the gate are answered when the peer stops', async () => {
    await stage.run(start, drain)
    const waiting = stage.hosting.call(OBJECT, { ...call, timeoutMs: 60_000 })
    await Promise.all([stage.hosting.close(100), assert.rejects(waiting, { name: 'Unavailable' })])
  })

  it('a draining object that calls itself does not wait at the gate', async () => {
    await stage.run(start, drain)
    const waiting = stage.hosting.call(OBJECT, { ...call, timeoutMs: 60_000 }, 'another')
    await assert.rejects(stage.hosting.call(OBJECT, { ...call, timeoutMs: 60_000 }, OBJECT), { name: 'Unavailable' })
    await stage.run(transform, prove, serve)
    assert.equal(await waiting, NULL)
    assert.equal(await stage.hosting.call(OBJECT, call, OBJECT), NULL)
  })

  it('calls that had not started when their object was stopped are answered by its successor', async () => {
    await stage.run(start)
    await stage.run(warm)
    stage.processes[0]!.busy = true
    const waiting = stage.hosting.call(OBJECT, { ...call, timeoutMs: 60_000 })
    await stage.run(drain, transform, prove, serve)
    assert.equal(await waiting, NULL)
  })

  it('a call that was cancelled before it reached the gate does not wait there', async () => {
    await stage.run(start, drain)
    const waiting = stage.hosting.call(OBJECT, { ...call, timeoutMs: 60_000, signal: AbortSignal.abort() })
    await assert.rejects(waiting, { name: 'Cancelled' })
  })

  it('clean keeps the current attempt and the attempt in progress', async () => {
    await stage.run({ ...transform, from: null }, { ...transform, attempt: 7, from: null }, warm)
    await stage.run({ command: 'clean', object: OBJECT, keep: 7 })
    assert.deepEqual((await readdir(join(directory, OBJECT))).sort(), ['2', '7'])
  })

  it('a lack of space is detected before the old object stops, and is not blamed on the version', async () => {
    const scarce = new Stage(directory, { reserveBytes: Number.MAX_SAFE_INTEGER })
    await mkdir(join(directory, OBJECT, '1'), { recursive: true })
    await scarce.run(start)
    const [told] = await scarce.run(warm)
    assert.ok(told?.type === 'done' && !told.ok && told.again === true, JSON.stringify(told))
    assert.match(told.reason, /free up some space/)
    assert.equal(await scarce.hosting.call(OBJECT, call), NULL)
    await scarce.hosting.close(100)
  })

  it('an object that fails its probe three times in a row is killed, and the core is told', async () => {
    const watched = new Stage(directory, { healthMs: 1 })
    await watched.run(start)
    watched.processes[0]!.healthy = false
    const died = () => watched.told.find((event) => event.type === 'died')
    while (died() === undefined) await new Promise(setImmediate)
    assert.match(died()!.reason, /\b3\b.*: sick/)
    assert.equal(died()!.cause, 'hang')
    await watched.hosting.close(100)
  })

  it('L20: a probe that the host could not run does not count against the object', async () => {
    const watched = new Stage(directory, { healthMs: 1 })
    await watched.run(start)
    const [process] = watched.processes
    process!.sickness = new NotStarted('no memory is left')
    process!.healthy = false
    while (process!.probes < 10) await new Promise(setImmediate)
    assert.ok(!watched.told.some((event) => event.type === 'died'))
    await watched.hosting.close(100)
  })

  it('L25: evictions end before a shutdown kills the comparisons that they depend on', async () => {
    const previous = { close: async () => void closing.closed.push('evictions') } as StateRetention
    const closing: Stage = new Stage(directory, { previous })
    await closing.hosting.close(100)
    assert.deepEqual(closing.closed, ['evictions', 'host'])
  })

  it('J14: with replaced files an upgrade waits, and no version is blamed', async () => {
    await stage.run(start)
    stage.replaced = 'the files were replaced'
    const [done] = await stage.run(warm)
    assert.partialDeepStrictEqual(done, { ok: false, again: true, reason: 'the files were replaced' })
    assert.partialDeepStrictEqual(done, { parts: { problem: 'the files were replaced' } })
    assert.deepEqual([stage.processes.length, stage.ends], [1, []])
  })

  it('J14: files that are replaced during the copy prevent the upgrade from starting', async () => {
    await stage.run(start)
    const copied = Promise.withResolvers<void>()
    stage.filesCopied = copied.promise
    const told = stage.run(warm)
    while (!stage.isCopying) await new Promise(setImmediate)
    stage.replaced = 'the files were replaced'
    copied.resolve()
    assert.partialDeepStrictEqual((await told)[0], { ok: false, again: true, reason: 'the files were replaced' })
  })

  it('L4: an upgrade interrupts a start that has not finished', async () => {
    assert.partialDeepStrictEqual(await stage.run(start, warm), [
      { command: 'start', ok: false },
      { command: 'warm', ok: true }
    ])
  })

  it('J14: an upgrade whose processes have loaded their code continues despite replaced files', async () => {
    await stage.run(start)
    await stage.run(warm)
    stage.replaced = 'the files were replaced'
    const told = await stage.run(drain, transform, prove, serve)
    assert.ok(told.every((event) => event.type === 'done' && event.ok))
    assert.deepEqual([stage.hosting.serving(OBJECT)?.version, stage.ends], [2, []])
  })

  it('J14: with replaced files, a peer exits when an object has to start', async () => {
    await stage.run(start)
    const told = stage.told.length
    stage.replaced = 'the files were replaced'
    await stage.processes[0]!.kill()
    await new Promise(setImmediate)
    assert.deepEqual([stage.told.length, stage.ends], [told, ['the files were replaced']])
  })

  it('J14: a start that fails because the files were just replaced is not blamed on the object', async () => {
    stage.hosting.run({ ...start, attempt: 7 })
    stage.replaced = 'the files were replaced'
    while (stage.ends.length === 0) await new Promise(setImmediate)
    assert.deepEqual(stage.told, [])
  })
})
