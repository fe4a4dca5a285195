import assert from 'node:assert/strict'
import { generateKeyPairSync } from 'node:crypto'
import { existsSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'
import { openWires } from '../../../../node/client.ts'
import type { Client, Credentials, RunningPeer, Value } from '../../../../node/index.ts'
import { createCalls } from '../../../../node/peer/calls/connections.ts'
import { readSeed } from '../../../../node/peer/keys/operator-keys.ts'
import { createPeerKey, loadPeerKey } from '../../../../node/peer/keys/peer-key.ts'
import { encodeRestartOrder } from '../../../../src/statements/restart-order.ts'
import { positionAt } from '../../../../src/versions/call-order.ts'
import type { Leg } from '../../../fixtures/fleet/courier1/object.ts'
import { allAt, assertUnavailable, FIXTURES, LiveFleet, until } from '../../../harness/fleet.ts'
import { inProcess } from '../../cli/in-process.ts'

const PATIENCE_MS = 60_000
const FOLLOW = { class: 'Courier', version: 1, method: 'follow' }

describe('V19: nested calls during a drain (real peers)', function () {
  this.timeout(180_000)
  let fleet: LiveFleet
  let client: Client
  let a: RunningPeer
  let b: RunningPeer
  afterEach(() => fleet.close())

  const file = (name: string): string => join(fleet.directory, name)
  const gate = (name: string): Leg => ({ gate: file(name) })
  const open = (name: string): void => writeFileSync(file(name), '')
  const reached = (name: string) => until(`${name} is reached`, () => existsSync(file(`${name}.reached`)))
  const to = ({ id }: { id: string }, method = 'follow'): Leg => ({ peer: id, method })
  const object = (peer: RunningPeer) => peer.status().objects['Courier']!
  const allServe = (count: number) =>
    until('all serve', () => fleet.peers.every((one) => allAt(one.status(), 'Courier', 1, count)), PATIENCE_MS)
  const upgraded = (peer: RunningPeer) =>
    until('version 2 serves', () => object(peer).version === 2 && object(peer).serving, PATIENCE_MS)

  /** Returns the versions that the call has visited, or the name of its error. */
  const follow = ({ id }: { id: string }, route: Leg[], more = {}): Promise<Value> =>
    client
      .call({ ...FOLLOW, args: [route], to: { peer: id }, timeoutMs: PATIENCE_MS, ...more })
      .catch((error: Error) => error.name)
  const draining = (peer: RunningPeer) =>
    until('clients wait', async () => (await follow(peer, [], { timeoutMs: 400 })) === 'Unavailable', PATIENCE_MS)

  async function admitOperator(): Promise<Credentials> {
    const key = file('operator.key')
    const { privateKey } = generateKeyPairSync('ed25519')
    writeFileSync(key, privateKey.export({ type: 'pkcs8', format: 'pem' }), { mode: 0o600 })
    const { peer } = await createPeerKey(await readSeed(key))
    return { key, ticket: await fleet.admit('me', { as: 'operator', peer }) }
  }

  /** Returns a first version in which the courier may also call a second class. */
  async function addDepot(): Promise<string> {
    const depot = "classes: { Depot: { object: './depot.ts', schedule: { when: immediately(), constraints: [] } },"
    const source = await fleet.variant('depot', 'courier1', [['classes: {', depot]])
    const code = readFileSync(join(source, 'object.ts'), 'utf8')
    writeFileSync(join(source, 'depot.ts'), code.replace('{ Courier: 1 }', '{}'))
    writeFileSync(join(source, 'object.ts'), code.replace('{ Courier: 1 }', '{ Courier: 1, Depot: 1 }'))
    return source
  }

  async function begin({ drainMs = 2 * PATIENCE_MS, isPrivate = false, hasDepot = false } = {}): Promise<void> {
    fleet = await LiveFleet.create(0, isPrivate)
    const start = async (name: string) =>
      fleet.embed(name, null, {
        drainMs,
        hosted: 'in processes',
        ...(isPrivate && { ticket: await fleet.admit(name) })
      })
    a = await start('a')
    b = await start('b')
    client = await fleet.client(fleet.bootstrap, isPrivate ? await admitOperator() : undefined)
    await client.injectUpgrade(await fleet.pack('', hasDepot ? await addDepot() : join(FIXTURES, 'courier1')))
    await allServe(2)
  }

  async function upgrade(source = join(FIXTURES, 'courier2')): Promise<void> {
    await client.injectUpgrade(await fleet.pack('', source))
    await draining(a)
  }

  async function restart(): Promise<void> {
    const { incarnation } = a.status().peers.find(({ peer }) => peer === a.id)!
    const flags = { isReload: false, unlessLeader: false, onlyIfDown: false, isLast: true }
    const target = encodeRestartOrder('Courier', { run: Date.now(), incarnation: incarnation!, ...flags })
    await client.injectStatement(fleet.statement({ what: 'retry', target, peer: a.id }))
    await draining(a)
  }

  it('a method calls its own peer during an upgrade, and a new call waits for the new version', async () => {
    await begin()
    const admitted = follow(a, [gate('go'), to(a), to(a, 'followLocked')])
    await reached('go')
    await upgrade()
    const later = follow(a, [])
    open('go')
    assert.deepEqual(await Promise.all([admitted, later]), [[1, 1, 1], [2]])
    assert.equal(object(a).cutCalls, 0)
  })

  it("a call returns through a past adapter, and through an adapter on the caller's peer", async () => {
    await begin()
    const round = [to(b), to(a, 'followStateless')]
    const admitted = follow(a, [gate('go'), ...round, ...round])
    await reached('go')
    await upgrade()
    await upgraded(b)
    open('go')
    assert.deepEqual(await admitted, [1, 2, 1, 2, 1])
  })

  it('a call returns through the future adapter of the draining object', async () => {
    await begin()
    const admitted = follow(a, [gate('go'), to(b), to(a, 'followLocked')])
    await reached('go')
    symlinkSync(join(FIXTURES, 'courier1'), file('courier1'))
    await upgrade(await fleet.variant('early', 'courier2', [['schedule:', 'simulate: immediately(), schedule:']]))
    await upgraded(b)
    open('go')
    assert.deepEqual(await admitted, [1, 2, 1])
  })

  it('two peers that drain at once serve each other', async () => {
    await begin()
    const admitted = [follow(a, [gate('go-a'), to(b), gate('at-b')]), follow(b, [gate('go-b'), to(a), gate('at-a')])]
    await Promise.all(['go-a', 'go-b'].map(reached))
    await upgrade()
    await draining(b)
    for (const name of ['go-a', 'go-b']) open(name)
    await Promise.all(['at-a', 'at-b'].map(reached))
    for (const name of ['at-a', 'at-b']) open(name)
    for (const one of admitted) assert.deepEqual(await one, [1, 1])
    await Promise.all([a, b].map(upgraded))
  })

  it("a newer call is served if an admitted call waits for its caller's lock", async () => {
    await begin()
    const admitted = follow(a, [gate('go'), to(b, 'followLocked')])
    await reached('go')
    await restart()
    const holder = follow(b, [gate('locked'), to(a)], { method: 'followLocked' })
    await reached('locked')
    for (const name of ['go', 'locked']) open(name)
    for (const one of [admitted, holder]) assert.deepEqual(await one, [1, 1])
  })

  it('a stream of nested calls from another peer neither fails nor holds up a restart', async () => {
    await begin()
    const admitted = follow(a, [gate('go'), to(b), to(a)])
    await reached('go')
    const outcomes = new Set<string>()
    let isOver = false
    const streams = Array.from({ length: 8 }, async () => {
      while (!isOver) outcomes.add(String(await follow(b, [to(a), to(b), to(a, 'followLocked')])))
    })
    try {
      await restart()
      open('go')
      assert.deepEqual(await Promise.all([admitted, follow(a, [])]), [[1, 1, 1], [1]])
    } finally {
      isOver = true
    }
    await Promise.all(streams)
    assert.deepEqual([[...outcomes], object(a).cutCalls], [['1,1,1,1'], 0])
  })

  it('the drain keeps its time limit', async () => {
    await begin({ drainMs: 5_000 })
    const admitted = follow(a, [gate('go'), to(a), gate('never')], { method: 'followLocked' })
    await reached('go')
    await restart()
    open('go')
    await reached('never')
    assert.equal(await admitted, 'OutcomeUnknown')
    assert.deepEqual([await follow(a, []), object(a).cutCalls], [[1], 2])
  })

  it('a call returns while its peer shuts down, and reaches another object of that peer', async () => {
    await begin({ hasDepot: true })
    await until('the depot serves', () => allAt(a.status(), 'Depot', 1, 2), PATIENCE_MS)
    const admitted = follow(a, [to(b), to(a), gate('go'), to(b), to(a), { peer: a.id, class: 'Depot' }])
    await reached('go')
    const closed = a.close()
    await draining(a)
    open('go')
    assert.deepEqual(await admitted, [1, 1, 1, 1, 1, 1])
    await closed
  })

  it("a call returns through an adapter on the caller's peer while that peer shuts down", async () => {
    await begin()
    const admitted = follow(a, [gate('go'), to(b), gate('back'), to(a, 'followStateless')])
    await reached('go')
    await upgrade()
    await upgraded(b)
    open('go')
    await reached('back')
    const closed = b.close()
    await draining(b)
    open('back')
    assert.deepEqual(await admitted, [1, 2, 1])
    await closed
  })

  it('a shutdown does not cut a call for which an upgrade is already waiting', async () => {
    await begin()
    const admitted = follow(a, [gate('go')])
    await reached('go')
    await upgrade()
    const closed = a.close()
    await draining(a)
    open('go')
    assert.deepEqual(await admitted, [1])
    await closed
  })

  it('a backup does not wait for a call, and the call returns afterwards', async () => {
    await begin()
    const admitted = follow(a, [to(b), gate('go'), to(a)])
    await reached('go')
    const { code, error } = await inProcess(fleet.directory, ['backup', 'saved', '--data', 'a'], 'upstart')
    assert.equal(code, 0, error)
    open('go')
    assert.deepEqual([await admitted, object(a).cutCalls], [[1, 1, 1], 0])
  })

  for (const isPrivate of [false, true])
    it(`in ${isPrivate ? 'a private' : 'an open'} fleet, the position of a peer counts, and that of a client does not`, async () => {
      await begin({ isPrivate })
      const admitted = follow(a, [gate('go'), to(b), to(a)])
      await reached('go')
      await restart()
      const ticket = readFileSync(await fleet.admit('other', { as: 'operator' }), 'utf8')
      const key = await loadPeerKey(file('other/peer.key'))
      const { wires, close } = await openWires(fleet.keys.trust.fleet, key.seed)
      const calls = createCalls({ wires, head: () => undefined, ticket: () => ticket })
      const claim = { position: positionAt(0), by: 'Courier', held: true, observersOnly: false }
      const call = { ...FOLLOW, ...claim, args: Encoded.of([[]]), callId: 'claim', timeoutMs: 3_000 }
      try {
        await assertUnavailable(() => calls.call(a.id, a.addresses(), call), /being upgraded or restarted/)
      } finally {
        await calls.close()
        await close()
      }
      open('go')
      assert.deepEqual(await admitted, [1, 1, 1])
    })
})
