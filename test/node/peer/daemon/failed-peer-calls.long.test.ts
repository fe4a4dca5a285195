/** The versions are packed and injected without `upstart check` or a rehearsal, so only the guards of the peers can find their faults. */
import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { packWithRollback } from '../../../../node/authoring/pack/rollback/pack-rollback.ts'
import type { Client, RunningPeer } from '../../../../node/index.ts'
import { allAt, LiveFleet, untilLasting } from '../../../harness/fleet.ts'
import { inProcess } from '../../cli/in-process.ts'

const SOURCES = join(import.meta.dirname, '../../../..')
const API = `'${SOURCES}/src/index.ts'`
const FORMS = `'${SOURCES}/node/library/forms/index.ts'`
const SCHEDULE = `{ when: u.canary({ where: { host: 'a' }, soak: '25s' }), constraints: [u.guard({ worseThanBaseline: true })] }`

/** A timer calls the other peer. Two of three visitors are turned away with an error, and all other errors are logged. */
const zone = (version: number, { calls = version, more = '', call = '' } = {}): string => `
${version === 1 ? '' : `import { nextForm } from ${FORMS}; import Former from '../v1/zone.ts'`}
export default class Zone {
  static methods = { ${version === 1 ? 'arrive' : 'admit'}: 'mutator', count: 'observer' } as const
  static calls = { Zone: ${calls} }
  ${more}
  context: any; timer: any; sent = 0
  constructor(context: any) { this.context = context }
  start() { this.timer = setInterval(() => this.send().catch((error) => this.report(String(error))), 50) }
  report(error: string) { if (!error.includes('the zone is full')) this.context.log(error) }
  stop() { clearInterval(this.timer) }
  async send() {
    for (const { peer, self } of this.context.members()) {
      if (self) continue
      const other = this.context.object('Zone', { to: { peer }, timeoutMs: 1000 })
      ${call}
      await other.${version === 1 ? 'arrive' : 'admit'}(this.sent++)
    }
  }
  ${version === 1 ? 'arrive' : 'admit'}(visitor: number) {
    if (visitor % 3 > 0) throw new Error('the zone is full')
    this.context.state.put('count', this.count() + 1)
  }
  count() { return this.context.state.get('count') ?? 0 }
}`
const DERIVED = 'static form = nextForm(Former, {})'
const adapter = (of: string, body: string, options = ''): string => `
import { adapterOf, CallError } from ${API}; import Zone from '${of}'
export default class extends adapterOf(Zone, { forwards: ['count'], ${options} }) { ${body} }`
const PAST = adapter('../v1/zone.ts', 'arrive(visitor: number) { return this.context.delegate.admit(visitor) }')
const PASSES = 'admit(visitor: number) { return this.context.delegate.arrive(visitor) }'
const FAILS = 'admit(visitor: any) { return this.context.delegate.arrive(visitor.bag.sort()) }'

