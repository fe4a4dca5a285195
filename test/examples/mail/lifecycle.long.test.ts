/** Takes examples/mail through the life of a version on four real peers, while its clients send mail and wait for it. */
import assert from 'node:assert/strict'
import { setMaxListeners } from 'node:events'
import { cp, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { RunningPeer } from '../../../node/index.ts'
import { until } from '../../harness/fleet.ts'
import { ContextFleet } from '../../node/cli/context-fleet.ts'

const EXAMPLE = join(import.meta.dirname, '../../../examples/mail')
const RELAYS = ['relay-1', 'relay-2']
const STORES = ['store-1', 'store-2']
const CLIENTS = 100
const SEND_EVERY_MS = 150
const TIMEOUT_MS = 120_000

/** The default canary would take minutes. */
const SHORT_CANARY = "schedule: { when: canary({ count: 1, soak: '3s' }), constraints: [] }"
const CORRECT = 'state.put(keyOf(mail.to, count), mail)'
const FAULTY = 'state.put(keyOf(mail.to, count), { ...mail, spam: true })'

interface Client {
  address: string
  /** The version at which the client waits. */
  version: number
  /** The mail that has arrived, in the format of version 2. */
  received: any[]
}

/** Clients that use no retries of their own, and record every call that fails. */
class Traffic {
  readonly clients: Client[]
  readonly sent: any[] = []
  readonly failures: string[] = []
  readonly #peers: RunningPeer[]
  readonly #stopped = new AbortController()
  readonly #loops: Promise<void>[]
  #versions = [1]
  #isSending = true

  constructor(peers: RunningPeer[]) {
    this.#peers = peers
    setMaxListeners(0, this.#stopped.signal)
    this.clients = Array.from({ length: CLIENTS }, (_, at) => ({
      address: `user${at}@${STORES[at % 2]}`,
      version: 1,
      received: []
    }))
    this.#loops = [this.#send(), ...this.clients.map((client, at) => this.#receive(client, at))]
  }

  /** Spreads the senders and the waiting clients evenly over these versions, from their next call on. */
  use(...versions: number[]): void {
    this.#versions = versions
  }

  #call(at: number, request: Parameters<RunningPeer['call']>[0]): Promise<any> {
    return this.#peers[at % this.#peers.length]!.call({
      ...request,
      timeoutMs: TIMEOUT_MS,
      signal: this.#stopped.signal
    })
  }

  #record(what: string, error: unknown): void {
    this.failures.push(`${what}: ${error}`)
  }

  async #send(): Promise<void> {
    for (let at = 0; this.#isSending; at++) {
      const version = this.#versions[Math.floor(at / 3) % this.#versions.length]!
      const common = { id: `mail-${at}`, to: this.clients[at % CLIENTS]!.address }
      const mail = { ...common, body: `text ${at}`, ...(version === 2 && { subject: `subject ${at}` }) }
      const args = [version === 1 ? { ...common, text: mail.body } : mail]
      const to = { peer: RELAYS[Math.floor(at / 7) % 2]! }
      this.sent.push(mail)
      await this.#call(at, { class: 'Relay', version, method: 'send', args, to }).catch((error) =>
        this.#record(`send at ${version}`, error)
      )
      await delay(SEND_EVERY_MS)
    }
  }

  async #receive(client: Client, at: number): Promise<void> {
    const to = { peer: client.address.split('@')[1]! }
    while (!this.#stopped.signal.aborted) {
      const version = this.#versions[Math.floor(at / 2) % this.#versions.length]!
      client.version = version
      try {
        const args = [client.address, client.received.length]
        const mail = await this.#call(Math.floor(at / 4), { class: 'Mailbox', version, method: 'receive', args, to })
        if (mail === null) continue
        const { text, ...others } = mail
        client.received.push(version === 1 ? { ...others, body: text } : mail)
      } catch (error) {
        if (this.#stopped.signal.aborted) return
        this.#record(`receive at ${version}`, error)
        await delay(1000)
      }
    }
  }

  get received(): any[] {
    return this.clients.flatMap(({ received }) => received)
  }

  /** Waits until further mail has been sent and has arrived, and returns that mail as it has arrived. */
  async sample(): Promise<any[]> {
    const first = this.sent.length
    await until('further mail is sent', () => this.sent.length >= first + 12, TIMEOUT_MS)
    const ids = new Set(this.sent.slice(first).map(({ id }) => id))
    const arrived = () => this.received.filter(({ id }) => ids.has(id))
    await until('it has arrived', () => this.failures.length > 0 || arrived().length >= ids.size, TIMEOUT_MS)
    assert.deepEqual(this.failures, [])
    return arrived()
  }

  async stopSending(): Promise<void> {
    this.#isSending = false
    await this.#loops[0]
  }

  async stop(): Promise<void> {
    await this.stopSending()
    this.#stopped.abort()
    await Promise.all(this.#loops)
  }
}

