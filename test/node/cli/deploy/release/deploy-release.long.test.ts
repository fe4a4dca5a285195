/** `upstart deploy` from a service file, on real peers. The tests follow one application, so each depends on those before it. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { readEntry } from '../../../../../node/peer/bundles/upgrade-file.ts'
import { until } from '../../../../harness/fleet.ts'
import { freePort } from '../../../../harness/free-port.ts'
import { Repository } from '../../../../harness/repository.ts'
import { ContextFleet } from '../../context-fleet.ts'
import { inProcess } from '../../in-process.ts'

const UPSTART = join(import.meta.dirname, '../../../../../node/bin/upstart.js')
const FILE = 'upstart-service.yaml'
const SETTINGS = `name: Desk
command: node server.mjs
data: [notes.txt]
hosts: one
rehearse: none
`

/** A service that appends each request body to its notes, and responds with its release and the notes. */
const server = (release: string, path = '/notes'): Record<string, string> => ({
  'server.mjs': `import { appendFileSync, readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
createServer(async (request, response) => {
  if (request.url !== '${path}') return response.writeHead(404).end('not found')
  appendFileSync('notes.txt', await text(request))
  response.end('${release}:' + readFileSync('notes.txt'))
}).listen(process.env.PORT)
`
})

const PAST = `import { HttpSimulation } from 'upstart-peer/http'
export default class Past extends HttpSimulation {
  async fetch(request: Request) {
    return await this.next(new Request(request.url.replace('/notes', '/v2/notes'), request))
  }
}
`

const FUTURE = PAST.replace("'/notes', '/v2/notes'", "'/v2/notes', '/notes'")

