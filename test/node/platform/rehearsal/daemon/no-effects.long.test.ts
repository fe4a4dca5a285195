/** A rehearsal of a service that has side effects, on a real peer. The mail server and the socket are mocks in this process. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync, globSync, mkdirSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import { trySandbox } from '../../../../../node/peer/processes/sandbox.ts'
import { hostedProcesses } from '../../../../harness/faults.ts'
import { until } from '../../../../harness/fleet.ts'
import { BOUND_MS, Site, Traffic } from './site.ts'

/** Each message names the process that sent it. `notify` returns the version and the outcomes, so the versions always differ. */
const shop = (version: number, port: number, shared: string): string => `
import { randomUUID } from 'node:crypto'
import { connect } from 'node:net'
const sender = randomUUID()
const send = (place) => new Promise((resolve) => {
  connect(place).on('error', ({ code }) => resolve(code)).on('close', () => resolve('sent')).resume().end(sender)
})
export default class Shop {
  static methods = { notify: 'observer', audit: { kind: 'observer', concurrent: true }, order: { kind: 'mutator', concurrent: true }, sender: 'observer' }
  static calls = { Audit: 1 }
  constructor(context) { this.context = context }
  sender() { return sender }
  async notify() {
    return ['v${version}', await send({ host: '127.0.0.1', port: ${port} }), await send({ path: '${shared}/queue.sock' })].join(' ')
  }
  audit() { return this.context.call('Audit', 'record', [sender]).then(() => 'sent', ({ name }) => name) }
  async order() { await this.notify(); await this.audit() }
}`

const AUDIT = `
export default class Audit {
  static methods = { record: { kind: 'mutator', concurrent: true }, senders: 'observer' }
  seen = new Set()
  record(sender) { this.seen.add(sender) }
  senders() { return [...this.seen] }
}`

/** The migration waits until the test opens the gate, which shows that a rehearsal can read the regular files that it needs. */
const migration = (shared: string): string => `
import { readFileSync } from 'node:fs'
import { setTimeout } from 'node:timers/promises'
export default async () => { while (readFileSync('${shared}/gate', 'utf8') !== 'open') await setTimeout(50) }`

const definition = (version: number, classes: object): string => `
import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade(${JSON.stringify({ version, description: 'a shop', classes })})`

describe('a rehearsal of a service with side effects', function () {
  this.timeout(600_000)
  let site: Site
  const mocks: Server[] = []
  /** The processes that have reached the mail server and the socket. */
  const mailed = new Set<string>()
  const queued = new Set<string>()

  async function mock(senders: Set<string>, place: object): Promise<Server> {
    const receive = async (socket: Socket) => senders.add(await text(socket).catch(String))
    mocks.push(createServer(receive).listen(place))
    await once(mocks.at(-1)!, 'listening')
    return mocks.at(-1)!
  }

  function write(directory: string, files: Record<string, string>): void {
    mkdirSync(site.at(directory))
    for (const [name, content] of Object.entries(files)) writeFileSync(site.at(directory, name), content)
  }

  before(async function () {
    if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
    site = await Site.create()
    const shared = site.at('shared')
    write('shared', { gate: 'shut' })
    const { port } = (await mock(mailed, { host: '127.0.0.1', port: 0 })).address() as AddressInfo
    await mock(queued, { path: `${shared}/queue.sock` })
    const Shop = { object: './shop.js', needs: { network: true, files: [shared] } }
    const first = definition(1, { Shop, Audit: { object: './audit.js' } })
    write('v1', { 'shop.js': shop(1, port, shared), 'audit.js': AUDIT, 'upgrade.js': first })
    const second = definition(2, { Shop: { ...Shop, transform: './migrate.js', past: 'subtype', rehearse: 'all' } })
    write('v2', { 'shop.js': shop(2, port, shared), 'migrate.js': migration(shared), 'upgrade.js': second })
    await site.upstart('pack v1 --no-check -o v1.upgrade')
    await site.upstart('pack v2 --no-check --no-undo --parent v1.upgrade -o v2.upgrade')
    await site.start('a', ['--allow', 'network', '--allow', shared])
    await site.upstart('inject v1.upgrade')
    for (const object of ['Shop', 'Audit']) await site.untilRuns(object, 1)
  })
  after(async () => {
    for (const one of mocks) one.close()
    await site?.close()
  })

  const call = (method: string, className = 'Shop') =>
    site.client.call({ class: className, version: 1, method, args: [] })
  const rehearsing = () => hostedProcesses(site.at('a/host/rehearsal'))
  const isMigrating = (): boolean => rehearsing().some(({ role, version }) => role === 'transform' && version === 2)

  it('leaves no process and no copy behind if the peer crashes, and runs again afterwards', async () => {
    const [daemon] = site.fleet.daemons
    await site.upstart('inject v2.upgrade')
    await until('the rehearsal migrates', isMigrating, BOUND_MS, () => daemon!.stderr)
    await site.upstart('pause 2')
    await site.fleet.processes.stop(daemon!)
    await until('its processes have exited', () => rehearsing().length === 0, BOUND_MS)
    assert.notDeepEqual(globSync(site.at('a/host/rehearsal/snapshot/*')), [])
    await site.fleet.processes.restart(daemon!)
    site.client = await site.fleet.client()
    await until('its copies are deleted', () => !existsSync(site.at('a/host/rehearsal')), BOUND_MS)
    await site.until('the old version serves', ({ objects }) => objects['Shop']!.serving && objects['Audit']!.serving)
    const { version, failed } = (await site.client.status()).objects['Shop']!
    assert.deepEqual([version, failed], [1, []])
  })

  it('reaches neither the mail server, nor the socket of the host, nor a mutator of another object', async () => {
    assert.deepEqual([await call('notify'), await call('audit')], ['v1 sent sent', 'sent'])
    writeFileSync(site.at('shared', 'gate'), 'open')
    await using traffic = new Traffic(() => call('order'), 100)
    await traffic.more(1)
    await site.upstart('resume 2')
    const { level, skipped } = await site.rehearsal('Shop', 2)
    // The examples and the gaps show that both versions have tried all three.
    const details = await site.upstart('findings --data a')
    for (const version of ['v1', 'v2']) assert.ok(details.includes(`${version} ECONNREFUSED ENOENT`), details)
    assert.match(skipped.join('\n'), /because the code calls a mutator of another object/)
    const live = [await call('sender')]
    assert.deepEqual([level, [...mailed], [...queued], await call('senders', 'Audit')], ['responses', live, live, live])
  })
})
