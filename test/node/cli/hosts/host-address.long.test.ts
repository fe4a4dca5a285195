/** `host add` for a host whose address has changed. The peers are real, and stubs stand in for the steps over ssh. */
import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { mock } from 'node:test'
import { parse, stringify } from 'yaml'
import { FleetContext } from '../../../../node/cli/context/context-file.ts'
import { type HostState, RemoteHost } from '../../../../node/platform/hosts/remote-host.ts'
import { Ssh } from '../../../../node/platform/hosts/ssh/ssh.ts'
import { Refusal } from '../../../../src/errors.ts'
import { ContextFleet } from '../context-fleet.ts'

const NEW_HOST = '127.0.0.2'

describe('a host whose address has changed', function () {
  this.timeout(120_000)
  let fleet: ContextFleet
  const readContext = () => FleetContext.read(fleet.path('upstart-fleet.yaml'))

  before(async () => {
    fleet = await ContextFleet.create()
  })
  after(async () => {
    mock.restoreAll()
    await fleet.close()
  })

  async function stateOf(name: string, bootstrap: string[]): Promise<HostState> {
    const peer = fleet.peers.get(name)!
    const listen = peer.addresses().map((address) => address.replace(/\/p2p\/.*/, ''))
    return {
      ...{ hasSystemd: true, hasStore: true, isActive: true, isEnabled: true, needsRestart: false },
      peer: peer.id,
      root: await readFile(fleet.path('.upstart/root.json'), 'utf8'),
      tickets: [await readFile(fleet.path(`${name}.ticket`), 'utf8')],
      configuration: { name, group: 'shop', listen, bootstrap, announce: [], allow: [], sandbox: 'none' }
    } as unknown as HostState
  }

  it('keeps its name and its place in the roster, and the other hosts learn the new address', async () => {
    await fleet.start('a')
    const [former] = (await fleet.start('b')).addresses()
    await fleet.upstart('wait --peers 2')
    await fleet.upstart('roster --group shop')
    const listed = (await readContext()).hosts.map((host) => ({ ...host, ssh: host.name }))
    await fleet.stop('b')
    const [moved] = (await fleet.start('b', null, { listen: [`/ip4/${NEW_HOST}/tcp/0`] })).addresses()
    await (await readContext()).saveHosts(...listed)

    const written = new Map<string, unknown>()
    mock.method(RemoteHost.prototype, 'inspect', async function (this: RemoteHost) {
      const { alias } = this.ssh
      if (alias === 'b') throw new Refusal('Unreachable', 'the host no longer has this address')
      return await (alias === 'a' ? stateOf('a', [former!]) : stateOf('b', [listed[0]!.address]))
    })
    mock.method(RemoteHost.prototype, 'readConfiguration', async () => Buffer.from(stringify({ bootstrap: [former] })))
    mock.method(RemoteHost.prototype, 'writeConfiguration', async function (this: RemoteHost, contents: string) {
      written.set(this.ssh.alias, parse(contents))
    })
    mock.method(RemoteHost.prototype, 'enableBackups', async () => undefined)
    mock.method(RemoteHost.prototype, 'makeFirstBackup', async () => undefined)
    mock.method(Ssh.prototype, 'resolveHost', async () => NEW_HOST)
    mock.method(Ssh.prototype, 'run', (step: string) => assert.fail(`no stub for ${step}`))

    const { restarted, notes } = await fleet.upstart(`host add root@${NEW_HOST}`)
    assert.deepEqual([restarted, notes], [[], []])
    const expected = [listed[0], { name: 'b', group: 'shop', address: moved, ssh: `root@${NEW_HOST}` }]
    assert.deepEqual((await readContext()).hosts, expected)
    assert.deepEqual([...written], [['a', { bootstrap: [moved] }]])
    const [roster] = (await fleet.upstart('status')).rosters
    assert.deepEqual([roster.number, roster.members.length], [1, 2])
  })
})
