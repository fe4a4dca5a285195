/** An application with a volume on a real peer. Each test depends on those before it. */
import assert from 'node:assert/strict'
import { existsSync, mkdirSync, readdirSync, readFileSync, readlinkSync, renameSync } from 'node:fs'
import { walk } from '../../../../node/base/files/held-directory.ts'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { fetchText } from '../../../harness/application-peer.ts'
import { until } from '../../../harness/fleet.ts'
import { freePort } from '../../../harness/free-port.ts'
import { Repository } from '../../../harness/repository.ts'
import { ContextFleet } from '../../cli/context-fleet.ts'
import { inProcess } from '../../cli/in-process.ts'

const SERVER = `const fs = require('node:fs')
require('node:http').createServer(({ method, url }, response) => {
  if (method === 'POST') fs.appendFileSync('files' + url, 'stored')
  response.end(url !== '/' && fs.existsSync('files' + url) ? fs.readFileSync('files' + url) : 'none')
}).listen(process.env.PORT)`
const { bwrap } = await trySandbox()

for (const sandbox of ['bwrap', 'none'])
  describe(`a volume, with --sandbox ${sandbox}`, function () {
    this.timeout(300_000)
    let fleet: ContextFleet
    let app: Repository
    let port: number
    let volume: string
    const environment = { ...process.env }
    const startPeer = (admit: [] | null) =>
      fleet.start('a', admit, {
        hasProcesses: true,
        sandbox,
        allow: [`write:${volume}`],
        proxy: [`Shop=127.0.0.1:${port}`]
      })
    const status = () => fleet.peers.get('a')!.status()

    before(async function () {
      if (sandbox === 'bwrap' && bwrap === null) return this.skip() // lacks: bubblewrap
      fleet = await ContextFleet.create()
      Object.assign(process.env, { UPSTART_SETTLE: '100ms', XDG_CACHE_HOME: fleet.path('cache') })
      port = await freePort()
      volume = fleet.path('mount')
      mkdirSync(volume)
      await startPeer([])
      await fleet.upstart('roster --group shop')
      app = new Repository(fleet.path('shop')).write({ 'server.cjs': SERVER, 'files/.keep': '', 'files/logo': '' })
    })
    after(async () => {
      for (const name of ['UPSTART_SETTLE', 'XDG_CACHE_HOME'])
        if (environment[name] === undefined) delete process.env[name]
        else process.env[name] = environment[name]
      await fleet?.close()
    })

    async function upstart(line: string, expected = 0): Promise<string> {
      const { code, out, error } = await inProcess(app.directory, line.split(' '), 'upstart')
      assert.equal(code, expected, `upstart ${line}: ${error}${out}`)
      return (error + out).replace(/\s+/g, ' ')
    }
    function deploy(...lines: string[]): Promise<string> {
      const usual = [
        'name: Shop',
        'command: node server.cjs',
        'hosts: each',
        'overlap: true',
        'schedule: { when: immediately }'
      ]
      app.commit('Change the shop', {
        'upstart-service.yaml': [...usual, `volumes: { files: ${volume} }`, ...lines].join('\n')
      })
      return upstart('deploy --verbose')
    }
    function assertIntact(): void {
      assert.deepEqual(readdirSync(volume).sort(), ['once', 'photo', 'task', 'worker'])
      assert.equal(readFileSync(`${volume}/photo`, 'utf8'), 'stored')
    }

    it('Y60: the service, a worker, a task and "migrateOnce" write to it', async () => {
      const said = await deploy(
        'migrateOnce: touch files/once\ndatabase: none',
        'workers: { jobs: touch files/worker && exec sleep 600 }'
      )
      assert.match(said, /outside of the peers' care.*takes their place: files\/logo\./)
      await fetchText(port, '/photo', 'POST')
      await upstart(`run Shop --data ${fleet.path('a')} -- touch files/task`)
      await until('the worker has written', () => existsSync(`${volume}/worker`))
      assertIntact()
    })

    it('Y60: a release, its rehearsal and its rollback leave it alone', async () => {
      const said = await deploy('rehearse: all')
      if (sandbox === 'bwrap') assert.match(said, /a rehearsal gets an empty volume/)
      await upstart('undo Shop')
      await until('the rollback serves', () => status().objects['Shop']?.version === 3)
      assert.equal(await fetchText(port, '/photo'), 'stored')
      assertIntact()
    })

    it('Y61: while it is missing, nothing is started or stopped', async () => {
      renameSync(volume, `${volume}.away`)
      const task = await inProcess(fleet.directory, 'run Shop --data a -- true'.split(' '), 'upstart')
      assert.match(task.error, /does not exist/)
      await until(
        'the fault is published',
        () => status().peers[0]!.faults?.some(({ kind }) => kind === 'volume') === true
      )
      assert.match(await upstart('restart Shop', 1), /nothing was stopped/)
      assert.match(await upstart('deploy', 1), /nothing was built/)
      renameSync(`${volume}.away`, volume)
    })

    it('Y61: after a restore without it, the service is a problem until it is back', async () => {
      await fleet.stop('a')
      const { notes } = await fleet.upstart('backup saved --data a')
      assert.match(notes.join(), /does not contain the volume files of Shop/)
      assert.ok(![...walk(fleet.path('saved'))].some(({ name }) => name === 'photo'))
      await fleet.upstart('restore saved --data a --replace')
      renameSync(volume, `${volume}.away`)
      await startPeer(null)
      const isReported = () =>
        status().fleetProblems!.some(({ kind, subject }) => kind === 'volume' && subject.object === 'Shop')
      await until('the problem is reported', isReported)
      assert.deepEqual([status().objects['Shop']!.serving, existsSync(volume)], [false, false])
      renameSync(`${volume}.away`, volume)
      await until('the service is back', () => status().objects['Shop']!.serving && !isReported(), 120_000)
      assert.equal(await fetchText(port, '/photo'), 'stored')
    })

    if (sandbox === 'bwrap')
      it("Y60: an export has a symlink to the host's directory", async () => {
        await fleet.upstart('leave --force --data a --export out')
        assert.equal(readlinkSync(fleet.path('out/Shop/files')), volume)
        assert.match(readFileSync(fleet.path('out/shop-exported.service'), 'utf8'), /^RequiresMountsFor=/m)
        assertIntact()
      })
    else
      it('Y60: it outlives the removal of its service', async () => {
        await upstart('remove Shop --force')
        await fleet.upstart('discard Shop --data a')
        assert.ok(!existsSync(fleet.path('a/objects/Shop')))
        assertIntact()
      })
  })