describe('S68: failed calls between real peers', function () {
  this.timeout(400_000)
  const fleet = LiveFleet.ofEachTest()
  let client: Client
  let a: RunningPeer
  let b: RunningPeer

  async function deploy(version: number, files: Record<string, string>): Promise<void> {
    const directory = join(fleet.directory, `v${version}`)
    const adapters = 'future' in files ? "past: './past.ts', future: './future.ts'," : ''
    const schedule = version === 1 ? '{ when: u.immediately(), constraints: [] }' : SCHEDULE
    const rehearsal = version === 1 ? '' : "rehearse: 'none',"
    const upgrade = `import * as u from ${API}; export default u.defineUpgrade({ version: ${version}, description: 'zones',
      classes: { Zone: { object: './zone.ts', ${adapters} ${rehearsal} schedule: ${schedule} } } })`
    mkdirSync(directory)
    for (const [name, text] of Object.entries({ ...files, upgrade })) writeFileSync(join(directory, `${name}.ts`), text)
    await client.injectUpgrade(await fleet.pack('', directory, packWithRollback))
  }

  const callAt = ({ id }: RunningPeer, version: number, method: string) =>
    client.call({ class: 'Zone', version, method, args: [], to: { peer: id } })
  const allRun = (version: number) =>
    untilLasting(`all run version ${version}`, () => allAt(b.status(), 'Zone', version, 2))

  async function begin(first = zone(1)): Promise<void> {
    a = await fleet.embed('a', 'g0', { hosted: 'in processes', labels: { host: 'a' } })
    b = await fleet.embed('b', 'g0', { hosted: 'in processes', labels: { host: 'b' } })
    client = await fleet.client()
    await fleet.rosters(client, 2)
    await deploy(1, { zone: first })
    await allRun(1)
    await untilLasting('there is a baseline', () => (b.status().traffic?.[0]?.recent.calls ?? 0) > 100)
  }

  const deployAdapter = (future: string) => deploy(2, { zone: zone(2), past: PAST, future })

  /** Both peers must blame version 2 alone, and offer its rollback. */
  async function expectHalt(reporter: RunningPeer): Promise<void> {
    const isHalted = (peer: RunningPeer): boolean => peer.status().halts?.[0]?.cause === 'code'
    await untilLasting('version 2 is halted', () => isHalted(a) && isHalted(b))
    await untilLasting('the old peer obeys', () => b.status().objects['Zone']!.why?.kind === 'guard')
    for (const { halts, log, fleetProblems = [] } of [a.status(), b.status()]) {
      assert.deepEqual([halts![0]!.version, halts![0]!.peers, halts![0]!.blamesVersion], [2, [reporter.id], true])
      assert.equal(log[1]!.standing, 'faulty')
      const halt = fleetProblems.find(({ kind }) => kind === 'halted')!
      const commands = halt.remedy!.flatMap(({ steps }) => steps.map(({ command }) => command?.argv[1]))
      assert.deepEqual([commands[0], commands.at(-1), commands.includes('restart')], ['undo', 'retry', false])
    }
    assert.equal(b.status().objects['Zone']!.version, 1)
  }

  async function readLog(name: string): Promise<string[]> {
    const args = ['logs', 'Zone', '--data', name, '--no-follow', '--last', '5000']
    return (await inProcess(fleet.directory, args, 'upstart')).out.split('\n')
  }

  it('a canary that names a missing method is halted, although it catches the error, until a retry', async () => {
    await begin()
    await deploy(2, { zone: zone(2, { calls: 1, more: DERIVED }) })
    await expectHalt(a)
    await client.injectStatement(fleet.statement({ what: 'retry', target: fleet.entries[1]!.hash, peer: null }))
    await allRun(2)
  })

  it('a failing future adapter halts its version, and errors and logs name the adapter and both peers', async () => {
    await begin()
    await deployAdapter(adapter('./zone.ts', FAILS))
    await expectHalt(b)
    const { recent } = b.status().traffic!.find(({ version }) => version === 1)!
    assert.ok(recent.failed < 0.75 * recent.calls, 'version 1 is charged only with its own errors')
    const nameOf = ({ id }: RunningPeer): string => `(\\w+|…${id.slice(-8)})`
    const thrown = (await readLog('b')).find((line) => line.includes('admit@2 threw'))
    assert.match(thrown!, new RegExp(` Zone@2 .* caller=Zone on ${nameOf(a)} `))
    const received = (await readLog('a')).find((line) => line.includes('TypeError'))
    assert.match(received!, new RegExp(`future adapter of version 2.* on ${nameOf(b)}`))
  })

  it('a derived future adapter counts as the new version', async () => {
    await begin()
    const code = zone(2, { more: DERIVED }).replace('visitor % 3 > 0', 'visitor >= 0')
    await deploy(2, { zone: code })
    await expectHalt(b)
  })

  it('a future adapter whose interceptor has failed halts its version', async () => {
    await begin()
    const body = `static intercepts = ['arrive']; intercept() { throw new Error('a bug') } ${PASSES}`
    await deployAdapter(adapter('./zone.ts', body))
    const arrive = () => client.call({ class: 'Zone', version: 1, method: 'arrive', args: [0], to: { peer: b.id } })
    await untilLasting('the adapter runs', () => b.status().objects['Zone']!.highest === 2)
    await arrive()
    await untilLasting('version 2 is halted', () => a.status().halts?.[0]?.cause === 'code')
  })

  it("a correct version passes, despite its usual errors, an old mistake, and clients' wrong names", async () => {
    const call = 'await other.audit().catch(() => undefined)'
    await begin(zone(1, { call }))
    await deploy(2, { zone: zone(2, { more: DERIVED, call }) })
    await untilLasting('the adapter runs', () => b.status().objects['Zone']!.highest === 2)
    for (let count = 0; count < 30; count++)
      for (const peer of [a, b]) await assert.rejects(callAt(peer, 2, 'admitt'), { name: 'NoSuchMethod' })
    await allRun(2)
  })

  it('an adapter that refuses calls, or passes on the errors of the object, does not halt its version', async () => {
    await begin()
    const refuses = "if (visitor % 3 === 0) throw new CallError('Disallowed', 'not yet'); return"
    await deployAdapter(adapter('./zone.ts', PASSES.replace('return', refuses)))
    await allRun(2)
  })
})
