/** The topics of the call benchmark. Each topic starts its processes, runs them in turn with its baselines, and stops them. */
import { existsSync } from 'node:fs'
import { copyFile, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { CallRequest, Value } from '../../../../node/index.ts'
import { immediateSchedule } from '../../../../sim/scenario.ts'
import { hostedProcesses } from '../../../harness/faults.ts'
import { allAt, type Daemon, FIXTURES, LiveFleet, until } from '../../../harness/fleet.ts'
import { callSteadily } from '../../../harness/load.ts'
import { ballast, CLASS, type MadeUpgrade, makeUpgrade, muchLater } from '../../../harness/sized-upgrades.ts'
import { fsyncMs, nodeStartMs } from '../../demo/measure.ts'
import { median } from '../../demo/report.ts'
import {
  type Caller,
  type Contender,
  compared,
  inTurns,
  isOver,
  type Measured,
  newCaller,
  share,
  spreadOf
} from './alternating.ts'
import type { Baseline, Shape } from './caller.ts'
import { overload } from './overload.ts'
import { atLeast, atMost, type Found, figuresOf, type Topic } from './table.ts'

const KIB = 1024
/** A directory in memory, where fsync takes no time. */
const IN_MEMORY = '/dev/shm'
const BUNDLE_BYTES = 256 * KIB * KIB
const ARRIVES_MS = 300_000
/** The size of a batch of calls. It is small enough that several batches complete during one bundle transfer. */
const CALLS_AT_ONCE = 500
const own = (name: string): string => fileURLToPath(new URL(`./${name}`, import.meta.url))
const p50 = (ours: Measured, baseline: Measured): number => ours.p50Us / baseline.p50Us
const rate = (ours: Measured, baseline: Measured): number => ours.perSecond / baseline.perSecond
const cpu = (ours: Measured, baseline: Measured): number => ours.cpuUs / baseline.cpuUs
const callerCpu = (ours: Measured, baseline: Measured): number => ours.callerCpuUs! / baseline.callerCpuUs!
const p99More = (ours: Measured, baseline: Measured): number => (ours.p99Us - baseline.p99Us) / 1000

/** Starts one daemon, installs the given upgrades in order, and connects a client process to the daemon. */
async function fleetOf(fleet: LiveFleet, object: string, upgrades: readonly string[]) {
  const daemon = await fleet.spawn('callee')
  const client = await fleet.client(daemon.addresses)
  for (const [index, upgrade] of upgrades.entries()) {
    await client.injectUpgrade(await fleet.pack('', upgrade))
    await until(`${upgrade} serves`, async () => allAt(await client.status(), object, index + 1, 1))
  }
  const side = newCaller()
  await side.call.connectClient(join(fleet.directory, 'root.json'), daemon.addresses)
  return { daemon, side, pids: [side.process.pid!, ...processesOf(fleet, daemon, 'callee')] }
}

const processesOf = (fleet: LiveFleet, daemon: Daemon, name: string): number[] => [
  daemon.process.pid!,
  ...hostedProcesses(join(fleet.directory, name)).map(({ pid }) => pid)
]

const echoAt = (version: number): CallRequest => ({ class: 'Echo', version, method: 'echo', args: [] })

async function baselines(): Promise<{ contenders: Contender[]; sides: Caller[] }> {
  const sides: Caller[] = []
  const contenders: Contender[] = []
  for (const name of ['raw', 'raw+hop', 'grpc'] satisfies Baseline[]) {
    const served = newCaller()
    const side = newCaller()
    await side.call.connect(name, await served.call.serve(name))
    sides.push(served, side)
    contenders.push({ name, side, pids: [served.process.pid!, side.process.pid!] })
  }
  const hop = newCaller()
  await hop.call.connectHop()
  sides.push(hop)
  contenders.push({ name: 'hop', side: hop, pids: [hop.process.pid!] })
  return { contenders, sides }
}

const LOADS: readonly [string, Shape][] = [
  ['64 B, 1 in flight', { inFlight: 1, bytes: 64, calls: 1_000 }],
  ['64 B, 64 in flight', { inFlight: 64, bytes: 64, calls: 5_000 }],
  ['64 KiB, 1 in flight', { inFlight: 1, bytes: 64 * KIB, calls: 150 }],
  ['64 KiB, 64 in flight', { inFlight: 64, bytes: 64 * KIB, calls: 500 }]
]

/** Compares an echo call to an object on another peer with the minimal baselines. */
const echo: Topic = async (pace) => {
  const fleet = await LiveFleet.create()
  const { contenders, sides } = await baselines()
  const found: Found = { rows: [], figures: [] }
  try {
    const { side, pids } = await fleetOf(fleet, 'Echo', [own('echo1')])
    sides.push(side)
    contenders.unshift({ name: 'ours', side, request: echoAt(1), pids })
    for (const [index, [load, shape]] of LOADS.entries()) {
      const measured = await inTurns(contenders, shape, share(pace, LOADS.length - index))
      found.figures.push(...figuresOf(load, measured))
      const against = (name: string, of: typeof rate) => compared(measured, 'ours', name, of)
      if (shape.inFlight > 1) {
        const what = `calls/s, ${load}`
        found.rows.push(
          { what, baseline: 'raw libp2p', ...atLeast(0.6, against('raw', rate)) },
          { what, baseline: 'gRPC, plain text', ...atLeast(4, against('grpc', rate)) },
          { what, baseline: 'raw libp2p + process', target: '', found: against('raw+hop', rate), unit: '×' }
        )
      } else {
        const hops = measured.get('hop')!
        let round = 0
        const sum = against('raw', (ours, raw) => ours.p50Us / (raw.p50Us + hops[round++]!.p50Us))
        found.rows.push({ what: `p50, ${load}`, baseline: 'raw libp2p + one hop', ...atMost(1.15, sum) })
      }
      const spent = against('raw+hop', cpu)
      found.rows.push({
        what: `processor, ${load}`,
        baseline: 'raw libp2p + process',
        target: '',
        found: spent,
        unit: '×'
      })
    }
    return found
  } finally {
    await Promise.all(sides.map((side) => side.end()))
    await fleet.close()
  }
}

/** A round has to use many ticks of CPU time in the caller alone. */
const SERVICE_LOADS: readonly [string, Shape][] = [
  ['64 B, 1 in flight', { inFlight: 1, bytes: 64, calls: 5_000 }],
  ['64 B, 64 in flight', { inFlight: 64, bytes: 64, calls: 50_000 }]
]

/** Compares calls from a libp2p node with the service with calls from `createPeer`. Both call the same daemon. */
const service: Topic = async (pace) => {
  const fleet = await LiveFleet.create()
  const sides = { service: newCaller(), createPeer: newCaller() }
  const found: Found = { rows: [], figures: [] }
  try {
    const root = join(fleet.directory, 'root.json')
    const daemon = await fleet.spawn('callee')
    await sides.service.call.startService(root, join(fleet.directory, 'service'), 'g1', daemon.addresses)
    await sides.createPeer.call.startPeer(root, join(fleet.directory, 'own'), 'g2', daemon.addresses)
    const client = await fleet.client()
    await client.injectUpgrade(await fleet.pack('', own('echo1')))
    await until('all serve', async () => allAt(await client.status(), 'Echo', 1, 3), 90_000)
    const contenders = Object.entries(sides).map(([name, side]) => ({
      name,
      side,
      request: { ...echoAt(1), to: { peer: daemon.peer } },
      pids: [side.process.pid!, ...processesOf(fleet, daemon, 'callee')]
    }))
    for (const [index, [load, shape]] of SERVICE_LOADS.entries()) {
      const measured = await inTurns(contenders, shape, share(pace, SERVICE_LOADS.length - index))
      const against = (of: typeof cpu) => atMost(1.4, compared(measured, 'service', 'createPeer', of))
      found.rows.push(
        { what: `CPU time of the caller, ${load}`, baseline: 'createPeer', ...against(callerCpu) },
        { what: `CPU time of all processes, ${load}`, baseline: 'createPeer', ...against(cpu) }
      )
      found.figures.push(...figuresOf(load, measured))
    }
    return found
  } finally {
    await Promise.all(Object.values(sides).map((side) => side.end()))
    await fleet.close()
  }
}

const ONE: Shape = { inFlight: 1, bytes: 64, calls: 1_000 }

/** Compares calls at the previous version, which go through a simulation object, with calls at the current version. */
const simulation: Topic = async (pace) => {
  const fleet = await LiveFleet.create()
  try {
    const { side, pids } = await fleetOf(fleet, 'Echo', [own('echo1'), own('echo2')])
    const contenders = [2, 1].map((version) => ({ name: `@${version}`, side, request: echoAt(version), pids }))
    const measured = await inTurns(contenders, ONE, pace)
    await side.end()
    const against = (of: typeof rate) => compared(measured, '@1', '@2', of)
    const baseline = 'at the current version'
    return {
      rows: [
        { what: 'p50 through one simulation object', baseline, ...atMost(1.05, against(p50)) },
        { what: 'p99 through it, more', baseline, ...atMost(0.3, against(p99More), 'ms') }
      ],
      figures: figuresOf('64 B, 1 in flight', measured)
    }
  } finally {
    await fleet.close()
  }
}

/** Compares the same code with and without a form, and measures calls at the previous version through the form. */
const forms: Topic = async (pace) => {
  const fleet = await LiveFleet.create()
  try {
    const { side, pids } = await fleetOf(fleet, 'Formed', [own('rows1'), own('rows2')])
    const found: Found = { rows: [], figures: [] }
    const methods: [string, string, number][] = [
      ['one', 'an observer that reads one entry', 1_000],
      ['hundred', 'an observer that reads 100 entries', 1_000],
      ['put', 'a mutator', 300]
    ]
    for (const [index, [method, what, calls]] of methods.entries()) {
      const contender = (name: string, version: number) => ({
        name: `${name}.${method}@${version}`,
        side,
        request: { class: name, version, method, args: [] },
        pids
      })
      const contenders = [contender('Plain', 1), contender('Formed', 2), contender('Formed', 1)]
      const [plain, formed, older] = contenders.map(({ name }) => name) as [string, string, string]
      const measured = await inTurns(contenders, { inFlight: 1, bytes: 0, calls }, share(pace, methods.length - index))
      found.rows.push(
        {
          what: `p50, ${what}, class with a form`,
          baseline: 'without',
          ...atMost(1.05, compared(measured, formed, plain, p50))
        },
        {
          what: `p50, ${what}, through the form`,
          baseline: 'at the current version',
          ...atMost(1.2, compared(measured, older, formed, p50))
        }
      )
      found.figures.push(...figuresOf('1 in flight', measured))
    }
    await side.end()
    return found
  } finally {
    await fleet.close()
  }
}

/** Measures a chain of five versions, each of which intercepts the mutators of its neighbour. */
const chain: Topic = async (pace) => {
  const fleet = await LiveFleet.create()
  try {
    const upgrades = [1, 2, 3, 4, 5].map((version) => join(FIXTURES, `../tower/v${version}`))
    const { side, pids } = await fleetOf(fleet, 'AttributeSet', upgrades)
    const found: Found = { rows: [], figures: [] }
    const methods: [string, Value[], number][] = [
      ['put', ['x', 'v'], 300],
      ['get', ['x'], 1_000]
    ]
    for (const [index, [method, args, calls]] of methods.entries()) {
      const at = (version: number) => ({ class: 'AttributeSet', version, method, args })
      const contenders = [5, 1].map((version) => ({ name: `${method}@${version}`, side, request: at(version), pids }))
      const measured = await inTurns(contenders, { inFlight: 1, bytes: 0, calls }, share(pace, methods.length - index))
      const ratio = compared(measured, `${method}@1`, `${method}@5`, p50)
      const what = `p50 through a chain of five, ${method === 'put' ? 'a mutator that is intercepted' : 'an observer'}`
      found.rows.push({ what, baseline: 'at the current version', ...atMost(1.2, ratio) })
      found.figures.push(...figuresOf('1 in flight', measured))
    }
    await side.end()
    return found
  } finally {
    await fleet.close()
  }
}

/**
 * Compares a simulation object on the caller's peer with the same simulation object on the callee's peer. Both callees are at
 * version 1 and are waiting to upgrade. One callee cannot store the bundle of version 2, so its callers host the simulation
 * object.
 */
const placement: Topic = async (pace) => {
  const fleet = await LiveFleet.create()
  const root = join(fleet.directory, 'root.json')
  try {
    const able = await fleet.spawn('able', 'g1')
    const client = await fleet.client()
    await client.injectUpgrade(await fleet.pack('', join(FIXTURES, 'v1')))
    const unable = await fleet.spawn('unable', 'g1')
    const side = newCaller()
    await side.call.startPeer(root, join(fleet.directory, 'caller'), 'g0', able.addresses)
    await until('all serve v1', async () => allAt(await client.status(), 'IntSet', 1, 3))
    const caller = (await client.status()).peers.find(({ group }) => group === 'g0')!.peer
    await client.injectStatement(fleet.statement({ what: 'roster', group: 'g0', number: 1, members: [caller] }))
    const rolling = await fleet.variant('rolling', 'direct', [
      ['import { defineUpgrade, immediately }', 'import { defineUpgrade, immediately, rolling }'],
      ['constraints: []', "constraints: [rolling({ by: 'group', unavailable: 1 })]"],
      ['classes: {', "classes: { Asker: { new: true, object: './asker.ts' },"]
    ])
    await copyFile(own('asker.ts'), join(rolling, 'asker.ts'))
    const v2 = await fleet.pack('', rolling)
    await writeFile(join(fleet.directory, 'unable', 'bundles', `${v2.envelope.content.bundle.sha256}.pieces`), '')
    await client.injectUpgrade(v2)
    await until('the caller runs v2', async () => allAt(await client.status(), 'IntSet', 2, 1))
    const contains = (daemon: Daemon): CallRequest => ({
      class: 'ColorSet',
      version: 2,
      method: 'contains',
      args: [1],
      to: { peer: daemon.peer },
      timeoutMs: 20_000
    })
    const contenders = [
      { name: "callee's", side, request: contains(able), pids: [side.process.pid!, able.process.pid!] },
      { name: "caller's", side, request: contains(unable), pids: [side.process.pid!, unable.process.pid!] }
    ]
    const measured = await inTurns(contenders, { ...ONE, bytes: 0 }, share(pace, 2))
    const asked = async ({ peer }: Daemon): Promise<number> => {
      const request = { class: 'Asker', version: 2, method: 'p50Us', args: [peer, ONE.calls], to: { peer: caller } }
      return (await side.call.answer({ ...request, timeoutMs: 60_000 })) as number
    }
    // The first call loads the simulation object into the calling object's process.
    for (const daemon of [able, unable, unable]) await asked(daemon)
    const ratios: number[] = []
    for (let round = 0; !isOver(pace, round); round++) ratios.push((await asked(unable)) / (await asked(able)))
    await side.end()
    const ratio = compared(measured, "caller's", "callee's", p50)
    const what = "p50, simulation object on the caller's node"
    const baseline = "on the callee's"
    return {
      rows: [
        { what: `${what}, of an object`, baseline, ...atMost(1.2, spreadOf(ratios)) },
        { what: `${what}, of a program`, baseline, target: '', found: ratio, unit: '×' }
      ],
      figures: figuresOf('1 in flight', measured)
    }
  } finally {
    await fleet.close()
  }
}

/**
 * Upgrades a new peer from version 1 to version 2 with a trivial transform function, while a client calls it.
 * @param within the directory in which the peer's data is created
 */
async function upgradeUnderCalls(
  within: string
): Promise<{ unavailableMs: number; longestMs: number; failed: number }> {
  const fleet = await LiveFleet.create(0, false, within)
  try {
    const daemon = await fleet.spawn('p0')
    const client = await fleet.client(daemon.addresses)
    await client.injectUpgrade(await fleet.pack('', join(FIXTURES, 'v1')))
    await until('v1 serves', async () => allAt(await client.status(), 'IntSet', 1, 1))
    const call = (method: string, x: number) => client.call({ class: 'IntSet', version: 1, method, args: [x] })
    for (let x = 0; x < 20; x++) await call('insert', x)
    const next = await fleet.pack('', join(FIXTURES, 'trivial'))
    const endCalls = callSteadily(() => call('contains', 1), 2)
    await client.injectUpgrade(next)
    await until('v2 serves', async () => allAt(await client.status(), 'IntSet', 2, 1))
    const calls = await endCalls()
    const { unavailableMs, unavailableAt } = (await client.status()).objects['IntSet']!
    const awayMs = unavailableMs[0]!
    const awayAt = unavailableAt[0]! - performance.timeOrigin
    // Only calls during the downtime count. At other times, calls are delayed by the packing and polling in this process.
    const late = calls.filter(({ begunMs }) => begunMs >= awayAt && begunMs < awayAt + awayMs)
    const longestMs = Math.max(0, ...late.map(({ tookMs }) => tookMs))
    return { unavailableMs: awayMs, longestMs, failed: calls.filter(({ error }) => error !== null).length }
  } finally {
    await fleet.close()
  }
}

/** Measures a peer's downtime during an upgrade, with its data on disk and in memory, and how long calls wait meanwhile. */
const upgrade: Topic = async (pace) => {
  const ratios: number[] = []
  const withDisk: number[] = []
  const more: number[] = []
  const failed: number[] = []
  const fsyncs: number[] = []
  for (let round = 0; !isOver(pace, round); round++) {
    const startMs = await nodeStartMs()
    const { unavailableMs, longestMs, failed: count } = await upgradeUnderCalls(tmpdir())
    withDisk.push(unavailableMs / startMs)
    if (existsSync(IN_MEMORY)) ratios.push((await upgradeUnderCalls(IN_MEMORY)).unavailableMs / startMs)
    more.push(longestMs - unavailableMs)
    failed.push(count)
    fsyncs.push(await fsyncMs(tmpdir()))
  }
  const what = 'a node is away, trivial TF'
  const start = 'start of a node process'
  const baseline = 'how long it was away'
  return {
    rows: [
      ...(ratios.length === 0 ? [] : [{ what, baseline: start, ...atMost(0.5, spreadOf(ratios)) }]),
      { what: `${what}, with its fsyncs`, baseline: start, target: '', found: spreadOf(withDisk), unit: '×' },
      { what: 'the longest wait of a call then, more', baseline, ...atMost(10, spreadOf(more), 'ms') },
      { what: 'calls that failed then', baseline: 'none', ...atMost(0, spreadOf(failed), 'calls') },
      { what: 'one fsync', baseline: 'for orientation', target: '', found: spreadOf(fsyncs), unit: 'ms' }
    ],
    figures: []
  }
}

/** Compares calls to a peer that is receiving a large bundle with calls to the same peer when it is idle. */
const arriving: Topic = async (pace) => {
  const fleet = await LiveFleet.create()
  try {
    const source = await fleet.spawn('source', 'g0')
    const callee = await fleet.spawn('callee', 'g1')
    const client = await fleet.client(source.addresses)
    const made: MadeUpgrade[] = []
    await client.injectUpgrade(await makeUpgrade(fleet.keys, made, new Map(), immediateSchedule))
    await until('both serve', async () => allAt(await client.status(), CLASS, 1, 2))
    const side = newCaller()
    await side.call.connectClient(join(fleet.directory, 'root.json'), callee.addresses)
    const request: CallRequest = { class: CLASS, version: 1, method: 'get', args: [], to: { peer: callee.peer } }
    const called = async () => await side.call.run({ inFlight: 1, bytes: 0, calls: CALLS_AT_ONCE }, request)
    await called()
    const ratios: number[] = []
    for (let round = 0; !isOver(pace, round); round++) {
      const quiet = await called()
      const next = await makeUpgrade(fleet.keys, made, ballast(BUNDLE_BYTES), muchLater)
      const unpacked = join(fleet.directory, 'callee', 'bundles', next.envelope.content.bundle.sha256)
      let isFailed = false
      const injected = client.injectUpgrade(next)
      // The `await` after the loop throws the error.
      injected.catch(() => {
        isFailed = true
      })
      const busy: number[] = []
      for (const end = performance.now() + ARRIVES_MS; !isFailed;) {
        const { p99Us } = await called()
        if (existsSync(unpacked)) break
        if (performance.now() > end) throw new Error(`the bundle did not arrive within ${ARRIVES_MS / 1000} s`)
        busy.push(p99Us)
      }
      await injected
      ratios.push(median(busy) / quiet.p99Us)
    }
    await side.end()
    const what = `p99 of calls while ${BUNDLE_BYTES / KIB / KIB} MiB arrive`
    return { rows: [{ what, baseline: 'in quiet', ...atMost(2, spreadOf(ratios)) }], figures: [] }
  } finally {
    await fleet.close()
  }
}

export const TOPICS: Record<string, Topic> = {
  echo,
  service,
  simulation,
  forms,
  chain,
  placement,
  upgrade,
  arriving,
  overload
}
