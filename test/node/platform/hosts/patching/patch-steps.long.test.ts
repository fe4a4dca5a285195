/** The steps of `host patch` on one host, with the real apt and dpkg. */
import assert from 'node:assert/strict'
import { existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { PatchFiles, type PatchRecord } from '../../../../../node/platform/hosts/patching/patch-files.ts'
import {
  download,
  hasWork,
  type PatchedHost,
  type PatchProgress,
  patch,
  survey
} from '../../../../../node/platform/hosts/patching/patch-steps.ts'
import { AptHost } from './apt-host.ts'

const CONFIRM = 'maintain --for 1s -- true'
const names = (updates: { name: string }[]) => updates.map(({ name }) => name).sort()

describe('patching a host @long', function () {
  this.timeout(120_000)
  let system: AptHost
  let host: PatchedHost
  let progress: PatchProgress
  const work = (mayReboot = true, isResumed = false, isInTurn = true) =>
    patch(host, { mayReboot, isResumed, isInTurn, isUnattended: false }, (one) => {
      progress = one
    })
  const readRecord = () => new PatchFiles(system.root).read('record') as PatchRecord
  function useLibrary(unit: string): void {
    system.write('proc/5/cgroup', `0::/system.slice/${unit}\n`)
    system.write('proc/5/maps', '1-2 r-xp 0 fe:00 7   /usr/lib/libssl.so.3 (deleted)\n')
    mkdirSync(join(system.root, 'proc/5/fd'))
  }

  beforeEach(function () {
    if (!existsSync('/usr/bin/apt-get')) this.skip() // lacks: apt
    system = new AptHost()
    system.write('usr/lib/libssl.so.3', '')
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
    assert.deepEqual(
      keptBack.map(({ reason }) => reason),
      ['hold', 'dependencies', 'dependencies']
    )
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

  for (const script of ['preinst', 'postinst'])
    it(`C65: records the package whose ${script} script fails, and installs its correction`, async () => {
      for (const name of ['library', 'harmless']) system.install(name)
      system.publish('harmless', '2')
      system.publish('library', '2', '', { [`DEBIAN/${script}`]: '#!/bin/sh\nexit 1\n' })
      await survey(host, true)
      await assert.rejects(work(), /could not install library$/)
      assert.partialDeepStrictEqual(readRecord(), { stage: 'installing', suspects: ['library'] })
      system.publish('library', '3')
      assert.equal((await survey(host, true)).isUnfinished, true)
      await work()
      assert.deepEqual([system.versions, hasWork(await survey(host, false), true)], ['harmless 2, library 3', false])
      assert.partialDeepStrictEqual(readRecord().updates, [{ name: 'library', from: '1', to: '3' }])
    })

  it('C65: a download that fails in the turn is not recorded as a patch', async () => {
    system.install('library')
    system.publish('library', '2')
    await survey(host, true)
    rmSync(join(system.root, 'repository'), { recursive: true })
    await assert.rejects(work(), /apt-get exited/)
    assert.equal(readRecord(), undefined)
  })

  it('C65: the next run starts a unit that a patch has left stopped, but not one that was stopped before', async () => {
    const files = { 'usr/lib/libssl.so.3': '' }
    system.install('library', '', files)
    system.install('harmless')
    system.publish('library', '2', '', files)
    system.publish('harmless', '2')
    await survey(host, true)
    useLibrary('db.service')
    system.succeeds = false
    await assert.rejects(work(true, false, false), /db.service did not start again/)
    assert.deepEqual(readRecord().suspects, ['library'])
    rmSync(join(system.root, 'proc/5'), { recursive: true })
    system.succeeds = true
    const startsIt = async (isResumed: boolean): Promise<boolean> => {
      system.stopped.add('db.service')
      await work(true, isResumed)
      return !system.stopped.has('db.service')
    }
    assert.equal(await startsIt(false), true)
    assert.equal(await startsIt(true), true, 'the unit has crashed after its restart, which only the peer has seen')
    assert.equal(await startsIt(false), false)
  })

  it('C65: on request, it starts a unit that had failed before, and does not fail if that unit stays down', async () => {
    system.stopped.add('db.service')
    assert.deepEqual((await survey(host, true)).failedUnits, ['db.service'])
    const init = { mayReboot: false, isResumed: false, isInTurn: false, isUnattended: false, startsFailed: true }
    system.succeeds = false
    await patch(host, init, () => undefined)
    assert.deepEqual([readRecord().stage, readRecord().restarted, readRecord().failure], ['done', [], undefined])
    system.succeeds = true
    await patch(host, init, () => undefined)
    assert.deepEqual([readRecord().restarted, (await survey(host, false)).failedUnits], [['db.service'], []])
    assert.deepEqual(readRecord().settings, { isSecurity: false, mayReboot: false })
  })

  it('--security installs only the versions from a security archive, and refuses a host that has none', async () => {
    for (const name of ['server', 'fixed', 'ordinary', 'superseded', 'dependent']) system.install(name)
    for (const name of ['ordinary', 'superseded']) system.publish(name, '3')
    host = { ...host, isSecurity: true }
    await assert.rejects(survey(host, true), /none of apt's sources is a security archive/)
    system.addSecurityArchive()
    for (const name of ['server', 'fixed', 'superseded']) system.publish(name, '2', '', {}, 'security')
    system.publish('dependent', '2', 'Depends: ordinary (>= 3)\n', {}, 'security')
    const { keptBack } = await survey(host, true)
    assert.deepEqual(
      keptBack.map(({ name, reason }) => `${name} ${reason}`),
      ['dependent dependencies', 'ordinary not security']
    )
    await work()
    assert.equal(system.versions, 'dependent 1, fixed 2, ordinary 1, server 1, superseded 2')
  })

  it('a phased update is not blamed on a hold', async () => {
    system.install('gradual')
    system.publish('gradual', '2', 'Phased-Update-Percentage: 0\n')
    system.write('etc/apt/apt.conf.d/phases', 'APT::Get::Never-Include-Phased-Updates "true";\n')
    assert.deepEqual((await survey(host, true)).keptBack, [{ name: 'gradual', from: '1', to: '2', reason: 'phased' }])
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
