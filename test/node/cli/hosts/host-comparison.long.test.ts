/** What `host replace` finds out before it stops a peer. The real scripts run on hosts that are directories. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { listLacks, type Move, planSecrets } from '../../../../node/cli/hosts/host-comparison.ts'
import { copySecrets } from '../../../../node/platform/hosts/host-probes.ts'
import { type HostState, RemoteHost } from '../../../../node/platform/hosts/remote-host.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { StandInHosts } from '../../platform/hosts/stand-in-hosts.ts'

const SECRETS = '/etc/upstart-peer/shop.env'
const SHOP = { object: 'Shop', files: [SECRETS], programs: ['sh'], secrets: { file: SECRETS, names: ['PASSWORD'] } }

describe('the comparison of a new host with the old one', function () {
  this.timeout(120_000)
  let directory: string
  let hosts: StandInHosts
  let move: Move
  const compare = async (): Promise<string[]> => await listLacks(move, await planSecrets(move))

  function write(path: string, contents = ''): void {
    mkdirSync(dirname(join(directory, path)), { recursive: true })
    writeFileSync(join(directory, path), contents, { mode: 0o755 })
  }

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-replace-'))
    hosts = new StandInHosts(directory)
    const add = (name: string) => {
      hosts.add(name, name)
      return { name, remote: new RemoteHost(name), state: { machine: 'x86_64', release: '0.10.0' } as HostState }
    }
    const settings = { data: join(directory, 'old'), allow: [SECRETS], http: 'off', sandbox: 'none' } as never
    move = { from: add('old'), to: add('new'), settings, services: [SHOP], hasBackup: false }
    write('old/etc/shop.env', 'PASSWORD=hunter2\n')
  })
  afterEach(() => {
    hosts.close()
    removeDirectory(directory)
  })

  it('C67: the secrets are copied with their owner, and are never an argument', async () => {
    write('old/etc/shop.env.owner', 'Shop')
    assert.deepEqual([await compare(), await planSecrets(move)], [[], { copied: [SECRETS], differing: [] }])
    await copySecrets(move.from.remote.ssh, move.to.remote.ssh, SECRETS)
    assert.deepEqual(
      [hosts.read('new', 'shop.env'), hosts.read('new', 'shop.env.owner')],
      ['PASSWORD=hunter2\n', 'Shop']
    )
    assert.equal(statSync(hosts.path('new', 'shop.env')).mode & 0o777, 0o640)
    assert.doesNotMatch(hosts.commands, /hunter2/)
    assert.deepEqual(await planSecrets(move), { copied: [], differing: [] })
  })

  it('C67: other secrets on the new host are in the way, and are not replaced', async () => {
    write('new/etc/shop.env', 'PASWORD=own\n')
    assert.deepEqual(await planSecrets(move), { copied: [], differing: [SECRETS] })
    assert.match((await compare()).join(), /differs from the one on old.*does not set PASSWORD/)
  })

  it('C67: nobody is told to remove secrets that only the new host has', async () => {
    write('new/etc/shop.env', 'PASSWORD=own\n')
    rmSync(hosts.path('old', 'shop.env'))
    assert.deepEqual(await compare(), [])
  })

  it('C67: files, programs and interpreters are missed only if the old host has them', async () => {
    const own = ['etc/ca.pem', 'opt/current/bin/shop-queue', 'opt/current/bin/shop-ruby']
    for (const path of own) write(`old/${path}`)
    write('old/objects/Shop/3/files/object/bin/rails', '#!/usr/bin/env -S A=b shop-ruby -w\n')
    const files = ['/etc/upstart-peer/ca.pem', '/etc/upstart-peer/nowhere']
    move.services = [{ ...SHOP, files, programs: ['sh', 'shop-queue', 'bin/rails', 'shop-nowhere', './gone'] }]
    assert.deepEqual(await compare(), [
      '/etc/upstart-peer/ca.pem is missing, or the peer cannot read it',
      'the program shop-queue is not installed',
      'the program shop-ruby is not installed'
    ])
    for (const path of own) write(`new/${path}`)
    assert.deepEqual(await compare(), [])
  })

  it('C67: a port is in the way only at an address that the peer will use', async () => {
    await using server = createServer().listen(0, '127.0.0.1')
    await once(server, 'listening')
    const { port } = server.address() as AddressInfo
    const taken = `another program listens on port ${port}`
    for (const [address, expected] of Object.entries({ '127.0.0.1': taken, '0.0.0.0': taken, '127.0.0.2': '' })) {
      move.settings = { ...move.settings, proxy: [`Shop=${address}:${port}`] }
      assert.equal((await compare()).join(), expected)
    }
  })

  it('C67: a full disk on either host is in the way, and so is one that cannot be measured', async () => {
    write('old/objects/Shop/3/state')
    write('bin/du', '#!/bin/sh\ncase $2 in */Shop/3) echo 1000000000000 ;; *) echo 0 ;; esac\n')
    assert.match((await compare()).join(), /on old needs about .*on new needs about/)
    write('bin/du', '#!/bin/sh\nexit 1\n')
    assert.match((await compare()).join(), /^it is not known/)
    move.hasBackup = true
    assert.deepEqual(await compare(), [])
  })

  it('C67: an earlier release is in the way, and another CPU only with native code', async () => {
    Object.assign(move.to.state, { machine: 'aarch64', release: '0.9.0' })
    assert.match((await compare()).join(), /^the archive has upstart-peer 0\.9\.0, .* 0\.10\.0$/)
    write('old/objects/Shop/3/files/object/server', '\x7fELF')
    assert.match((await compare()).join(), /its CPU is aarch64/)
  })
})
