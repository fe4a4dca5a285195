/** `host add` and `host remove` for a group with a replicated class. The fleet and the hosts are stubs. `scripts/hosts` uses real ones. */
import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { FleetContext } from '../../../../node/cli/context/context-file.ts'
import { HostAdmission } from '../../../../node/cli/hosts/host-admission.ts'
import { HostSetup } from '../../../../node/cli/hosts/host-setup.ts'
import type { PeerStatus } from '../../../../node/peer/status/report/status.ts'
import { RemoteHost } from '../../../../node/platform/hosts/remote-host.ts'
import { Ssh } from '../../../../node/platform/hosts/ssh/ssh.ts'
import { Refusal } from '../../../../src/errors.ts'
import { openTrust } from '../../../../src/trust/trust.ts'
import { ContextFleet } from '../context-fleet.ts'
import { FakeFleet, MEMBERS } from '../fake-fleet.ts'
import { inProcess } from '../in-process.ts'

const idOf = (name: string): string => MEMBERS[0]!.slice(0, -8) + name.repeat(8)
const addressOf = (name: string): string => `/ip4/127.0.0.1/tcp/1/p2p/${idOf(name)}`

describe('the host commands change the members of a replicated class (SPEC E1)', function () {
  this.timeout(60_000)
  let context: ContextFleet
  let fleet: FakeFleet
  /** The statements that the fleet has received: the members of a roster, and the kind of any other statement. */
  let received: string[]
  /** The peers that do not respond, although the status may still show their connections. */
  let silent: string
  let isCatchingUp: boolean
  const restorers: (() => void)[] = []

  function stub(prototype: object, methods: Record<string, unknown>): void {
    const before = Object.fromEntries(Object.keys(methods).map((name) => [name, Reflect.get(prototype, name)]))
    restorers.push(() => Object.assign(prototype, before))
    Object.assign(prototype, methods)
  }

  function settle(): void {
    const { number, members } = fleet.status.rosters[0]!
    for (const one of fleet.status.peers)
      one.voting = { IntSet: members.includes(one.peer) ? { state: 'voting', caughtUp: number } : { state: 'empty' } }
  }

  async function begin(members: string): Promise<void> {
    const [model] = fleet.status.peers as [PeerStatus]
    const objects = { IntSet: { ...model.objects['IntSet']!, phase: 'idle' as const, target: 0 } }
    const shared = { ...model, objects, group: 'shop' }
    fleet.status.peers = [...'abc'].map((name) => ({ ...shared, name, peer: idOf(name), self: name === 'a' }))
    fleet.status.peer = idOf('a')
    fleet.status.rosters = [
      { group: 'shop', number: 2, members: [...members].map(idOf), excluded: [], disputed: false }
    ]
    settle()
    const hosts = [...members].map((name) => ({ name, group: 'shop', address: addressOf(name), ssh: name }))
    await (await FleetContext.read(context.path('upstart-fleet.yaml'))).saveHosts(...hosts)
  }

  async function injectStatement(bytes: Uint8Array): Promise<string> {
    const { body } = fleet.trust!.openStatement(bytes)
    received.push(body.what === 'roster' ? body.members.map((peer) => peer.at(-1)).join('') : body.what)
    if (body.what === 'roster') Object.assign(fleet.status.rosters[0]!, { number: body.number, members: body.members })
    if (body.what === 'leave') {
      silent += body.peer.at(-1)
      Object.assign(fleet.status.peers.find(({ peer }) => peer === body.peer)!, { left: true, gone: true })
    }
    if (!isCatchingUp) settle()
    return 'accepted'
  }

  async function run(line: string) {
    const { code, out } = await inProcess(
      context.directory,
      [...line.split(' '), '--json'],
      'upstart',
      async (_, peers) => {
        if (peers.every((address) => silent.includes(address.at(-1)!))) throw new Refusal('Unreachable', 'no response')
        return { ...(await fleet.connect()), status: async () => structuredClone(fleet.status), injectStatement }
      }
    )
    return { code, out, json: JSON.parse(out) }
  }

  before(() => {
    const done = async () => undefined
    async function inspect({ ssh: { destination: name } }: RemoteHost) {
      const configuration = { data: '/data', name, group: 'shop', announce: [], allow: [], classes: null, relay: true }
      return { hasStore: true, isActive: true, isEnabled: true, peer: idOf(name), configuration }
    }
    stub(HostSetup.prototype, { inspect, provideRoot: done, startBackups: done, updateBootstrap: done })
    stub(HostSetup.prototype, { checkSandbox: done, configure: done, addressFor: async () => '/ip4/127.0.0.1/tcp/1' })
    stub(HostAdmission.prototype, { admit: done })
    stub(RemoteHost.prototype, { disable: done })
    stub(Ssh.prototype, { run: (step: string) => assert.fail(`no stub for ${step}`), resolveHost: assert.fail })
  })
  after(() => {
    for (const restore of restorers.toReversed()) restore()
  })
  beforeEach(async () => {
    context = await ContextFleet.create()
    fleet = new FakeFleet()
    fleet.trust = openTrust(await readFile(context.path('.upstart/root.json')))
    received = []
    silent = ''
    isCatchingUp = false
  })
  afterEach(() => context.close())

  it('C82: host set configures the named hosts or all, and signs nothing', async () => {
    await begin('abc')
    let configured: unknown[]
    stub(HostSetup.prototype, {
      async configure(this: HostSetup, { name }: { name: string }) {
        configured.push([name, this.settings.given])
      }
    })
    for (const [line, names] of Object.entries({
      'host set service=Cart relay=false': 'abc',
      'host set b c service=Cart relay=false': 'bc',
      'host set service=Cart --host b relay=false --host=c': 'bc'
    })) {
      configured = []
      const { code, out } = await run(line)
      const expected = [...names].map((name) => [name, { classes: ['Cart'], relay: false }])
      assert.deepEqual([code, configured.sort(), received], [0, expected, []], out)
    }
    assert.equal((await run('host set b name=d')).code, 0)
    const { hosts } = await FleetContext.read(context.path('upstart-fleet.yaml'))
    assert.equal(hosts.map(({ name }) => name).join(''), 'adc')
  })

  it('E1: host add signs one roster for each host', async () => {
    await begin('a')
    const { code, out, json } = await run('host add b c')
    assert.deepEqual([code, json.waiting, received], [0, [], ['ab', 'abc']], out)
  })

  it('E1: host add names the hosts that have to wait, and continues when it is run again', async () => {
    await begin('a')
    isCatchingUp = true
    const { code, out, json } = await run('host add b c --for 1ms')
    assert.deepEqual([code, json.waiting, received], [5, ['c'], ['ab']], out)
    settle()
    assert.deepEqual([(await run('host add b c')).code, received], [0, ['ab', 'abc']])
  })

  it('E1: host remove lets a running peer leave', async () => {
    await begin('abc')
    const { code, out } = await run('host remove c')
    assert.deepEqual([code, received], [0, ['ab', 'leave', 'revoke']], out)
  })

  it('P13: host remove --failed does not count on a member that is connected, but does not respond', async () => {
    await begin('abc')
    silent = 'bc'
    assert.match((await run('host remove c --failed')).json.error?.message, /needs 2 members .* has only 1/)
    assert.deepEqual(received, [])
    silent = 'c'
    assert.deepEqual([(await run('host remove c --failed')).code, received], [0, ['exclude', 'ab', 'revoke']])
  })

  it('E1: host remove --failed waits for the group as long as --for says, and its own --force overrides that', async () => {
    await begin('abc')
    silent = 'c'
    fleet.status.rosters[0]!.number += 1
    isCatchingUp = true
    assert.match((await run('host remove c --failed --for 1ms')).out, /has not caught up.*pass --force/s)
    assert.deepEqual(received, [], 'it refuses before it signs')
    assert.equal((await run('host remove c --failed --force')).code, 0)
    assert.deepEqual(received, ['exclude', 'ab', 'revoke'])
  })
})
