/** The hosts are stubs that report a given state and refuse every change. `scripts/hosts` uses real ones. */
import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { FleetContext } from '../../../../node/cli/context/context-file.ts'
import { type HostState, RemoteHost } from '../../../../node/platform/hosts/remote-host.ts'
import { Ssh } from '../../../../node/platform/hosts/ssh/ssh.ts'
import { Refusal } from '../../../../src/errors.ts'
import { openTrust } from '../../../../src/trust/trust.ts'
import { ContextFleet } from '../context-fleet.ts'
import { MEMBERS } from '../fake-fleet.ts'
import { inProcess } from '../in-process.ts'

const PEER = MEMBERS[1]!

describe('hosts that the host commands leave unchanged', function () {
  this.timeout(60_000)
  const { inspect } = RemoteHost.prototype
  const { run, resolveHost } = Ssh.prototype
  let fleet: ContextFleet
  let root: Buffer
  let tickets: string[]
  let changes: string[]

  before(async () => {
    fleet = await ContextFleet.create()
    await fleet.upstart(`admit ${PEER} -o b.ticket`)
    root = await readFile(fleet.path('.upstart/root.json'))
    await (await FleetContext.read(fleet.path('upstart-fleet.yaml'))).saveHosts(
      { name: 'a', group: 'shop', address: `/ip4/127.0.0.1/tcp/1/p2p/${MEMBERS[0]}`, ssh: 'a' },
      { name: 'b', group: 'shop', address: `/ip4/127.0.0.1/tcp/2/p2p/${PEER}`, ssh: 'b' }
    )
    RemoteHost.prototype.inspect = async function () {
      const configuration = { data: '/data', name: 'b', group: 'shop', announce: [], allow: [] }
      const running = { hasSystemd: true, hasStore: true, isActive: true, isEnabled: true }
      const state = { ...running, peer: PEER, root: root.toString(), tickets, ticketFile: '/ticket', configuration }
      return { ...state, bootId: this.ssh.destination } as unknown as HostState
    }
    Ssh.prototype.resolveHost = async () => '127.0.0.1'
    Ssh.prototype.run = async (step) => {
      changes.push(step)
      throw new Refusal('HostFailed', step)
    }
  })
  after(async () => {
    RemoteHost.prototype.inspect = inspect
    Object.assign(Ssh.prototype, { run, resolveHost })
    await fleet.close()
  })

  async function refusalOf(line: string): Promise<[string, string[]]> {
    changes = []
    const { out } = await inProcess(fleet.directory, [...line.split(' '), '--json'], 'upstart')
    return [JSON.parse(out).error.name, changes]
  }

  it('a host gets no new ticket unless another peer says that it was not revoked @long', async () => {
    tickets = []
    assert.deepEqual(await refusalOf('host add b'), ['Unreachable', []])
  })

  it('a host that only one peer knows to be revoked gets no new ticket by deleting or forging its own @long', async () => {
    // The two peers do not know each other, and the first one in the context file has not heard of the revocation.
    await fleet.start('unaware')
    const aware = await fleet.start('aware', [], { bootstrap: [] })
    await fleet.upstart(`revoke ${PEER} --peer ${aware.addresses()[0]}`)
    const context = await FleetContext.read(fleet.path('upstart-fleet.yaml'))
    await context.saveHosts(...context.hosts.map((host) => ({ ...host, ssh: host.name })))
    const ticket = await readFile(fleet.path('b.ticket'), 'utf8')
    const { number } = openTrust(root).openTicket(ticket)
    for (tickets of [[ticket], [], [ticket.replace(String(number), String(number + 1e9))]])
      assert.deepEqual(await refusalOf('host add b'), ['NotAdmitted', []])
  })

  it('a setting that cannot work is refused before any host changes', async () => {
    tickets = []
    for (const line of [
      'host add b --set data=/large',
      'host add --set relay=no',
      'host set b data=/large',
      'host set b',
      'host set b nobody relay=false',
      'host set b group=other',
      'host set name=c',
      'host set b name=a',
      'host set b name=',
      'host set relay=false --host',
      'host replace b c --set group=other'
    ])
      assert.deepEqual(await refusalOf(line), ['Usage', []], line)
  })

  it('C67: a peer is not moved to an enabled copy of itself while the old host has it', async () => {
    tickets = []
    assert.deepEqual(await refusalOf('host replace b c'), ['Usage', []])
  })
})
