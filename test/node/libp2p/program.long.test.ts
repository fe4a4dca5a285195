import assert from 'node:assert/strict'
import { rename, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { TypedEventEmitter } from '@libp2p/interface'
import { VersionEvents } from '../../../node/libp2p/version-events.ts'
import type { LogLine, Status, UpstartEvents } from '../../../node/libp2p.ts'
import { STOP_MS } from '../../../node/peer/daemon/objects-and-calls.ts'
import { mutator } from '../../../src/index.ts'
import { FIXTURES, LiveFleet, until } from '../../harness/fleet.ts'
import { inProcess } from '../cli/in-process.ts'
import { callProbe, packProbe } from '../peer/daemon/probe-service.ts'
import { Nodes, record, type ServiceNode } from './nodes.ts'

const TALKER = `export default class {
  static methods = { say: 'observer', hang: 'observer' } as const
  hang(): Promise<void> { return new Promise(() => undefined) }
  say(text: string): void { console.log(text) }
}`

/** Returns the reasons of the halts that a node reports if each of these statuses has lasted until the next one. */
function listHalts(status: Status, afterSeconds: number[]): string[] {
  const target = new TypedEventEmitter<UpstartEvents>()
  const reasons: string[] = []
  target.addEventListener('version:halted', ({ detail }) => reasons.push(detail.reason))
  let at = ''
  const core = { log: { entries: () => [] }, objects: [], versionVector: {} }
  const events = new VersionEvents({ core, status: () => ({ ...status, at }) } as never, target)
  for (const seconds of afterSeconds) {
    at = new Date(Date.parse(status.at) + 1000 * seconds).toISOString()
    events.emitHalted()
  }
  return reasons
}

describe('what the program around the libp2p service sees (SPEC N40; real processes)', function () {
  this.timeout(120_000)
  afterEach(() => nodes.stop())
  const fleet = LiveFleet.ofEachTest()
  const nodes = new Nodes(fleet)
  const runs = (node: ServiceNode, version: number, on = node): boolean => {
    const own = node.services.upstart.versionVectors()[`${on.peerId}`]?.['IntSet']
    return own?.version === version && own.serving
  }

  it("onLog receives the lines of the start, the peer's warnings and the output of a class", async () => {
    const lines: LogLine[] = []
    const node = await nodes.start('a', { onLog: (line) => lines.push(line), allow: [join(fleet.directory, 'none')] })
    const source = await fleet.variant('talker', 'v1', [])
    await writeFile(join(source, 'object.ts'), TALKER)
    await node.services.upstart.inject((await fleet.pack('', source)).path)
    await node.services.upstart.object('IntSet', 1, { to: { peer: node.peerId }, timeoutMs: 60_000 }).say('hello')
    const find = (pattern: RegExp) => lines.find(({ message }) => pattern.test(message))
    await until('the output has arrived', () => find(/^hello$/) !== undefined)
    node.services.upstart.status()
    await until('the warning has arrived', () => find(/no such file/) !== undefined)
    assert.deepEqual(
      [find(/^peer started$/)?.level, find(/^hello$/)?.object, find(/no such file/)?.level],
      ['info', 'IntSet', 'warn']
    )
  })

  it('stopping the node ends every call that still waits, whatever it waits for', async () => {
    const a = await nodes.start('a', { drainMs: 0 })
    const b = await nodes.start('b', { bootstrap: a.getMultiaddrs(), drainMs: 0 })
    const c = await nodes.start('c', { bootstrap: a.getMultiaddrs() })
    const source = await fleet.variant('talker', 'v1', [])
    await writeFile(join(source, 'object.ts'), TALKER)
    await a.services.upstart.inject((await fleet.pack('', source)).path)
    const on = ({ peerId }: ServiceNode, version = 1) =>
      a.services.upstart.object('IntSet', version, { to: { peer: peerId }, timeoutMs: 3_600_000 })
    for (const node of [a, b, c]) await on(node).say('hello')
    await c.stop()
    const calls = [on(a).hang(), on(b).hang(), on(c).say(''), on(a, 2).say(''), on(b, 2).say('')]
    const ended = Promise.allSettled(calls)
    await on(b).say('the calls have been sent')
    await a.stop()
    const names = (await ended).map((one) => (one.status === 'rejected' ? one.reason.name : 'answered'))
    assert.deepEqual(names.slice(0, 3), ['OutcomeUnknown', 'OutcomeUnknown', 'Unavailable'])
    // The other peer may not have refused the call yet.
    for (const name of names.slice(3)) assert.match(name, /^(Unavailable|OutcomeUnknown)$/)
  })

  it('stopping the node gives a running call the drain time, and its provided function can still make calls', async () => {
    const begun = Promise.withResolvers<void>()
    const allowed = Promise.withResolvers<void>()
    const store = mutator(async () => {
      begun.resolve()
      await allowed.promise
      return await callProbe(a.services.upstart, 1, 'who', [], { to: { peer: `${a.peerId}` } })
    })
    const a: ServiceNode = await nodes.start('a', { provide: { store }, drainMs: 60_000 })
    await a.services.upstart.inject((await packProbe(fleet, { provided: ['store'] })).path)
    const call = callProbe(a.services.upstart, 1, 'locked', ['store'])
    await begun.promise
    const stopped = a.stop()
    // The call has to outlast the least time that a shutdown grants.
    await Promise.race([call, delay(2 * STOP_MS)])
    allowed.resolve()
    assert.deepEqual(await call, { peer: `${a.peerId}`, via: 'program' })
    await stopped
  })

  it('the program learns when a version is served, aborted and retired', async () => {
    const a = await nodes.start('a')
    const { upstart } = a.services
    const served = record(a, 'version:served')
    const untilServed = (...versions: number[]): Promise<void> =>
      until(`${versions} are reported`, () => isDeepStrictEqual(served.at(-1), { service: 'Probe', versions }), 60_000)
    for (const versions of [[1], [1, 2], [1, 2, 3]]) {
      await upstart.inject((await packProbe(fleet, { provided: [] })).path)
      await untilServed(...versions)
      await until('it is installed', () => upstart.status().objects['Probe']?.version === versions.at(-1), 60_000)
    }
    await upstart.inject(fleet.statement({ what: 'retire', target: fleet.entries[0]!.hash, callers: false }))
    await untilServed(2, 3)
    await upstart.inject(fleet.statement({ what: 'abort', target: fleet.entries[2]!.hash }))
    await untilServed(2)
    assert.equal(served.length, 5)
  })

  it('after its key is lost, a node gets its data back as the manual says', async () => {
    const run = async (line: string): Promise<void> => {
      const { code, error } = await inProcess(fleet.directory, line.split(' '), 'upstart')
      assert.equal(code, 0, error)
    }
    const setOn = (node: ServiceNode) => node.services.upstart.object('IntSet', 1, { timeoutMs: 60_000 })
    const { path } = await fleet.pack('', join(FIXTURES, 'v1'))
    const lost = await nodes.start('a')
    await lost.services.upstart.inject(path)
    await setOn(lost).insert(7)
    await lost.stop()
    await assert.rejects(nodes.start('a'), { fix: /Replace a lost key/ })

    await run('backup old --data a')
    await rename(join(fleet.directory, 'a'), join(fleet.directory, 'moved'))
    const node = await nodes.start('a')
    await node.services.upstart.inject(path)
    assert.equal(await setOn(node).contains(7), false)
    await node.stop()
    await run('restore old --data a --service IntSet --replace --other-peer')
    await node.start()
    assert.equal(await setOn(node).contains(7), true)
  })

  it('a restart installs nothing, an offline node halts nothing, and a pause is a halt once it has lasted', async () => {
    const a = await nodes.start('a')
    const b = await nodes.start('b', { bootstrap: a.getMultiaddrs() })
    const { upstart } = a.services
    const installed = record(b, 'version:installed')
    await upstart.inject((await fleet.pack('', join(FIXTURES, 'v1'))).path)
    await until('both run version 1', () => runs(a, 1) && runs(a, 1, b) && installed.length === 1, 60_000)
    await b.stop()
    await b.start()
    await until('it serves again', () => runs(b, 1), 60_000)
    const learned = record(b, 'version:new')

    await b.stop()
    const isBlocked = (version: number) => () => {
      const { forecast } = upstart.status()
      return forecast?.version === version && forecast.outcome === 'waits for you'
    }
    await until('the node is missed after the roll-out', isBlocked(1), 60_000)
    assert.deepEqual(listHalts(upstart.status(), [0, 3600]), [])
    await upstart.inject((await fleet.pack('', join(FIXTURES, 'trivial'))).path)
    await until('the node is missed during a roll-out', () => runs(a, 2) && isBlocked(2)(), 60_000)
    assert.deepEqual(listHalts(upstart.status(), [0, 3600]), [])

    await upstart.inject(fleet.statement({ what: 'pause', target: null }))
    await b.start()
    await until('the pause holds it', () => learned.length > 0 && /pause/.test(upstart.status().forecast!.text), 60_000)
    await until('nothing else goes on', isBlocked(2), 60_000)
    assert.deepEqual(listHalts(upstart.status(), [0, 1]), [])
    assert.match(listHalts(upstart.status(), [0, 3600, 7200]).join('\n'), /^[^\n]*pause[^\n]*$/)
    assert.equal(installed.length, 1)
  })
})
