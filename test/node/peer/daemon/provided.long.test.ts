import assert from 'node:assert/strict'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { unpackUpgrade } from '../../../../node/authoring/pack/parent-files.ts'
import { mutator, observer, type RunningPeer } from '../../../../node/index.ts'
import { readRollback } from '../../../../node/peer/bundles/rollback-code.ts'
import type { CallSource } from '../../../../src/index.ts'
import { LiveFleet, until } from '../../../harness/fleet.ts'
import { freePort } from '../../../harness/free-port.ts'
import { unpackPrevious } from '../../../harness/frozen-release.ts'
import { callProbe, injectInto, packProbe, probeOn, serves, startProgram } from './probe-service.ts'

const nameOfFailure = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => 'ok',
    (error: Error) => error.name
  )

describe('provided functions and the caller (real processes)', function () {
  this.timeout(400_000)
  const fleet = LiveFleet.ofEachTest()

  it('V22 a version waits for its functions, and only its own code calls them', async () => {
    const posts: unknown[] = []
    const add = mutator((post: unknown) => posts.push(post))
    let peer: RunningPeer = await startProgram(fleet, 'a', { provide: { secret: observer(() => assert.fail()) } })
    const members = `async start() { this.context.state.put('early', await this.context.provided.add('early').catch((error) => error.name)) }`
    await injectInto(peer, await packProbe(fleet, { provided: ['add', 'back', 'hang', 'wrong'], members }))
    await until('it waits', () => /needs the functions add, back/.test(probeOn(peer)?.reason ?? ''))
    assert.deepEqual([probeOn(peer)!.version, probeOn(peer)!.why?.kind], [0, 'provision'])

    assert.throws(() => peer.provide({ add: (() => 1) as any }), { name: 'Usage', message: /observer\(…\) or mutator/ })
    let later: Promise<string> | undefined
    const back = mutator((method: string) => {
      later = delay(100).then(() => nameOfFailure(callProbe(peer, 1, 'locked', ['add', 'later'])))
      return nameOfFailure(callProbe(peer, 1, method, ['add', method]))
    })
    const others = { back, hang: observer(() => new Promise(() => undefined)), wrong: observer(() => peer) }
    peer.provide({ add, ...others })
    await until('it is installed', () => serves(peer, 1), 120_000)
    assert.equal(await callProbe(peer, 1, 'locked', ['add', { bytes: Buffer.of(7) }]), 1)
    assert.deepEqual(posts.splice(0), [{ bytes: Buffer.of(7) }])

    await assert.rejects(callProbe(peer, 1, 'locked', ['secret']), { message: /does not declare that it needs secret/ })
    await assert.rejects(callProbe(peer, 1, 'locked', ['wrong']), {
      message: /result of context.provided.wrong: not a plain/
    })
    await assert.rejects(peer.call({ class: 'context.provided', version: 1, method: 'add', args: [] }), {
      message: /not a valid name/
    })
    await assert.rejects(callProbe(peer, 1, 'locked', ['hang'], { timeoutMs: 500 }))

    for (const [outer, inner, outcome] of [
      ['locked', 'locked', 'WouldBlock'],
      ['locked', 'free', 'ok'],
      ['free', 'locked', 'ok']
    ] as const)
      assert.equal(await callProbe(peer, 1, outer, ['back', inner]), outcome, `${outer} and then ${inner}`)
    await later
    await callProbe(peer, 1, 'locked', ['back', 'who'])
    await until('a call after the function has returned has no mark', async () => (await later) === 'ok')

    await peer.close()
    peer = await startProgram(fleet, 'a', { provide: { add } })
    await until('it starts without its functions', () => serves(peer, 1), 120_000)
    const waiting = callProbe(peer, 1, 'free', ['wrong'])
    await assert.rejects(callProbe(peer, 1, 'free', ['hang'], { timeoutMs: 1000 }))
    peer.provide({ wrong: observer(() => 'provided') })
    assert.equal(await waiting, 'provided')
    assert.ok(!posts.includes('early'))
  })

  it('V22 V23 a rehearsal calls only observers, with the sampled caller, and the rollback needs only the old functions', async () => {
    const port = await freePort()
    const reads: CallSource[] = []
    let writes = 0
    const read = observer((caller: CallSource) => void reads.push(caller))
    const provide = { read, write: mutator(() => ++writes) }
    const peer = await startProgram(fleet, 'a', { provide, sandbox: 'auto', gateway: [`Probe@1=127.0.0.1:${port}`] })
    await injectInto(peer, await packProbe(fleet, { provided: ['read', 'write'] }))
    await until('it is installed', () => serves(peer, 1), 120_000)
    const headers = { 'content-type': 'application/json' }
    const response = await fetch(`http://127.0.0.1:${port}/call/Probe/look`, {
      method: 'POST',
      headers,
      body: '["read"]'
    })
    assert.equal(response.status, 200, await response.text())
    assert.deepEqual(reads.splice(0), [{ peer: peer.id, via: 'gateway' }])
    await callProbe(peer, 1, 'repeat', [1, 'write'])
    await callProbe(peer, 1, 'locked', ['write'])

    const second = await packProbe(fleet, { provided: ['read', 'next'], fields: "rehearse: 'all'" })
    await injectInto(peer, second)
    await until('it waits', () => /needs the function next/.test(probeOn(peer)?.reason ?? ''))
    // Its adapter would attract callers that it cannot serve.
    await assert.rejects(callProbe(peer, 2, 'who', [], { timeoutMs: 1000 }), { name: 'Unavailable' })
    peer.provide({ next: observer(() => 'next') })
    await until('it is upgraded', () => serves(peer, 2), 300_000)
    assert.ok(reads.length >= 2, 'both versions have replayed the read')
    for (const caller of reads) assert.deepEqual(caller, { peer: peer.id, via: 'gateway' })
    assert.equal(writes, 2)

    assert.equal(await callProbe(peer, 1, 'locked', ['write']), 3)
    await assert.rejects(callProbe(peer, 2, 'locked', ['write']), { message: /version 2 does not declare/ })

    const code = join(fleet.directory, 'unpacked')
    await unpackUpgrade(second.path, code)
    const rollback = await readRollback(code, second.envelope)
    assert.deepEqual(rollback?.manifest.classes[0]?.needs, { provided: ['read', 'write'] })
  })

  it('V22 V23 a daemon of the previous release names its caller, and learns of a version that needs provided functions', async () => {
    await unpackPrevious(fleet.directory)
    const peer = await startProgram(fleet, 'new', { provide: { read: observer(() => 1) } })
    const old = await fleet.spawn('old', 'old', peer.addresses(), {
      program: join(fleet.directory, 'package/node/bin/upstart-peer.js'),
      environment: { NODE_OPTIONS: '' }
    })
    await injectInto(peer, await packProbe(fleet, { provided: [] }))
    const isKnown = () =>
      peer.status().peers.some((one) => one.peer === old.peer && one.release !== null && one.objects['Probe']?.serving)
    await until('both serve', () => serves(peer, 1) && isKnown(), 180_000)
    assert.deepEqual(await callProbe(peer, 1, 'relay', [peer.id], { to: { peer: old.peer } }), {
      peer: old.peer,
      via: 'class'
    })
    await injectInto(peer, await packProbe(fleet, { provided: ['read'] }))
    const client = await fleet.client(old.addresses)
    const isWaiting = async () => (await client.status()).objects['Probe']?.why?.kind === 'provision'
    await until('the daemon waits for the function', isWaiting, 180_000)
  })
})
