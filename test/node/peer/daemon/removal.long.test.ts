/** SPEC L30, T18 on real peers. Each test of the fleet depends on those before it. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { cpSync, existsSync, globSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { isPortTaken } from '../../../../node/base/os/listening-ports.ts'
import { hostFindings } from '../../../../node/cli/doctor/host-checks.ts'
import { type Daemon, Daemons } from '../../../harness/daemons.ts'
import { until } from '../../../harness/fleet.ts'
import { freePort } from '../../../harness/free-port.ts'
import { FrozenRelease } from '../../../harness/frozen-release.ts'
import { Repository } from '../../../harness/repository.ts'
import { listenAsAgent, startUnitPeer, UNSHARE } from '../../../rigs/release-fixtures/unit.ts'
import { inProcess } from '../../cli/in-process.ts'
import { ask, BOUND_MS, Site } from '../../platform/rehearsal/daemon/site.ts'
import { FakeHost, UNIT } from '../../platform/servers/root-agent/fake-host.ts'

const ROOT = join(import.meta.dirname, '../../../..')
const HTTP = `require('node:http').createServer((_, response) => response.end('{}')).listen(process.env.PORT)`
const JOURNAL = `{ object: { command: ['node', './server.mjs'], listen: 'port', http: true }`
const SERVER = {
  directory: './server',
  command: `trap 'echo stop >> events; exit' TERM; echo start >> events; while :; do sleep 1 & wait; done`,
  ready: 'test -e events'
}

const defineVersion = (version: number, classes: string): string =>
  `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, description: '', classes: { ${classes} } })`

describe('upstart remove in a fleet of real peers', function () {
  this.timeout(600_000)
  let site: Site
  const ports = new Map<string, number>()
  const running = new Map<string, Daemon>()

  async function start(name: string): Promise<void> {
    await stop(name)
    if (!ports.has(name)) ports.set(name, await freePort())
    const flags = ['--proxy', `Journal@1=127.0.0.1:${ports.get(name)}`, '--allow', 'network', '--keep', '1s']
    running.set(name, await site.start(name, flags, undefined, { UPSTART_TEST_SPEED: '10' }))
  }
  async function stop(name: string, signal: 'SIGTERM' | 'SIGKILL' = 'SIGTERM'): Promise<void> {
    if (running.has(name)) await site.fleet.processes.stop(running.get(name)!, signal)
  }
  const untilCalm = () =>
    site.until(
      'all peers have obeyed, and nothing needs the operator',
      ({ concerns, directives = [] }) =>
        concerns!.length === 0 && directives.every(({ pending }) => pending.length === 0)
    )
  const hasData = (name: string, object: string): boolean => globSync(site.at(name, 'objects', object, '*')).length > 0
  const writeApplication = (name: string): string => {
    const settings = `name: ${name}\ncommand: node main.cjs\nhosts: each\nrehearse: none\nschedule: immediately\n`
    new Repository(site.at(name)).commit('a release', { 'upstart-service.yaml': settings, 'main.cjs': HTTP })
    return name
  }
  const writeVersion = (version: number, classes: string): void => {
    const server = readFileSync(join(ROOT, 'test/fixtures/journal/v1/server.mjs'))
    const files = { 'upgrade.ts': defineVersion(version, classes), 'server.mjs': server, 'server/empty': '' }
    new Repository(site.at(`all/v${version}`)).write(files)
  }

  before(async () => {
    Object.assign(process.env, { UPSTART_SETTLE: '1s' })
    site = await Site.create()
    for (const name of ['replica.ts', 'v1'])
      cpSync(join(ROOT, 'examples/kv', name), site.at('all', name), { recursive: true })
    writeVersion(1, `KV: { object: './kv.ts' }, Journal: ${JOURNAL} }, Loop: { server: ${JSON.stringify(SERVER)} }`)
    for (const name of ['a', 'b', 'c']) await start(name)
    await site.until('the peers know each other', ({ peers }) => peers.length === 3)
    await site.upstart('roster --group g')
    await site.upstart('deploy all/v1')
    await ask(ports.get('b')!, 'PUT', '/entries/first', { euros: 1 })
    await site.upstart('call KV put key value --at 1')
  })
  after(async () => {
    delete process.env['UPSTART_SETTLE']
    await site?.close()
  })

  it('refuses because a listener has had a client', async () => {
    await site.until('b has reported its client', ({ peers }) => peers.some(({ listeners }) => listeners?.[0]?.inUse))
    assert.match(await site.upstart('remove Journal', 1), /StillNeeded.*clients on b/s)
    await site.upstart('backup before --data b')
  })

  it('ends a program and closes its listeners, also on a peer that returns later', async () => {
    await stop('c', 'SIGKILL')
    assert.match(await site.upstart('remove Journal --force'), /ended on 2 of 3 peers/)
    await start('c')
    await untilCalm()
    for (const [name, port] of ports) {
      assert.deepEqual([await isPortTaken(port), hasData(name, 'Journal')], [false, true])
      const findings = await hostFindings(site.at(name))
      assert.doesNotMatch(JSON.stringify(findings), /Journal/)
    }
    assert.match(await site.upstart('call KV get key --at 1'), /value/)
  })

  it('ends a replicated class and a server', async () => {
    assert.match(await site.upstart('remove Loop'), /ended on 3 of 3 peers/)
    for (const name of ports.keys()) {
      const [events] = globSync(site.at(name, 'objects/Loop/*/files/object/events'))
      assert.match(readFileSync(events!, 'utf8'), /start\nstop\n$/)
    }
    await site.upstart('remove KV')
    assert.match(await site.upstart('call KV get key --at 1', 1), /Retired.*has been removed/s)
    await untilCalm()
  })

  it('keeps the data in backups until it is discarded, and no restore brings a service back', async () => {
    await site.upstart('backup kept --data b')
    assert.match(await site.upstart('discard Journal --data b'), /deleted the data of the removed service/)
    assert.match(await site.upstart('discard Journal --data b'), /has no data/)
    await site.upstart('backup discarded --data b')
    for (const backup of ['discarded', 'kept', 'before']) {
      await stop('b')
      await site.upstart(`restore ${backup} --data b --replace`)
      assert.deepEqual([hasData('b', 'Journal'), hasData('b', 'KV')], [backup !== 'discarded', true])
      await start('b')
      const client = await site.fleet.client(running.get('b')!.addresses)
      const hasEnded = async () => {
        const { directives = [], peer } = await client.status()
        return directives.length === 3 && directives.every(({ pending }) => !pending.includes(peer))
      }
      await until('b has ended all services', hasEnded, BOUND_MS)
    }
  })

  it('refuses the name in a later deploy with one cause and one fix, and deploys other services', async () => {
    await site.upstart(`deploy ${writeApplication('Desk')}`)
    await site.upstart('remove Desk')
    writeVersion(3, `Journal: ${JOURNAL}, new: true }`)
    for (const source of ['all/v3', 'Desk', writeApplication('KV')])
      assert.match(
        await site.upstart(`deploy ${source}`, 1),
        /^upstart: UnknownClass: the service \w+ has been removed, [^;]*; deploy the service under another name\n$/
      )
    await start('late')
    await until(
      'no peer has a bundle',
      () => globSync(site.at('{a,b,c}/bundles/[0-9a-f][0-9a-f][0-9a-f]*')).length === 0,
      BOUND_MS
    )
    writeVersion(3, `Diary: ${JOURNAL}, new: true }`)
    await site.upstart('deploy all/v3')
    await site.upstart(`deploy ${writeApplication('Wiki')}`)
    await site.untilRuns('Wiki', 4)
    const { peers, forecast } = await site.client.status()
    assert.deepEqual(
      peers.map(({ objects }) => Object.keys(objects).sort().join()),
      Array(4).fill('Diary,Wiki')
    )
    assert.deepEqual([forecast?.state, existsSync(site.at('late/objects/Journal'))], ['done', false])
  })
})

