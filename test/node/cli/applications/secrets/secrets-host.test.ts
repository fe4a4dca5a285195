import assert from 'node:assert/strict'
import {
  chmodSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  renameSync,
  statSync,
  symlinkSync,
  writeFileSync
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { openSecretsHost, type SecretsHost } from '../../../../../node/cli/applications/secrets/secrets-host.ts'
import type { FleetContext } from '../../../../../node/cli/context/context-file.ts'
import { isOrderMarked } from '../../../../../node/platform/hosts/daemon/secrets-orders.ts'
import { scriptOf } from '../../../../../node/platform/hosts/remote-host.ts'
import { Ssh } from '../../../../../node/platform/hosts/ssh/ssh.ts'
import { isManagedSecrets } from '../../../../../src/upgrade/managed-secrets.ts'
import { removeDirectory } from '../../../../harness/removal.ts'
import { StandInHosts } from '../../../platform/hosts/stand-in-hosts.ts'

const FILE = '/etc/upstart-peer/shop.env'

describe('the secrets file of a host (SPEC C68)', function () {
  this.timeout(60_000)
  let directory: string
  let hosts: StandInHosts
  let host: SecretsHost
  const write = (text: string) => host.write(FILE, 'Shop', Buffer.from(text))
  const read = (suffix = '') => hosts.read('web', `shop.env${suffix}`)
  const path = (suffix = '') => hosts.path('web', `shop.env${suffix}`)
  const modeOf = (suffix = '') => statSync(path(suffix)).mode & 0o777

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-secrets-'))
    hosts = new StandInHosts(directory)
    hosts.add('web', 'id')
    host = openSecretsHost({} as FleetContext, { name: 'web', ssh: 'web', group: 'g', address: '/p2p/id' })!
  })
  afterEach(() => {
    hosts.close()
    removeDirectory(directory)
  })

  it("C68: only the peer's group can read the file and the previous one, and no command contains a secret", async () => {
    writeFileSync(path(), 'KEY=by-hand\n', { mode: 0o644 })
    const { isPending, hasPrevious } = await write('KEY=hunter2\n')
    assert.deepEqual(
      [isPending, hasPrevious, read(), read('.previous')],
      [true, true, 'KEY=hunter2\n', 'KEY=by-hand\n']
    )
    assert.deepEqual([modeOf(), modeOf('.previous'), modeOf('.pending')], [0o640, 0o640, 0o600])
    assert.equal(hosts.commands.match(/^chown \d+:upstart-peer /gm)?.length, 2)
    assert.doesNotMatch(hosts.commands, /hunter2|by-hand/)
    assert.equal((await host.inspect(FILE)).owner, 'Shop')
  })

  it('C68: a restart stays due until it is confirmed, and the same file then needs none', async () => {
    await write('KEY=1\n')
    assert.equal((await write('KEY=1\n')).isPending, true)
    await host.confirm(FILE)
    chmodSync(path(), 0o644)
    const { isPending, hasPrevious } = await write('KEY=1\n')
    assert.deepEqual([isPending, hasPrevious, modeOf()], [false, false, 0o640])
  })

  it("S53: the peer's group can read the mark of a restart order, until the restart is confirmed", async () => {
    const order = { run: 1_800_000_000_000, sequence: 7 }
    await write('KEY=1\n')
    await host.markOrder(FILE, order)
    assert.deepEqual([isOrderMarked(path(), order), modeOf('.order')], [true, 0o640])
    for (const other of [{ run: order.run + 1 }, { sequence: 8 }])
      assert.equal(isOrderMarked(path(), { ...order, ...other }), false)
    await host.confirm(FILE)
    assert.equal(isOrderMarked(path(), order), false)
  })

  it('C68: faulty files do not displace the last good one, but a repair by hand is kept', async () => {
    await write('KEY=good\n')
    await host.confirm(FILE)
    for (const value of ['bad', 'worse']) await write(`KEY=${value}\n`)
    for (const _ of ['once', 'again']) {
      await host.restorePrevious(FILE)
      assert.equal(read(), 'KEY=good\n')
    }
    writeFileSync(path(), 'KEY=repaired\n')
    await write('KEY=next\n')
    assert.equal(read('.previous'), 'KEY=repaired\n')
  })

  it('C68: a file that a stopped service got becomes the previous one once it works, but a rejected file never does', async () => {
    const replaceWorking = (text: string) => host.write(FILE, 'Shop', Buffer.from(text), true)
    await write('KEY=good\n')
    assert.equal((await replaceWorking('KEY=bad\n')).isOnTrial, true)
    await host.noteRestart(FILE)
    assert.equal((await host.inspect(FILE)).isOrdered, true)
    await host.distrust(FILE, true)
    assert.equal((await host.inspect(FILE)).isOrdered, false)
    await write('KEY=next\n')
    assert.deepEqual([(await host.restorePrevious(FILE)).isRestored, read()], [true, 'KEY=good\n'])
    await host.restoreDisplaced(FILE)
    assert.equal(read(), 'KEY=next\n')
  })

  it('C68: a cut connection leaves the file as it was, and no draft', async () => {
    writeFileSync(path(), 'KEY=1\n')
    const script = scriptOf(['write_secrets', FILE, 'upstart-peer', 'Shop', '100'], 'secrets.sh')
    await assert.rejects(new Ssh('web').run('writing', script, 'KEY=half'), /did not arrive completely/)
    assert.deepEqual([read(), readdirSync(hosts.path('web', ''))], ['KEY=1\n', ['peer.yaml', 'shop.env']])
  })

  const HAZARDS: Record<string, () => void> = {
    ...Object.fromEntries(
      ['', '.previous', '.owner', '.owner.partial', '.pending', '.order'].map((suffix) => [
        `a symlink at shop.env${suffix}`,
        () => symlinkSync('peer.yaml', path(suffix))
      ])
    ),
    'a directory in its place': () => mkdirSync(path()),
    'a directory that others can write to': () => chmodSync(hosts.path('web', ''), 0o775),
    'a directory that is a symlink': () => {
      renameSync(join(directory, 'web/etc'), join(directory, 'web/moved'))
      symlinkSync('moved', join(directory, 'web/etc'))
    }
  }
  for (const [title, plant] of Object.entries(HAZARDS))
    it(`C68: nothing is written with ${title}`, async () => {
      plant()
      const look = () => [hosts.read('web', 'peer.yaml'), readdirSync(hosts.path('web', ''))]
      const before = look()
      assert.notEqual((await host.inspect(FILE)).hazard, undefined)
      await assert.rejects(write('KEY=1\n'), { name: 'HostFailed' })
      assert.deepEqual(look(), before)
    })

  it("C68: the host's own parser says which names are missing, and ssh asks no question", async () => {
    const examine = async () => (await host.readProvisions({ file: FILE, names: ['KEY', 'INNER', 'URL'] })).fault
    assert.equal(await examine(), `${FILE} is missing`)
    writeFileSync(path(), 'export KEY="first line\nINNER=second line"\n# URL=x\n')
    assert.equal(await examine(), `${FILE} does not set INNER, URL`)
    assert.match(hosts.commands, /^ssh .*BatchMode=yes/m)
  })

  it('C68: only a plain name that ends in .env is a secrets file', () => {
    for (const name of ['shop.env', 'help-desk.v2.env']) assert.ok(isManagedSecrets(`/etc/upstart-peer/${name}`), name)
    for (const name of ['peer.yaml', '.env', '../shop.env', 'a/shop.env', 'shop.env\n', 'shop.env.previous', 'a b.env'])
      assert.ok(!isManagedSecrets(`/etc/upstart-peer/${name}`), name)
    assert.ok(!isManagedSecrets('/srv/etc/upstart-peer/shop.env'))
  })
})
