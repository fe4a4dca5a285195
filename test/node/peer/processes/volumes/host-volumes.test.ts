import assert from 'node:assert/strict'
import { existsSync, mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { LocalPeer } from '../../../../../node/cli/practice/local-peer.ts'
import { readConfiguration } from '../../../../../node/peer/config/configuration-loader.ts'
import { HostVolumes, type HostVolumesInit } from '../../../../../node/peer/processes/volumes/host-volumes.ts'
import { MountMemory, type MountTables } from '../../../../../node/peer/processes/volumes/mount-memory.ts'
import { RequestedSettings } from '../../../../../node/platform/hosts/host-settings.ts'
import { removeDirectory } from '../../../../harness/removal.ts'

const FILES = '/mnt/files'
const mount = (device: string, root: string, point: string, type: string): string =>
  `1 1 ${device} ${root} ${point} rw shared:1 - ${type} source rw\n`
const ROOT = mount('8:1', '/', '/', 'ext4')
const NFS = mount('0:50', '/', FILES, 'nfs4')
/** The unit has mounted the directory onto itself, which keeps the disk at /mnt in its namespace. */
const OLD_DISK = '2 1 8:2 / /mnt rw - ext4 source rw\n'
const NEW_DISK = '4 1 8:3 / /mnt rw - ext4 source rw\n'
const PIN = `3 2 8:2 /files ${FILES} rw - ext4 source rw\n`

describe('the volumes of a host', function () {
  this.timeout(60_000)
  let directory: string
  let tables: MountTables
  let volumes: HostVolumes | undefined
  let identity: string
  const at = (name: string): string => join(directory, name)
  const open = (path = FILES) => volumes!.open({ files: path }, { object: 'Shop', version: 1, attemptDirectory: '' })
  const listReasons = (): string[] => volumes!.listFaults(() => true).map(({ reason }) => reason)
  const responding: Partial<HostVolumesInit> = {
    startProbe: (real) => ({ ended: Promise.resolve({ real, identity }), kill: () => undefined })
  }

  async function startPeer(allowed = [`write:${FILES}`], init = responding): Promise<void> {
    volumes?.close()
    volumes = new HostVolumes({
      mounts: new MountMemory(at('data'), () => tables),
      listOwnPaths: () => [at('data')],
      ...init
    })
    volumes.allow(allowed)
    await volumes.checkAll()
  }

  beforeEach(() => {
    directory = realpathSync(mkdtempSync(join(tmpdir(), 'upstart-volumes-')))
    mkdirSync(at('data'))
    tables = { mounted: ROOT, ofInit: '', atBoot: '' }
    identity = 'first'
  })
  afterEach(() => {
    volumes?.close()
    removeDirectory(directory)
  })

  it('Y61: neither a permission to read nor one for the parent permits a volume', async () => {
    await startPeer([FILES, 'write:/mnt'])
    await assert.rejects(open(), { name: 'NotStarted', message: /allow\+=write:\/mnt\/files/ })
    assert.partialDeepStrictEqual(
      volumes!.listFaults(() => true),
      [{ object: 'Shop', reason: 'forbidden' }]
    )
    assert.deepEqual(
      volumes!.listFaults(() => false),
      []
    )
  })

  it("Y61: the settings cannot allow the peer's own directories, or one directory inside another", async () => {
    const read = (...paths: string[]) =>
      readConfiguration([
        '--data=/srv/peer/data',
        '--root=/keys/root.json',
        ...paths.map((one) => `--allow=write:${one}`)
      ])
    for (const path of [
      '/srv',
      '/srv/peer/data/objects',
      '/keys',
      '/etc',
      '/var/backups/upstart-peer',
      '/',
      'mnt',
      '/a\nb'
    ])
      await assert.rejects(read(path), { name: 'Usage' }, path)
    await assert.rejects(read('/mnt', FILES), { name: 'Usage' })
    await read(FILES, '/srv/peer/data-files')
  })

  it('Y61: "host add" refuses such a permission before it writes a file with which the peer would not start', async () => {
    const present = await new LocalPeer('/srv/practice/shop-1').readSettings()
    for (const path of ['/srv/practice', '/mnt']) {
      const settings = await RequestedSettings.parse([`allow+=write:${path}`])
      assert.throws(() => settings.changesFor('shop-1', { ...present, allow: [`write:${FILES}`] }), { name: 'Usage' })
    }
  })

  it("Y61: a missing directory is not created, and neither a file nor a symlink to the peer's data is a volume", async () => {
    writeFileSync(at('file'), '')
    symlinkSync(at('data'), at('link'))
    await startPeer(
      ['missing', 'file', 'link'].map((name) => `write:${at(name)}`),
      { limitMs: 50_000 }
    )
    assert.deepEqual([listReasons(), existsSync(at('missing'))], [['missing', 'other', 'other'], false])
    mkdirSync(at('missing'))
    assert.deepEqual((await open(at('missing'))).directories, { files: at('missing') })
  })

  it('Y61: a start does not rely on a check that began before the directory vanished or returned', async () => {
    const sight: { real: string; identity: string; code?: string } = { real: FILES, identity }
    await startPeer(undefined, { startProbe: () => ({ ended: Promise.resolve({ ...sight }), kill: () => undefined }) })
    void volumes!.checkAll()
    sight.code = 'ENOENT'
    await assert.rejects(open(), { name: 'NotStarted', message: /does not exist/ })
    void volumes!.checkAll()
    delete sight.code
    assert.deepEqual((await open()).directories, { files: FILES })
  })

  it('Y61: a mount that hangs gets one process, until it is mounted again', async () => {
    let started = 0
    const startProbe = () => {
      started += 1
      return { ended: new Promise<never>(() => undefined), kill: () => undefined }
    }
    await startPeer(undefined, { startProbe, limitMs: 1 })
    await assert.rejects(open(), { name: 'NotStarted' })
    assert.deepEqual([listReasons(), started], [['hanging'], 1])
    tables.mounted += NFS
    await volumes!.checkAll()
    assert.equal(started, 2)
  })

  it('Y61: the empty mount point is refused after a restart, even if systemd has mounted something there', async () => {
    tables.mounted += NFS
    await startPeer()
    for (const ofSystemd of ['', mount('8:1', FILES, FILES, 'ext4'), mount('0:40', '/', FILES, 'autofs')]) {
      tables.mounted = ROOT + ofSystemd
      await startPeer()
      await assert.rejects(open(), { name: 'NotStarted', message: /is not mounted/ })
      tables.mounted += NFS
      await open()
    }
  })

  it('Y61: a directory may leave its mount once the operator has deleted the record', async () => {
    tables.mounted += NFS
    await startPeer()
    tables.mounted = ROOT
    await startPeer()
    rmSync(volumes!.listFaults(() => true)[0]!.fix.split('delete ')[1]!)
    await open()
  })

  it('Y61: a mount that the peer has never seen is missed if /etc/fstab lists it', async () => {
    tables.atBoot = `# files:/old /mnt nfs defaults\nfiles:/shop ${FILES}/ nfs nofail 0 0\n`
    await startPeer()
    assert.deepEqual(listReasons(), ['unmounted'])
  })

  it('Y61: a sandbox that still has an earlier mount is a problem until it has ended', async () => {
    const { promise, resolve } = Promise.withResolvers<void>()
    await startPeer()
    const opened = await open()
    opened.usedUntil!(promise, true)
    identity = 'second'
    await volumes!.checkAll()
    assert.deepEqual(listReasons(), ['replaced'])
    resolve()
    await promise
    assert.deepEqual(listReasons(), [])
  })

  async function checkWith(changed: Partial<MountTables>): Promise<string[]> {
    Object.assign(tables, changed)
    await volumes!.checkAll()
    return listReasons()
  }

  it('Y61: a disk that only the unit still has is a problem, until it is back or the peer has restarted', async () => {
    Object.assign(tables, { mounted: ROOT + OLD_DISK + PIN, ofInit: ROOT + OLD_DISK })
    await startPeer()
    assert.deepEqual(await checkWith({ ofInit: ROOT }), ['unmounted'])
    assert.deepEqual(await checkWith({ ofInit: ROOT + OLD_DISK }), [])
    assert.deepEqual(await checkWith({ ofInit: ROOT + NEW_DISK }), ['pinned'])
    await assert.rejects(open(), { name: 'NotStarted' })
    tables.mounted = tables.ofInit
    await startPeer()
    await open()
  })

  it("Y61: without the host's table, another disk underneath the unit's disk shows the replacement", async () => {
    const covering = ROOT + OLD_DISK.replace('2 1', '2 4') + PIN
    await startPeer()
    assert.deepEqual(await checkWith({ mounted: covering + NEW_DISK }), ['pinned'])
    assert.deepEqual(await checkWith({ mounted: covering + NEW_DISK.replace('8:3', '8:2') }), [])
    assert.deepEqual(await checkWith({ mounted: ROOT + OLD_DISK + PIN + NEW_DISK.replace('4 1', '4 2') }), [])
  })

  it('Y61: a disk may be mounted for the peer alone', async () => {
    tables.ofInit = ROOT
    await startPeer()
    assert.deepEqual(await checkWith({ mounted: ROOT + OLD_DISK }), [])
  })

  it('Y61: a read-only directory counts as replaced only if it is another one on the same disk', async () => {
    const sight = { real: FILES, identity: '8:100' }
    await startPeer(undefined, { startProbe: () => ({ ended: Promise.resolve(sight), kill: () => undefined }) })
    Object.assign(sight, { code: 'EROFS' })
    assert.deepEqual(await checkWith({}), ['read-only'])
    sight.identity = '9:200'
    assert.deepEqual(await checkWith({}), ['read-only'])
    sight.identity = '8:200'
    assert.deepEqual(await checkWith({}), ['pinned'])
  })

  it('Y61: a process without a sandbox follows a new directory, but not a changed symlink', async () => {
    const sight = { real: FILES, identity }
    await startPeer(undefined, { startProbe: () => ({ ended: Promise.resolve(sight), kill: () => undefined }) })
    const opened = await open()
    opened.usedUntil!(new Promise(() => undefined), false)
    sight.identity = 'second'
    assert.deepEqual(await checkWith({}), [])
    sight.real = '/mnt/other'
    assert.deepEqual(await checkWith({}), ['replaced'])
  })

  it('Y61: the return of a mount is announced once, with the services that wait for it', async () => {
    const announced: string[][] = []
    tables.atBoot = `files:/shop ${FILES} nfs nofail 0 0\n`
    await startPeer()
    volumes!.onRecovered = (objects) => announced.push(objects)
    await assert.rejects(open(), { name: 'NotStarted' })
    await checkWith({ mounted: ROOT + NFS })
    await open()
    assert.deepEqual(announced, [['Shop']])
  })
})
