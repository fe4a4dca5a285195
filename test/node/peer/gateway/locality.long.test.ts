/** SPEC N29: which peer serves a call without a target in each kind of outage, and which calls are refused. */

import assert from 'node:assert/strict'
import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { packWithRollback } from '../../../../node/authoring/pack/rollback/pack-rollback.ts'
import { writeRollback } from '../../../../node/authoring/pack/rollback/rollback-file.ts'
import { type Client, createClient, type RunningPeer } from '../../../../node/index.ts'
import { openUpgradeFile } from '../../../../node/peer/bundles/upgrade-file.ts'
import { pauseObjects } from '../../../../node/platform/backups/paused-objects.ts'
import { privateKeyFromSeed } from '../../../../src/trust/keys.ts'
import { allAt, type Daemon, frozenKeys, LiveFleet, until } from '../../../harness/fleet.ts'
import { freePort } from '../../../harness/free-port.ts'
import { packedBy } from '../../../harness/frozen-release.ts'
import { FAR } from '../../../src/upgrade/fleet.ts'
import { writeSources } from '../../authoring/pack/sets.ts'
import { planOf, runPython, writeClients } from '../../authoring/types/generated-clients.ts'
import { type Ended, runUpstart } from '../../cli/run-upstart.ts'
import { envelopeOf } from '../../library/forms/packed-versions.ts'

const BOUND_MS = 120_000
/** The seed of the operator's key in every test fleet. */
const OPERATOR_SEED = new Uint8Array(32).fill(5)

type Kind = 'separate' | 'interchangeable' | 'replicated'

/** A class whose writes return the peer that took them. It does not finish starting while the test holds it with a file. */
function classSource(name: string, kind: Kind): string {
  const replicated = (text: string): string => (kind === 'replicated' ? text : '')
  return `import { existsSync, writeFileSync } from 'node:fs'
${replicated("import { Replicated } from 'upstart-peer/replicated'")}
export default class ${name} ${replicated('extends Replicated')} {
  static methods = { ${replicated('...Replicated.methods,')}
    put: 'mutator', get: 'observer', pid: 'observer', relay: { kind: 'mutator', concurrent: true } }
  static calls = { ${name}: 1 }
  ${kind === 'interchangeable' ? 'static interchangeable = true' : ''}
  constructor(context) { ${replicated('super(context);')} this.context = context }
  async start() {
    const hold = this.context.directory.split('/objects/')[0] + '-${name}'
    if (existsSync(hold)) writeFileSync(hold + '.reached', '')
    while (existsSync(hold)) await new Promise((resolve) => setTimeout(resolve, 20))
    ${replicated('await super.start()')}
  }
  put(key) { this.context.state.put(key, true); return this.context.peer }
  get(key) { return this.context.state.get(key) === true }
  pid() { return process.pid }
  relay(method, target) { return this.context.object('${name}', target)[method]('relayed') }
}`
}

interface Reply {
  status: number
  body: any
}

/** `home` has the gateways, `member` is in its group, `stranger` is in another group, and `edge` runs no class. */
class Shop {
  readonly fleet: LiveFleet
  home!: Daemon
  member!: RunningPeer
  stranger!: RunningPeer
  client!: Client
  readonly #ports = new Map<string, number>()
  readonly #files: string[] = []
  readonly #acknowledged: string[] = []

  constructor(fleet = LiveFleet.ofSuite()) {
    this.fleet = fleet
  }

  async open(): Promise<void> {
    const { fleet } = this
    const listen = async (name: string, pinned = name): Promise<string> => {
      this.#ports.set(name, await freePort())
      return `${pinned}=127.0.0.1:${this.#ports.get(name)}`
    }
    this.member = await fleet.embed('member', 'g0', { labels: { early: 'yes' } })
    this.stranger = await fleet.embed('stranger', 'g1', { labels: { early: 'yes' } })
    await fleet.embed('edge', 'g2', {
      classes: ['Other'],
      gateway: [await listen('edge', 'Cart@1'), await listen('edge-pool', 'Pool@1')]
    })
    const flags = ['--listen', `/ip4/127.0.0.1/tcp/${await freePort()}`]
    for (const name of ['Cart@1', 'Cart@2', 'Pool@1']) flags.push('--gateway', await listen(name))
    this.home = await fleet.spawn('home', 'g0', fleet.bootstrap, { flags })
    this.client = await fleet.client(this.home.addresses)
    await fleet.rosters(this.client, 4)
  }

