/** How a real peer names and stops the processes of an application whose versions overlap (SPEC Y39, Y44, Y45). */

import assert from 'node:assert/strict'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { until } from '../../../harness/fleet.ts'
import { Repository } from '../../../harness/repository.ts'
import { BOUND_MS, Site } from '../rehearsal/daemon/site.ts'

const SETTINGS = `name: Desk
command: bash start.sh web
hosts: one
overlap: true
rehearse: none
schedule: { when: immediately, constraints: [{ guard: { failedAbove: 0, unhealthyAbove: 0 } }] }
`

/** Its child stands for a job. The child exits with 0 once its input is closed, unless a signal has reached it. */
const PROGRAM = `const role = process.argv[2]
const job = require('node:child_process').spawn('cat')
const signals = []
for (const name of ['SIGTERM', 'SIGINT', 'SIGQUIT'])
  process.on(name, () => { signals.push(name); setTimeout(() => job.stdin.end(), 200) })
job.on('exit', (code) => { console.log('stopped:', role, signals.join(), code); process.exit() })
console.log('identity:', require('node:os').hostname(), process.pid)
if (role === 'web') require('node:http').createServer((_, response) => response.end()).listen(process.env.PORT)
`

for (const sandbox of ['bwrap', 'none'])
  describe(`the processes of an application, with --sandbox ${sandbox}`, function () {
    this.timeout(600_000)
    let site: Site
    let app: Repository
    const environment = { ...process.env }

    function deploy(lines: string, code = 0): Promise<string> {
      const files = {
        'upstart-service.yaml': SETTINGS + lines,
        'main.cjs': PROGRAM,
        'start.sh': '(node main.cjs daemon &)\nnode main.cjs $1\ntrue\n'
      }
      app.commit('Release', files)
      return site.upstart('deploy desk', code)
    }
    async function untilLogged(word: string, count: number): Promise<string[]> {
      const read = async (): Promise<string[]> =>
        (await site.upstart('logs Desk --data a --no-follow')).match(new RegExp(`(?<=${word}: ).*`, 'g')) ?? []
      await until(`the log has ${count} such lines`, async () => (await read()).length >= count, BOUND_MS, read)
      return (await read()).sort()
    }

    before(async function () {
      if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
      site = await Site.create()
      Object.assign(process.env, { UPSTART_SETTLE: '100ms', XDG_CACHE_HOME: site.at('cache') })
      await site.start('a', ['--sandbox', sandbox])
      app = new Repository(site.at('desk'))
      const workers =
        '{ plain: bash start.sh plain, piped: { command: node main.cjs piped | cat, stopSignal: SIGINT } }'
      await deploy(`stopSignal: SIGQUIT\nworkers: ${workers}`)
      await untilLogged('identity', 5)
      await deploy('')
    })
    after(async () => {
      for (const name of ['UPSTART_SETTLE', 'XDG_CACHE_HOME'])
        if (environment[name] === undefined) delete process.env[name]
        else process.env[name] = environment[name]
      // Without a sandbox, the children of a script outlive a peer that is killed.
      await site?.fleet.processes.end('SIGTERM')
      await site?.close()
    })

    it('Y44: each gets the signal that its own version has chosen for it, and its child gets none', async () => {
      assert.deepEqual(await untilLogged('stopped', 5), [
        'daemon SIGQUIT 0',
        'daemon SIGTERM 0',
        'piped SIGINT 0',
        'plain SIGTERM 0',
        'web SIGQUIT 0'
      ])
    })

    it('Y45: the workers and the two web processes differ in their host name or their process id', async () => {
      assert.equal(new Set(await untilLogged('identity', 7)).size, 7)
    })

    if (sandbox === 'none') return

    it('Y39: a worker that only ever exits with 0 at once is reported, and halts nothing', async () => {
      assert.match(await deploy('workers: { idle: "true" }'), /warning: the worker idle of Desk keeps exiting with 0/)
      const { fleetProblems = [] } = await site.client.status()
      assert.equal(fleetProblems.find(({ kind }) => kind === 'worker-exits')?.subject.name, 'idle')
    })

    it('Y39: a pipe does not hide that a worker keeps crashing', async () => {
      assert.match(await deploy('workers: { jobs: ls absent 2>&1 | cat }', 5), /jobs, which keeps crashing: .*absent/)
    })
  })
