/** Commands on the host of a peer in a private fleet, which has a configuration file but no context file and no operator's ticket. */
import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { freePort } from '../../harness/free-port.ts'
import { ContextFleet } from './context-fleet.ts'
import { inProcess } from './in-process.ts'

describe('commands on the host of a peer @long', function () {
  this.timeout(60_000)
  let fleet: ContextFleet

  before(async () => {
    fleet = await ContextFleet.create()
    const port = await freePort()
    await fleet.start('own', [], { listen: [`/ip4/127.0.0.1/tcp/${port}`] })
    await fleet.start('other')
    await writeFile(fleet.path('peer.yaml'), `data: own\nroot: .upstart/root.json\nlisten: /ip4/0.0.0.0/tcp/${port}\n`)
    process.env['UPSTART_PEER_CONFIG'] = fleet.path('peer.yaml')
  })
  after(async () => {
    delete process.env['UPSTART_PEER_CONFIG']
    await fleet.close()
  })

  async function upstart(line: string): Promise<any> {
    const { out } = await inProcess(fleet.directory, ['--context', 'none', '--json', ...line.split(' ')], 'upstart')
    return JSON.parse(out)
  }

  it('they find the peer and its data directory without options', async () => {
    const { id } = fleet.peers.get('own')!
    assert.equal((await upstart('status')).peer, id)
    assert.equal((await upstart('lock --reason backup --for 1m')).peer, id)
    assert.equal((await upstart('backup saved')).peer, id)
  })

  it('a flag wins over the file, and no other peer admits this host', async () => {
    assert.equal((await upstart('ready --for 1s --data nowhere')).error.name, 'Usage')
    const other = fleet.peers.get('other')!.addresses()[0]
    assert.equal((await upstart(`status --peer ${other}`)).error.name, 'NotAdmitted')
  })
})
