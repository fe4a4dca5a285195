/** `secrets` and the check in `deploy`, before a first release. One peer is real. Each test depends on those before it. */
import assert from 'node:assert/strict'
import { existsSync, mkdirSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { FleetContext, peerOfHost } from '../../../../../node/cli/context/context-file.ts'
import { Repository } from '../../../../harness/repository.ts'
import { StandInHosts } from '../../../platform/hosts/stand-in-hosts.ts'
import { ContextFleet } from '../../context-fleet.ts'
import { MEMBERS } from '../../fake-fleet.ts'
import { inProcess } from '../../in-process.ts'

const FILE = '/etc/upstart-peer/shop.env'
const SECRET = 'KEY=hunter2\n'

describe('upstart secrets over ssh (SPEC C68)', function () {
  this.timeout(120_000)
  let fleet: ContextFleet
  let hosts: StandInHosts
  let app: Repository

  /** The build always fails, so that no release is sent. */
  function describeService({ name = 'Shop', file = FILE, names = 'KEY', more = '' } = {}): void {
    const lines = [`name: ${name}`, 'command: ./serve', 'hosts: each', 'build: touch built && false', more]
    const secrets = `secrets: { file: ${file}, names: [${names}] }`
    app.commit('Describe the service', { 'upstart-service.yaml': [...lines, secrets].join('\n') })
  }

  async function upstart(line: string, expected: number): Promise<string> {
    const { code, out, error } = await inProcess(app.directory, line.split(' '), 'upstart')
    assert.equal(code, expected, `upstart ${line}: ${error}${out}`)
    assert.doesNotMatch(error + out, /hunter2/)
    return error + out
  }

  function send(contents: string | Buffer, expected: number, flags = ''): Promise<string> {
    writeFileSync(fleet.path('sent'), contents)
    return upstart(`secrets ../sent ${flags}`.trim(), expected)
  }
  const hasBuilt = (): boolean => existsSync(join(app.directory, 'built'))

  before(async () => {
    fleet = await ContextFleet.create()
    await fleet.start('a')
    hosts = new StandInHosts(fleet.path('hosts'))
    const context = await FleetContext.read(fleet.path('upstart-fleet.yaml'))
    const others = ['down', 'b'].map((name, at) => ({
      ...{ name, group: 'shop', address: `/ip4/127.0.0.1/tcp/1/p2p/${MEMBERS[at]}` }
    }))
    await context.saveHosts(...[...context.hosts, ...others].map((one) => ({ ...one, ssh: one.name })))
    for (const one of context.hosts) if (one.name !== 'down') hosts.add(one.name, peerOfHost(one))
    app = new Repository(fleet.path('shop'))
    describeService()
  })
  after(async () => {
    hosts.close()
    await fleet.close()
  })

  it('C68: "deploy" builds nothing while a host lacks its secrets, and names the host that it could not ask', async () => {
    const said = await upstart('deploy', 1)
    assert.match(said, /^warning: secrets and permissions were not checked on down \(.*No route to host\)$/m)
    assert.match(
      said,
      /HostNotPrepared: .* on a, b \(\S+shop.env is missing\); send the secrets: upstart secrets FILE\b/m
    )
    assert.ok(!hasBuilt())
  })

  it('C68: a faulty file or argument changes no host, and is not quoted', async () => {
    assert.match(await send('OTHER=hunter2\n', 1), /WrongSecrets: .*does not set KEY/)
    assert.match(await send(Buffer.from(SECRET, 'utf16le'), 1), /not UTF-8/)
    assert.match(await send(SECRET.padEnd(200_000), 1), /Oversize/)
    writeFileSync(fleet.path('sent'), SECRET)
    for (const line of ['KEY=hunter2', '../sent KEY=hunter2', '', '../sent --previous', '../sent --host c'])
      await upstart(`secrets ${line}`.trim(), 2)
    writeFileSync(join(app.directory, 'production'), SECRET)
    assert.match(await upstart('secrets production', 1), /could ship production/)
    rmSync(join(app.directory, 'production'))
    describeService({ names: '' })
    assert.match(await send('', 1), /sets no variable/)
    assert.ok(!existsSync(hosts.path('a', 'shop.env')))
  })

  it('C68: a path outside of /etc/upstart-peer/*.env is refused, and so is a symlink on any host', async () => {
    for (const file of ['/etc/upstart-peer/peer.yaml', fleet.path('shop.env')]) {
      describeService({ file })
      assert.match(await send(SECRET, 1), /UnsafePath: upstart-service.yaml:\d+:\d+: /)
    }
    describeService()
    symlinkSync('peer.yaml', hosts.path('b', 'shop.env'))
    assert.match(await send(SECRET, 1), /UnsafePath: .*on b, \S+ is a symlink/)
    rmSync(hosts.path('b', 'shop.env'))
    assert.ok(!existsSync(hosts.path('a', 'shop.env')))
  })

  it('C68: each reachable host gets and allows the file, and the other host is named', async () => {
    const said = await send(SECRET, 5)
    assert.match(said, /^a: written, for the next start$/m)
    assert.match(said, /^down: NOT updated \(.*No route to host\)$/m)
    assert.match(said, /^b: NOT updated \(it has the file, .* its peer cannot be reached\)$/m)
    assert.match(said, /^next: once down, b can be updated, run: upstart secrets ..\/sent$/m)
    for (const host of ['a', 'b']) {
      assert.equal(hosts.read(host, 'shop.env'), SECRET)
      assert.ok(hosts.read(host, 'peer.yaml').includes(`allow: [${FILE}]`))
    }
    assert.doesNotMatch(hosts.commands, /hunter2/)
    assert.match(await send(SECRET, 0, '--host a'), /^a: unchanged\nnext: upstart deploy$/m)
  })

  it('C68: a line that dotenv reads differently needs --format, unless the hosts already have it', async () => {
    const commented = 'A=1\r\nKEY=hunter2 # May\r\n'
    assert.match(await send(commented, 1), /KEY in line 2 of ..\/sent .* --format dotenv or --format systemd/)
    assert.match(await send('A="hunter2\nKEY=1\n', 1), /A in line 1 .* quote that is not closed/)
    assert.match(await send('KEY=hunter2#1\n', 1, '--format dotenv'), /KEY in line 1 .* single quotes/)
    assert.equal(hosts.read('a', 'shop.env'), SECRET)
    await send(commented, 0, '--host a --format dotenv')
    assert.equal(hosts.read('a', 'shop.env'), 'A="1"\nKEY="hunter2"\n')
    await send(commented, 0, '--host a --format systemd')
    await send(`B=2\n${commented}`, 0, '--host a')
    assert.equal(hosts.read('a', 'shop.env'), `B=2\n${commented}`)
    assert.match(await send(`${commented}C=a\\b\n`, 1, '--host a'), /C in line 3 /)
    assert.match(await send(commented, 1), /KEY in line 2 /)
    assert.doesNotMatch(hosts.commands, /hunter2/)
  })

  it('C68: an empty value of a listed name gets a warning, and so does a repeated name', async () => {
    const warnings = (await send('KEY=\nA=\nB=1\nB=2\n', 0, '--host a')).match(/^warning: \w+ \w+ \w+/gm)
    assert.deepEqual(warnings, ['warning: KEY is empty', 'warning: B has several'])
    await send(SECRET, 0, '--host a')
  })

  it('C68: a host that has another peer gets no secrets', async () => {
    hosts.add('down', 'stranger')
    assert.match(await send(SECRET, 5, '--host down'), /no longer has the peer down/)
    assert.ok(!existsSync(hosts.path('down', 'shop.env')))
    rmSync(fleet.path('hosts/down'), { recursive: true })
  })

  it('C68: a host that has lost its disk gets its secrets before its peer is restored', async () => {
    mkdirSync(fleet.path('hosts/down'))
    assert.match(await send(SECRET, 0, '--host down'), /down: written, for the next start/)
    assert.equal(hosts.read('down', 'shop.env'), SECRET)
    assert.equal(statSync(hosts.path('down', '.')).mode & 0o777, 0o755)
    rmSync(fleet.path('hosts/down'), { recursive: true })
  })

  it('C68: the file of another service is refused, although that service has not been deployed yet', async () => {
    describeService({ name: 'Mail' })
    assert.match(await send('KEY=other\n', 1), /shop.env on a belongs to Shop/)
    assert.equal(hosts.read('a', 'shop.env'), SECRET)
  })

  it('C68: "deploy" prints the commands for a new name and a new permission, and builds once nothing is missing', async () => {
    describeService({ names: 'KEY, URL', more: 'needs: { network: true }' })
    const said = await upstart('deploy', 1)
    // The peer on a has no sandbox, so it needs no permission.
    assert.match(said, /on a \(\S+ does not set URL\), b \(\S+ does not set URL, and "allow" lacks network\)/)
    assert.match(said, /upstart secrets FILE; then grant the permissions: upstart host set b allow\+=network\b/m)
    assert.ok(!hasBuilt())
    await inProcess(app.directory, ['deploy', '--no-host-check'], 'upstart')
    rmSync(join(app.directory, 'built'))
    describeService()
    await inProcess(app.directory, ['deploy'], 'upstart')
    assert.ok(hasBuilt())
  })
})