describe('upstart remove of a server under its own unit (a real peer)', function () {
  this.timeout(300_000)

  it('L30: the unit keeps running, and neither a restart of the peer nor a discard touches it', async function () {
    if (spawnSync(UNSHARE[0], [...UNSHARE.slice(1), 'true']).status !== 0) this.skip() // lacks: user namespaces
    await using stack = new AsyncDisposableStack()
    const release = stack.adopt(new FrozenRelease('0.4.0-538c682e', ['unit']), (one) => one.remove())
    const host = stack.adopt(new FakeHost(), (one) => one.remove())
    const directory = release.file('unit')
    cpSync(join(directory, 'host'), host.root, { recursive: true })
    const dropIn = host.dropIn.replaceAll(readFileSync(join(directory, 'host-root'), 'utf8'), host.root)
    writeFileSync(host.path(`etc/systemd/system/${UNIT}.d/upstart-peer.conf`), dropIn)
    host.reboot()
    stack.use(await listenAsAgent(host))
    const daemons = stack.adopt(new Daemons(directory, 'root.json'), (all) => all.end('SIGTERM'))
    const start = () => startUnitPeer(daemons, { ...release.present, directory }, host)
    let peer = await start()
    const run = async (...args: string[]): Promise<any> => {
      const at = args[0] === 'discard' ? [] : ['--root', 'root.json', '--peer', peer.addresses[0]!]
      const { code, out, error } = await inProcess(directory, [...args, ...at, '--json'], 'upstart')
      assert.equal(code, 0, `upstart ${args.join(' ')}: ${out}${error}`)
      return JSON.parse(out)
    }
    await run('wait', '2', '--for', '2m')
    const [object] = Object.keys((await run('status')).objects)
    const installed = globSync('opt/**', { cwd: host.root })
    host.events.splice(0)

    assert.match((await run('remove', object!, '--sign', 'me')).notes.join(), /keeps running/)
    await daemons.stop(peer, 'SIGTERM')
    peer = await start()
    const data = join(directory, globSync('*/objects', { cwd: directory })[0]!, '..')
    assert.notDeepEqual((await run('discard', object!, '--data', data)).deleted, [])
    const { objects, fleetProblems } = await run('status')
    assert.deepEqual([objects, fleetProblems.filter(({ subject }: any) => subject.object)], [{}, []])
    assert.deepEqual([host.events, host.dropIn, globSync('opt/**', { cwd: host.root })], [[], dropIn, installed])
  })
})