describe('examples/mail on four peers, with 100 waiting clients', function () {
  this.timeout(900_000)
  let fleet: ContextFleet
  let traffic: Traffic | undefined

  before(async () => {
    process.env['UPSTART_SETTLE'] = '1s'
    fleet = await ContextFleet.create()
    for (const name of [...RELAYS, ...STORES])
      await fleet.start(name, [], { labels: { role: name.split('-')[0] }, hasProcesses: true })
    await fleet.untilAllKnow(4)
    await fleet.upstart('roster --group shop')
  })
  after(async () => {
    delete process.env['UPSTART_SETTLE']
    await traffic?.stop()
    await fleet.close()
  })

  const copy = (version: string) => cp(join(EXAMPLE, version), fleet.path(`mail/${version}`), { recursive: true })
  async function edit(path: string, from: string, to: string): Promise<void> {
    const text = await readFile(fleet.path(`mail/${path}`), 'utf8')
    assert(text.includes(from), `${path} has no ${from}`)
    await writeFile(fleet.path(`mail/${path}`), text.replaceAll(from, to))
  }
  /** Checks that each class runs the version on its own hosts, and nowhere else. */
  function assertPlaced(version: number): void {
    const running = [...fleet.peers].map(([name, peer]) => {
      const objects = Object.entries(peer.status().objects).filter(([, one]) => one.version > 0)
      return `${name}: ${objects.map(([object, one]) => `${object} ${one.version}`)}`
    })
    assert.deepEqual(running, [
      ...RELAYS.map((name) => `${name}: Relay ${version}`),
      ...STORES.map((name) => `${name}: Mailbox ${version}`)
    ])
  }
  const findSpam = async (): Promise<boolean[]> => [...new Set((await traffic!.sample()).map((one) => 'spam' in one))]

  it('deploys each class on its own hosts', async () => {
    await copy('v1')
    await fleet.upstart('deploy mail')
    assertPlaced(1)
    traffic = new Traffic([...fleet.peers.values()])
    assert.deepEqual(await findSpam(), [false])
  })

  it('changes both classes incompatibly, to a version that marks all mail as spam', async () => {
    await copy('v2')
    await edit('v2/upgrade.ts', '{ defineUpgrade }', '{ canary, defineUpgrade }')
    await edit('v2/upgrade.ts', ".ts' }", `.ts', ${SHORT_CANARY} }`)
    await edit('v2/upgrade.ts', "'./mailbox.ts',", "'./mailbox.ts', changes: ['deliver'],")
    await edit('v2/mailbox.ts', CORRECT, FAULTY)
    const deployed = fleet.upstart('deploy mail')
    const isKnown = () => [...fleet.peers.values()].every((peer) => peer.status().head.version === 2)
    await Promise.race([deployed, until('all peers know version 2', isKnown, 600_000)])
    traffic!.use(1, 2)
    await deployed
    assertPlaced(2)
    assert.deepEqual(await findSpam(), [true])
  })

  it('rolls both back, and the old relays send the subjects on', async () => {
    await fleet.upstart('undo')
    await fleet.upstart('wait 3')
    assertPlaced(3)
    assert.deepEqual(await findSpam(), [false])
    assert.equal(traffic!.clients.filter(({ version }) => version === 2).length, CLIENTS / 2)
  })

  it('corrects the bug, also for the relays, which still call version 2', async () => {
    await fleet.upstart('init mail --again 2')
    await edit('v4/mailbox.ts', FAULTY, CORRECT)
    await fleet.upstart('deploy mail')
    assertPlaced(4)
    assert.deepEqual(await findSpam(), [false])
  })

  it('retires version 1 once its clients have moved', async () => {
    traffic!.use(2)
    await until('all clients have moved', () => traffic!.clients.every(({ version }) => version === 2), TIMEOUT_MS)
    await fleet.upstart('retire 1')
    const request = { class: 'Mailbox', version: 1, method: 'read', args: ['nobody', 0], to: { peer: 'store-1' } }
    await assert.rejects(fleet.peers.get('store-1')!.call(request), { name: 'Retired' })
    assert.deepEqual(await findSpam(), [false])
  })

  it('has failed no call, and has delivered every mail once and with all its fields', async () => {
    await traffic!.stopSending()
    const { sent, failures } = traffic!
    await until('all mail has arrived', () => traffic!.received.length >= sent.length, TIMEOUT_MS)
    assert.deepEqual(failures, [])
    const byId = (a: any, b: any): number => a.id.localeCompare(b.id)
    for (const { address, received } of traffic!.clients)
      assert.deepEqual(
        received.map(({ spam: _, ...mail }) => mail).sort(byId),
        sent.filter(({ to }) => to === address).sort(byId)
      )
  })
})