describe('upstart deploy, from a service file', function () {
  this.timeout(600_000)
  let fleet: ContextFleet
  let app: Repository
  let port = 0
  let first = ''
  const environment = { ...process.env }

  before(async () => {
    fleet = await ContextFleet.create()
    Object.assign(process.env, { UPSTART_SETTLE: '100ms', XDG_CACHE_HOME: fleet.path('cache') })
    port = await freePort()
    await fleet.start('a', [], { proxy: [`Desk=127.0.0.1:${port}`] })
    await fleet.upstart('roster --group shop')
    app = new Repository(fleet.path('desk'))
  })
  after(async () => {
    for (const name of ['UPSTART_SETTLE', 'XDG_CACHE_HOME'])
      if (environment[name] === undefined) delete process.env[name]
      else process.env[name] = environment[name]
    await fleet.close()
  })

  const status = (of = fleet) => of.peers.get('a')!.status()
  async function upstart(line: string, expected = 0) {
    const ended = await inProcess(app.directory, [...line.split(' '), '--json'], 'upstart')
    assert.equal(ended.code, expected, `upstart ${line}: ${ended.error}${ended.out}`)
    return { ...JSON.parse(ended.out), said: ended.error }
  }
  async function readFleetEntry(version: number) {
    await fleet.upstart(`fetch ${version} -o fetched.upgrade`)
    return (await readEntry(fleet.path('fetched.upgrade'))).content
  }
  const post = async (body = '', at = port): Promise<string> =>
    await (await fetch(`http://127.0.0.1:${at}/notes`, { method: 'POST', body })).text()

  it('a first release that does not start is replaced by its correction', async () => {
    await fleet.upstart('init cart --service Cart')
    await fleet.upstart('deploy cart')
    app.commit('Add the desk', { [FILE]: SETTINGS.replace('node server', 'no-such-program server'), ...server('a') })
    assert.match((await upstart('deploy', 3)).reason, /no-such-program/)
    first = app.commit('Start it with Node.js', { [FILE]: SETTINGS })
    assert.equal((await upstart('deploy')).version, 3)
  })

  it("a listener without a version reaches the service, although its first version is not the fleet's first", async () => {
    assert.equal(await post('x'), 'a:x')
    const listeners = () => status().peers.find(({ self }) => self)!.listeners!
    await until('the listener is reported', () => listeners()[0]?.version === 2)
  })

  it('the commit describes the release, and the repository stays as it is', () => {
    assert.equal(status().log.at(-1)!.description, `${first.slice(0, 7)} Start it with Node.js`)
    assert.equal(app.git('status', '--porcelain', '--ignored'), '')
  })

  it('U33: the contents that already run are not deployed again, whatever their commit', async () => {
    app.commit('Change nothing')
    const { outcome, version, unchanged } = await upstart('deploy')
    assert.deepEqual([outcome, version, unchanged, status().head.version], ['done', 3, true, 3])
  })

  it('U32: a host that joins later gets no second instance', async () => {
    const other = await fleet.start('b')
    await until('it has decided', () => other.status().objects['Desk']?.why?.kind === 'where')
    await fleet.upstart('leave b')
    await fleet.stop('b')
  })

  it('a dry run signs nothing, and a halt is followed by the correction', async () => {
    const failing = `${SETTINGS}migrate: echo no such column >&2; exit 1\n`
    app.commit('Migrate', { [FILE]: failing })
    const { outcome, services } = await upstart('deploy --dry-run')
    assert.deepEqual([outcome, services[0].rollback, status().head.version], ['dry run', 'yes', 3])
    assert.match(services[0].order[0], /^only on a …\w+$/)
    const { reason, remedy } = await upstart('deploy', 3)
    assert.match(reason, /no such column/)
    assert.doesNotMatch(JSON.stringify(remedy), /"init"|"undo"/)
    app.commit('Do not migrate', { [FILE]: `${SETTINGS}# corrected\n` })
    await upstart('deploy')
    assert.deepEqual([status().head.version, status().log.at(-1)!.rollback, await post()], [5, true, 'a:x'])
  })

  it('a command that is killed during the build or after the injection can be repeated', async () => {
    const marker = fleet.path('building')
    app.commit('Say b', {
      ...server('b'),
      [FILE]: `${SETTINGS}build: test -e ${marker} || { touch ${marker}; sleep 2; }`
    })
    for (const isReached of [() => existsSync(marker), () => status().head.version === 6]) {
      const env = { ...process.env, TMPDIR: fleet.directory }
      const child = spawn(process.execPath, [UPSTART, 'deploy'], { cwd: app.directory, env, stdio: 'ignore' })
      const exit = once(child, 'exit')
      await until('the step is reached', isReached, 120_000).finally(() => child.kill('SIGKILL'))
      await exit
    }
    assert.deepEqual([(await upstart('deploy')).version, await post()], [6, 'b:x'])
  })

  it('U33: a commit that does not descend from the running one is refused, unless it is forced', async () => {
    app.git('checkout', '--quiet', first)
    const { error } = await upstart('deploy', 1)
    assert.deepEqual([error.name, status().head.version], ['StaleParent', 6])
    assert.match((await upstart('deploy --force')).said, /reverses no migration/)
    assert.equal(await post(), 'a:x')
    app.git('checkout', '--quiet', 'main')
  })

  it('an adapter is shipped with one release, and later releases serve both kinds of client', async () => {
    app.commit('Move the notes', { ...server('c', '/v2/notes'), 'past.ts': PAST, 'future.ts': FUTURE })
    const { version, next, notes = [] } = await upstart('deploy --past past.ts --future future.ts')
    const [upgrade] = (await readFleetEntry(version)).classes
    assert.notEqual(upgrade!.future, null)
    assert.match([...next, ...notes].join(), new RegExp(`Desk@${version}=`))
    app.commit('Say d', server('d', '/v2/notes'))
    assert.equal((await upstart('deploy --past past.ts', 2)).error.name, 'Usage')
    await upstart('deploy')
    assert.equal(await post('y'), 'd:xy')
    await fleet.stop('a')
    const newer = await freePort()
    await fleet.start('a', null, { proxy: [`Desk=127.0.0.1:${port}`, `Desk@${version}=127.0.0.1:${newer}`] })
    await until('it serves', () => status().objects['Desk']?.serving === true)
    assert.equal(await (await fetch(`http://127.0.0.1:${newer}/v2/notes`)).text(), 'd:xy')
  })

  it('after a rollback, the restored contents count as running', async () => {
    const { version } = await upstart('undo')
    await upstart(`wait ${version}`)
    assert.deepEqual([await post(), app.git('status', '--porcelain', '--ignored')], ['c:xy', ''])
    app.git('checkout', '--quiet', 'HEAD~')
    assert.equal((await upstart('deploy')).unchanged, true)
    app.git('checkout', '--quiet', 'main')
  })

  it('the service moves to numbered directories and back, with its data', async () => {
    assert.equal((await upstart('init --running', 2)).error.name, 'Usage')
    const { directory } = await fleet.upstart('init numbered --running --service Desk')
    const numbered = new Repository(fleet.path(directory))
    assert.match(readFileSync(numbered.path('service/server.mjs'), 'utf8'), /'c:'/)
    numbered.write({ 'service/server.mjs': server('e', '/v2/notes')['server.mjs']! })
    // Without "application", this is a program as earlier releases of upstart know it.
    const definition = readFileSync(numbered.path('upgrade.ts'), 'utf8')
    assert.match(definition, /application: \{ data: \['notes.txt'\]/)
    numbered.write({
      'upgrade.ts': definition.replace(/ *application: .*\n/, '').replace('past:', "rehearse: 'none', $&")
    })
    await fleet.upstart('deploy numbered')
    assert.equal(await post(), 'e:xy')
    assert.match((await upstart('deploy')).said, /could not be checked/)
    assert.equal(await post(), 'd:xy')
  })

  it('the same commit goes to another fleet, with its own number and a second signature', async () => {
    const staging = await ContextFleet.create()
    try {
      await staging.start('a')
      await staging.upstart('keygen anna')
      await staging.upstart('root rotate --release 2:anna.pub,.upstart/release.pub --sign .upstart/root -o next.json')
      await staging.upstart('inject next.json')
      const deploy = `deploy --context ${staging.path('upstart-fleet.yaml')}`
      const { outcome, path } = await upstart(deploy, 5)
      assert.equal(outcome, 'needs signatures')
      await staging.upstart(`sign ${path} --key anna`)
      assert.equal((await upstart(deploy)).version, 1)
      assert.equal(status(staging).log[0]!.description, status().log.at(-1)!.description)
      assert.deepEqual([existsSync(path), app.git('status', '--porcelain', '--ignored')], [false, ''])
    } finally {
      await staging.close()
    }
  })
})
