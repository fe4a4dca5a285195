import assert from 'node:assert/strict'
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { compareVolumes } from '../../../../node/cli/hosts/volume-setup.ts'
import {
  arrangeUnit,
  chooseWritablePath,
  inspectVolume,
  type RemoteVolume
} from '../../../../node/platform/hosts/remote-volumes.ts'
import { Ssh } from '../../../../node/platform/hosts/ssh/ssh.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { StandInHosts } from './stand-in-hosts.ts'

function volumeAt(directory: string, point?: string, type = 'nfs4'): RemoteVolume {
  const mounts = point === undefined ? [] : [{ id: '2', parent: '1', device: '0:50', root: '/', point, type }]
  return { directory, real: directory, mounts, fault: undefined, isWritable: true, account: '900' }
}

describe('a volume on a systemd host', function () {
  this.timeout(60_000)
  let directory: string
  let hosts: StandInHosts
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-volumes-'))
    hosts = new StandInHosts(directory)
    hosts.add('web', 'web')
  })
  after(() => {
    hosts.close()
    removeDirectory(directory)
  })

  it('Y62: its drop-in comes and goes with the permission, and only a change needs a restart', async () => {
    const volume = volumeAt('/srv/100% files')
    const dropIns = join(directory, 'web/units/upstart-peer.service.d')
    const arrange = (examined: RemoteVolume[]) => arrangeUnit(new Ssh('web'), [volume.directory], examined)
    assert.equal(await arrange([volume]), true)
    rmSync(join(directory, 'web/run-needs-restart'))
    assert.deepEqual([await arrange([volume]), await arrange([])], [false, false])
    assert.match(
      readFileSync(join(dropIns, readdirSync(dropIns).join()), 'utf8'),
      /^ReadWritePaths="-\/srv\/100%% files"$/m
    )
    assert.deepEqual([await arrangeUnit(new Ssh('web'), [], []), readdirSync(dropIns)], [true, []])
  })

  it('Y62: a directory that is missing, or that the unit hides, is a fault', async () => {
    const findCause = async (path: string) => (await inspectVolume(new Ssh('web'), path)).fault?.cause
    assert.equal(await findCause('/usr/share'), undefined)
    assert.equal(await findCause('/usr/share/no-such-volume'), 'does not exist')
    assert.match((await findCause('/run/user/files'))!, /hides/)
  })

  it('Y62: systemd need not look into a network file system', () => {
    const volumes = [volumeAt('/mnt/a/b', '/mnt/a'), volumeAt('/mnt/a/b', '/mnt/a', 'ext4'), volumeAt('/nfs/b', '/nfs')]
    assert.deepEqual(volumes.map(chooseWritablePath), [
      { path: '/mnt', mayHang: false },
      { path: '/mnt/a/b', mayHang: false },
      { path: '/nfs', mayHang: true }
    ])
  })

  it('C67: a new host needs the mount of the old one, and must be able to write there', () => {
    const old = volumeAt('/mnt/files', '/mnt/files')
    assert.equal(compareVolumes(old, old), undefined)
    assert.match(compareVolumes(old, volumeAt('/mnt/files'))!, /not mounted/)
    assert.match(compareVolumes(old, { ...old, isWritable: false, account: '901' })!, /user 901; it was user 900/)
  })
})
