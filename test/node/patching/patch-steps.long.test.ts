/** The steps of `host patch` on one host, with the real apt and dpkg. */
import assert from 'node:assert/strict'
import { existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { download, type PatchedHost, type PatchProgress, patch, survey } from '../../../node/patching/patch-steps.ts'
import { AptHost } from './apt-host.ts'

const CONFIRM = 'maintain --for 1s -- true'
const names = (updates: { name: string }[]) => updates.map(({ name }) => name).sort()

describe('patching a host @long', function () {
  this.timeout(120_000)
  let system: AptHost
  let host: PatchedHost
  let progress: PatchProgress
  const work = (mayReboot = true) =>
    patch(host, mayReboot, (one) => {
      progress = one
    })

  beforeEach(function () {
    if (!existsSync('/usr/bin/apt-get')) this.skip() // lacks: apt
    system = new AptHost()
    const boot = { root: system.root, kernel: '6.1.0-9-amd64', at: Date.now() }
    system.write('etc/upstart-agent.json', JSON.stringify({ 'db.service': { packages: ['server'] } }))
    host = { system, boot, owned: ['db.service=server', 'elsewhere.service=library'] } as unknown as PatchedHost
  })
  afterEach(() => system?.remove())

  it("leaves a recipe's packages and edited files alone, removes nothing, and names what it has left", async () => {
    const settings = (text: string) => ({ 'etc/library.conf': text, 'DEBIAN/conffiles': '/etc/library.conf\n' })
    for (const name of ['server', 'plugin', 'rival', 'victim', 'held']) system.install(name)
    system.install('library', '', settings('old'))
    system.write('etc/library.conf', 'edited')
    system.write('etc/apt/preferences.d/own', 'Package: server\nPin: version 2\nPin-Priority: 2000\n')
    system.expect('apt-mark', 'hold', 'held')
    for (const name of ['server', 'held', 'extra']) system.publish(name, '2', 'Recommends: absent\n')
    system.publish('library', '2', 'Depends: extra\n', settings('new'))
    system.publish('plugin', '2', 'Depends: server (>= 2)\n')
    system.publish('rival', '2', 'Conflicts: victim\n')

    const { updates, forRecipes, keptBack } = await survey(host, true)
    assert.deepEqual([updates, forRecipes, keptBack].map(names), [
      ['extra', 'library'],
      ['server'],
      ['held', 'plugin', 'rival']
    ])
    assert.deepEqual((await survey({ ...host, owned: ['all'] }, false)).forRecipes, forRecipes)
    await download(host)
    rmSync(join(system.root, 'repository'), { recursive: true })
    await work()
    assert.equal(system.versions, 'extra 2, held 1, library 2, plugin 1, rival 1, server 1, victim 1')
    assert.equal(readFileSync(join(system.root, 'etc/library.conf'), 'utf8'), 'edited')
    assert.deepEqual([progress.stage, system.performed, (await survey(host, false)).updates], ['done', [], []])
    await assert.rejects(survey(host, true), /apt-get exited with code 100/)
  })

  for (const script of ['preinst', 'postinst'])
    it(`continues after dpkg was killed during a ${script} script`, async () => {
      for (const name of ['server', 'library']) system.install(name)
      system.install('tool', 'Depends: library (= 1)\n')
      system.publish('server', '2')
      system.publish('tool', '2', 'Depends: library (= 2)\n')
      system.publish('library', '2', '', {
        [`DEBIAN/${script}`]: `#!/bin/sh\n! mkdir '${system.root}/once' || kill -9 $PPID\n`
      })
      await survey(host, true)
      await assert.rejects(work(), /could not install/)
      assert.deepEqual([progress.stage, (await survey(host, true)).isInterrupted], ['installing', true])
      system.write('etc/apt/apt.conf.d/hook', 'APT::Update::Pre-Invoke:: "false";\n')
      assert.match((await survey(host, true)).aptFailure!, /apt-get exited/)
      await download(host)
      await work()
      assert.deepEqual(
        [system.versions, (await survey(host, false)).isInterrupted],
        ['library 2, server 1, tool 2', false]
      )
    })

  it('restarts the peer if its root agent uses a replaced library', async () => {
    system.write('proc/9/cgroup', '0::/system.slice/system-upstart\\x2dagent.slice/upstart-agent@0-891-999.service\n')
    system.write('proc/9/maps', '1-2 r-xp 0 fe:00 7   /usr/lib/libssl.so.3 (deleted)\n')
    mkdirSync(join(system.root, 'proc/9/fd'))
    assert.deepEqual((await survey(host, false)).otherUnits, [])
    await work()
    assert.deepEqual(system.performed, [CONFIRM, 'try-restart -- upstart-peer.service'])
    system.performed.length = 0
    system.succeeds = false
    await assert.rejects(work(), /no longer has its turn/)
    assert.deepEqual(system.performed, [CONFIRM])
  })

  it('reboots for a new kernel, and otherwise restarts only the units of the fleet that use replaced files', async () => {
    system.install('kernel', '', { 'boot/vmlinuz-6.1.0-10-amd64': '' })
    system.write(
      'etc/upstart-agent.json',
      JSON.stringify({ 'db.service': { packages: [] }, 'fine.service': { packages: [] } })
    )
    for (const [pid, unit] of ['db', 'fine', 'other'].entries()) {
      system.write(`proc/${pid}/cgroup`, `0::/system.slice/${unit}.service\n`)
      system.write(
        `proc/${pid}/maps`,
        `1-2 r-xp 0 fe:00 7   /usr/lib/libssl.so.3${unit === 'fine' ? '' : ' (deleted)'}\n`
      )
      mkdirSync(join(system.root, `proc/${pid}/fd`))
    }
    assert.deepEqual((await survey(host, false)).otherUnits, ['other.service'])
    await work()
    assert.deepEqual([progress.stage, system.performed.splice(0)], ['rebooting', ['maintain --reboot']])
    await work(false)
    assert.deepEqual([progress.restarted, system.performed], [['db.service'], [CONFIRM, 'try-restart -- db.service']])
    system.succeeds = false
    await assert.rejects(work(), /reboot was refused/)
    assert.notEqual(progress.stage, 'rebooting')
  })
})