  urlOf = (gateway: string): string => `http://127.0.0.1:${this.#ports.get(gateway)}`

  async call(gateway: string, method: string, args: unknown[] = [], more: Record<string, string> = {}): Promise<Reply> {
    const url = `${this.urlOf(gateway)}/call/${/pool/i.test(gateway) ? 'Pool' : 'Cart'}/${method}`
    const headers = { 'upstart-deadline': String(BOUND_MS), connection: 'close', ...more }
    const response = await fetch(url, { method: 'POST', headers, body: JSON.stringify(args) })
    return { status: response.status, body: await response.json() }
  }

  upstart(...words: string[]): Promise<Ended> {
    const fleet = ['--root', join(this.fleet.directory, 'root.json'), '--peer', this.member.addresses()[0]!]
    return runUpstart([...words, ...fleet], (root, peers) => createClient({ root, peers }))
  }

  async order(...words: string[]): Promise<void> {
    const key = join(this.fleet.directory, 'operator.key')
    writeFileSync(key, privateKeyFromSeed(OPERATOR_SEED).export({ format: 'pem', type: 'pkcs8' }), { mode: 0o600 })
    const { code, out, error } = await this.upstart(...words, '--sign', key)
    assert.equal(code, 0, out + error)
  }

  /** Ships the next version. `home` installs an upgrade only after an approval. */
  async ship(classes: Record<string, Kind>, { more = '' } = {}): Promise<void> {
    const { directory, keys } = this.fleet
    const version = this.#files.length + 1
    const schedule = "{ when: any(where({ early: 'yes' }), manual()), constraints: [] }"
    const fields = version === 1 ? '' : `past: 'subtype', schedule: ${schedule}, ${more}`
    const listed = Object.keys(classes).map((name) => `${name}: { object: './${name}.js', ${fields} }`)
    const source = await writeSources(join(directory, `v${version}`), {
      ...Object.fromEntries(Object.entries(classes).map(([name, kind]) => [`${name}.js`, classSource(name, kind)])),
      'future.js': `import { adapterOf } from 'upstart-peer'
import Cart from './Cart.js'
export default class Future extends adapterOf(Cart, { forwards: Object.keys(Cart.methods) }) {}`,
      'upgrade.ts': `import { any, defineUpgrade, manual, where } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, description: 'shop', classes: { ${listed.join()} } })`
    })
    const files = [...this.#files]
    const out = `${source}.upgrade`
    const parents = await Promise.all(files.map(envelopeOf))
    await packWithRollback({
      source,
      fleet: keys.trust.fleet,
      parents,
      files,
      expiresMs: FAR,
      out,
      signers: keys.release
    })
    await this.inject(out)
  }

  async inject(file: string): Promise<void> {
    this.#files.push(file)
    await this.client.injectUpgrade(file)
  }

  async undo(): Promise<void> {
    await using file = await openUpgradeFile(this.#files.at(-1)!)
    const out = `${file.path}.undo`
    const signers = async () => this.fleet.keys.release
    assert.ok(await writeRollback({ upgrade: file.envelope, bundle: file.bundle(), out, expiresMs: FAR, signers }))
    await this.inject(out)
  }

  runs(name: string, version: number, count = 3): Promise<void> {
    const explain = async () => (await this.client.status()).peers.map(({ objects }) => objects[name])
    const isReached = async () => allAt(await this.client.status(), name, version, count)
    return until(`${count} peers run ${name} ${version}`, isReached, BOUND_MS, explain)
  }

  async crash(name: string): Promise<void> {
    const { body } = await this.call(`${name}@1`, 'pid', [], { 'upstart-peer': this.home.peer })
    process.kill(body, 'SIGKILL')
  }

  /** Keeps the next start of an object from finishing. Returns a function that ends the outage. */
  async hold(name: string, cause: () => Promise<unknown>): Promise<() => void> {
    const file = join(this.fleet.directory, `${this.home.name}-${name}`)
    rmSync(`${file}.reached`, { force: true })
    writeFileSync(file, '')
    await cause()
    await until(`${name} is starting`, () => existsSync(`${file}.reached`), BOUND_MS)
    return () => rmSync(file)
  }

  /** Asserts that no peer takes a write during the outage, and that `home` takes the waiting writes afterwards. */
  async assertWaits(end: () => unknown, gateways = ['Cart@1']): Promise<void> {
    const key = `key${this.#acknowledged.length}`
    const waiting = gateways.map((gateway) => this.call(gateway, 'put', [key]))
    const hurried = await Promise.all(
      gateways.map((one) => this.call(one, 'put', ['late'], { 'upstart-deadline': '700' }))
    )
    await end()
    for (const { body } of hurried) assert.match(body.title ?? 'acknowledged', /^(Unavailable|DeadlineExceeded)$/)
    for (const reply of await Promise.all(waiting)) assert.deepEqual(reply, { status: 200, body: this.home.peer })
    if (!gateways.includes('Pool@1')) this.#acknowledged.push(key)
    for (const one of this.#acknowledged) assert.equal((await this.call('Cart@1', 'get', [one])).body, true, one)
  }

  async assertRestartWaits(): Promise<void> {
    let restarted: Promise<void> | undefined
    const end = await this.hold('Cart', async () => {
      restarted = this.order('restart', 'Cart')
    })
    await this.assertWaits(end)
    await restarted
  }

  async restartPeer(): Promise<void> {
    await this.fleet.processes.stop(this.home, 'SIGTERM')
    await this.fleet.processes.restart(this.home)
  }

  /** Makes several calls, because the router rotates among equal peers. */
  async assertMemberStandsIn(end: () => void): Promise<void> {
    for (let count = 0; count < 4; count++)
      assert.deepEqual(await this.call('Pool@1', 'put', ['key']), { status: 200, body: this.member.id })
    end()
  }
}

describe('the gateway of a peer that runs the class', function () {
  this.timeout(2 * BOUND_MS)
  const shop = new Shop()
  before(() => shop.open())

  it('N29: waits for the first installation', async () => {
    const end = await shop.hold('Cart', () => shop.ship({ Cart: 'separate', Pool: 'interchangeable' }))
    await shop.runs('Cart', 1, 2)
    await shop.assertWaits(end)
    await Promise.all([shop.runs('Cart', 1), shop.runs('Pool', 1)])
  })

  it('N29: waits after a crash, but still serves calls with a target and its description', async () => {
    const end = await shop.hold('Cart', () => shop.crash('Cart'))
    for (const [target, { id }] of [
      [{ 'upstart-peer': shop.member.id }, shop.member],
      [{ 'upstart-group': 'g0' }, shop.member],
      [{ 'upstart-group': 'g0', 'upstart-key': 'key' }, shop.member],
      [{ 'upstart-group': 'g1', 'upstart-key': 'key', 'upstart-roster': '1' }, shop.stranger]
    ] as const)
      assert.deepEqual(await shop.call('Cart@1', 'put', ['aimed'], target), { status: 200, body: id })
    assert.equal((await fetch(`${shop.urlOf('Cart@1')}/openapi.json`)).status, 200)
    const read = shop.call('Cart@1', 'get', ['aimed'], { 'upstart-call-id': 'retryable' })
    await shop.assertWaits(end)
    assert.equal((await read).body, false)
  })

  it('N29: fails over within the group if the class is interchangeable', async () => {
    await shop.assertMemberStandsIn(await shop.hold('Pool', () => shop.crash('Pool')))
    await shop.runs('Pool', 1)
  })

  it('N29: waits while the peer starts', async () => {
    const end = await shop.hold('Cart', () => shop.restartPeer())
    await shop.runs('Cart', 1, 2)
    await shop.assertWaits(end)
    await shop.runs('Pool', 1)
  })

  it('N29: waits during a restart', () => shop.assertRestartWaits())

  it('N29: waits during the pause of a backup', async () => {
    const pause = await pauseObjects(join(shop.fleet.directory, 'home'))
    await shop.assertWaits(() => pause.end())
  })

  it('N29: a gateway without the class refuses a call without a target, and names the hosts', async () => {
    for (const method of ['put', 'get']) {
      const { status, body } = await shop.call('edge', method, ['refused'])
      assert.deepEqual([status, body.title, body.executed], [400, 'TargetRequired', 'no'])
      assert.match(body.detail, /separate data: \S+, \S+, \S+;/)
    }
    for (const { id } of [shop.member, shop.stranger, { id: shop.home.peer }])
      assert.equal((await shop.call('edge', 'get', ['refused'], { 'upstart-peer': id })).body, false)
    // The members of each group are interchangeable, but there are two groups.
    assert.equal((await shop.call('edge-pool', 'put', ['refused'])).body.title, 'TargetRequired')
    for (const target of [{ 'upstart-group': 'g1' }, { 'upstart-peer': 'any' }] as Record<string, string>[])
      assert.equal((await shop.call('edge', 'put', ['aimed'], target)).status, 200)
  })

  it('N29: generated clients get the refusal, and can say "any"', async () => {
    const { directory } = shop.fleet
    const url = shop.urlOf('edge')
    const { connectCart } = await writeClients(directory, planOf('Cart', ['put(key: string): string']))
    await assert.rejects(connectCart(url).put('one'), { name: 'TargetRequired', executed: 'no' })
    assert.match(await connectCart(url, { to: 'any' }).put('one'), /^12D3/)
    const program = `from cart import CallError, Cart
try: Cart('${url}').put('two')
except CallError as error: print(error.name, error.executed)
print(Cart('${url}', to='any').put('two')[:4])`
    assert.deepEqual(await runPython(directory, program), ['TargetRequired no', '12D3'])
  })

  it('N29: `upstart call` stays with the contacted peer, but not with a fallback', async () => {
    const words = ['call', 'Cart', 'put', 'typed', '--at', '1']
    for (let count = 0; count < 4; count++) assert.equal((await shop.upstart(...words)).out.trim(), shop.member.id)
    const down = ['--peer', `/ip4/127.0.0.1/tcp/${await freePort()}/p2p/${shop.stranger.id}`]
    assert.match((await shop.upstart(...words, ...down)).error, /has no target/)
    assert.equal((await shop.upstart(...words, ...down, '--host', 'any')).code, 0)
  })

  it('N29: a client is refused, whereas an embedded peer and an object stay on their own peer', async () => {
    await assert.rejects(shop.client.object('Cart', 1).put('unaimed'), { name: 'TargetRequired', executed: 'no' })
    await shop.client.object('Cart', 1, { to: 'any' }).put('unaimed')
    const request = { class: 'Cart', version: 1, method: 'put', args: ['own'] }
    assert.equal(await shop.stranger.call(request), shop.stranger.id)
    assert.equal((await shop.call('Cart@1', 'relay', ['put'])).body, shop.home.peer)
  })

  it('N29: waits during an upgrade, and for a version that only other peers serve', async () => {
    await shop.ship({ Cart: 'separate', Pool: 'interchangeable' })
    await Promise.all([shop.runs('Cart', 2, 2), shop.runs('Pool', 2, 2)])
    // A peer upgrades one object at a time, in no fixed order. If Pool went first and were held, Cart would never start.
    await shop.order('pause', '2', '--service', 'Pool')
    await shop.assertWaits(async () => {
      await shop.assertWaits(await shop.hold('Cart', () => shop.order('approve', '2')), ['Cart@1', 'Cart@2'])
    }, ['Cart@2'])
    await shop.assertMemberStandsIn(await shop.hold('Pool', () => shop.order('resume', '2')))
    await Promise.all([shop.runs('Cart', 2), shop.runs('Pool', 2)])
  })

  it('N29: waits during a rollback, which keeps the declarations', async () => {
    await shop.assertWaits(await shop.hold('Cart', () => shop.undo()), ['Cart@1', 'Cart@2'])
    await Promise.all([shop.runs('Cart', 3), shop.runs('Pool', 3)])
    await shop.assertWaits(await shop.hold('Cart', () => shop.crash('Cart')))
    await shop.assertMemberStandsIn(await shop.hold('Pool', () => shop.crash('Pool')))
  })

  it('N29: does not fail over between versions of which only one is interchangeable', async () => {
    await shop.ship({ Cart: 'interchangeable', Pool: 'separate' })
    await Promise.all([shop.runs('Cart', 4, 2), shop.runs('Pool', 4, 2)])
    await shop.assertWaits(await shop.hold('Pool', () => shop.crash('Pool')), ['Pool@1'])
    await shop.assertWaits(await shop.hold('Cart', () => shop.order('approve', '4')))
    await shop.runs('Pool', 4)
  })

  it('N29: keeps its calls until the peer has left', async () => {
    const left = shop.order('leave', shop.home.peer)
    const takers = new Set<string>()
    const isClosed = async (): Promise<boolean> => {
      const reply = await shop.call('Pool@1', 'put', ['last']).catch((error: Error) => error)
      if (!(reply instanceof Error) && reply.status === 200) takers.add(reply.body)
      return shop.home.process.exitCode !== null
    }
    await Promise.all([left, until('the peer has exited', isClosed, BOUND_MS)])
    assert.deepEqual([...takers], [shop.home.peer])
  })
})

describe('calls without a target, from peers that do not run the class', function () {
  this.timeout(2 * BOUND_MS)
  const fleet = LiveFleet.ofEachTest()

  it('N29: reach the only host, or any member of an interchangeable group', async () => {
    const only = await fleet.embed('a')
    await fleet.embed('b', 'g0', { classes: ['Pool'] })
    const edge = await fleet.embed('edge', 'g1', { classes: ['Other'] })
    const source = await writeSources(join(fleet.directory, 'v1'), {
      'Cart.js': classSource('Cart', 'separate'),
      'Pool.js': classSource('Pool', 'interchangeable'),
      'upgrade.ts': `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: 1, description: 'shop', classes: { Cart: { object: './Cart.js' }, Pool: { object: './Pool.js' } } })`
    })
    await (await fleet.client()).injectUpgrade(await fleet.pack('shop', source))
    await until('all serve', () => allAt(edge.status(), 'Cart', 1, 1) && allAt(edge.status(), 'Pool', 1, 2), BOUND_MS)
    for (const caller of [edge, await fleet.client(edge.addresses())]) {
      const put = (name: string) => caller.call({ class: name, version: 1, method: 'put', args: ['key'] })
      assert.equal(await put('Cart'), only.id)
      const takers = new Set<unknown>()
      for (let count = 0; count < 4; count++) takers.add(await put('Pool'))
      assert.ok(takers.size > 0 && !takers.has(edge.id))
    }
  })
})

describe('a gateway, with versions that release 0.3.0 packed', function () {
  this.timeout(2 * BOUND_MS)
  const shop = new Shop(LiveFleet.ofSuite(frozenKeys()))
  before(async () => {
    await shop.open()
    // That release has packed a separate Cart and a replicated Pool from `classSource`.
    await shop.inject(packedBy('0.3.0-300431a7', 'locality/v1.upgrade', shop.fleet.directory))
    await Promise.all([shop.runs('Cart', 1), shop.runs('Pool', 1)])
  })

  const assertCrashWaits = async (): Promise<void> =>
    shop.assertWaits(await shop.hold('Cart', () => shop.crash('Cart')))

  it('N29: waits after a crash', assertCrashWaits)

  it('N29: waits while the peer starts, unless the class is replicated', async () => {
    const endOfPool = await shop.hold('Pool', async () => {
      const end = await shop.hold('Cart', () => shop.restartPeer())
      await shop.runs('Cart', 1, 2)
      await shop.assertWaits(end)
    })
    await shop.assertMemberStandsIn(endOfPool)
    await shop.runs('Pool', 1)
  })

  it('N29: waits during a restart', () => shop.assertRestartWaits())

  it('N29: serves a future version with its own adapter, and waits during the upgrade', async () => {
    await shop.ship({ Cart: 'separate' }, { more: "future: './future.js'" })
    await shop.runs('Cart', 2, 2)
    assert.equal((await shop.call('Cart@2', 'put', ['early'])).body, shop.home.peer)
    await shop.assertWaits(await shop.hold('Cart', () => shop.order('approve', '2')), ['Cart@1', 'Cart@2'])
    await shop.runs('Cart', 2)
  })

  it('N29: waits after a crash once a rollback has restored such a version', async () => {
    await shop.undo()
    await shop.runs('Cart', 3)
    await assertCrashWaits()
  })
})
