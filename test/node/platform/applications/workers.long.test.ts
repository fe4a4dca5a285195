/** The workers of an application on two real peers with the sandbox. The tests follow one application, so each depends on those before it. */

import assert from 'node:assert/strict'
import { readdirSync, writeFileSync } from 'node:fs'
import { familyOf, isEnding, readProcessFile } from '../../../../node/base/os/processes.ts'
import type { Status } from '../../../../node/index.ts'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import type { Daemon } from '../../../harness/daemons.ts'
import { until } from '../../../harness/fleet.ts'
import { freePort } from '../../../harness/free-port.ts'
import { Repository } from '../../../harness/repository.ts'
import { ask, BOUND_MS, Site } from '../rehearsal/daemon/site.ts'

const GUARD = 'constraints: [{ guard: { failedAbove: 0, unhealthyAbove: 0 } }]'
const USUAL = {
  name: 'Desk',
  command: 'node server.cjs',
  workers: '{ jobs: sh work.sh jobs, clock: { command: sh work.sh clock, label: clock=here } }',
  variables: '{ MODE: live }',
  data: '[data]',
  migrate: 'echo "migrated $UPSTART_VERSION" >> data/events',
  stopsWithin: '10m',
  hosts: 'each',
  rehearse: 'none',
  schedule: `{ when: immediately, ${GUARD} }`
}

const SERVER = `const fs = require('node:fs')
const routes = {
  '/': () => process.env.UPSTART_VERSION,
  '/events': () => fs.readFileSync('data/events'),
  '/hold': () => fs.writeFileSync('data/hold', ''),
  '/free': () => fs.rmSync('data/hold'),
  '/crash': () => process.exit(1)
}
require('node:http').createServer((request, response) => response.end(routes[request.url]?.())).listen(process.env.PORT)
`

/** Its last job lasts for as long as `data/hold` exists. Like many workers, it refuses to start while its pid file exists. */
const WORKER = `test -e $1.pid && { echo "another worker is running" >&2; exit 1; }
echo $$ > $1.pid
trap 'stop=1' TERM
echo "$MODE in $PWD"
echo "$1 $UPSTART_VERSION started" >> data/events
while test -z "$stop"; do sleep 0.2; done
echo "$1 $UPSTART_VERSION stopping" >> data/events
while test -e data/hold; do sleep 0.2; done
echo "$1 $UPSTART_VERSION finished" >> data/events
rm -f $1.pid
`

describe('the workers of an application', function () {
  this.timeout(900_000)
  let site: Site
  let app: Repository
  let b: Daemon
  const ports = { a: 0, b: 0 }
  const environment = { ...process.env }

  before(async function () {
    if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
    site = await Site.create()
    Object.assign(process.env, { UPSTART_SETTLE: '100ms', XDG_CACHE_HOME: site.at('cache') })
    const start = async (name: 'a' | 'b', labels: object): Promise<Daemon> => {
      ports[name] = await freePort()
      writeFileSync(site.at(`${name}.yaml`), JSON.stringify({ labels }))
      const flags = ['--proxy', `Desk=127.0.0.1:${ports[name]}`, '--config', site.at(`${name}.yaml`)]
      return await site.start(name, flags, undefined, { UPSTART_TEST_SPEED: '10' })
    }
    await start('a', { clock: 'here' })
    b = await start('b', {})
    await site.until('the peers have met', ({ peers }) => peers.length === 2)
    await site.upstart('roster --group g')
    app = new Repository(site.at('desk'))
    await deploy()
  })
  after(async () => {
    for (const name of ['UPSTART_SETTLE', 'XDG_CACHE_HOME'])
      if (environment[name] === undefined) delete process.env[name]
      else process.env[name] = environment[name]
    await site?.close()
  })

  let commits = 0
  function deploy(changed: Partial<typeof USUAL> = {}, { code = 0, worker = WORKER } = {}): Promise<string> {
    const settings = Object.entries({ ...USUAL, ...changed }).map(([key, value]) => `${key}: ${value}\n`)
    commits += 1
    app.commit(`Release ${commits}`, {
      'upstart-service.yaml': settings.join(''),
      'server.cjs': `${SERVER}// ${commits}\n`,
      'work.sh': worker
    })
    return site.upstart('deploy desk', code)
  }
  const get = (path: string, host: 'a' | 'b' = 'b') => ask(ports[host], 'GET', path)
  const post = (path: string) => ask(ports.b, 'POST', path)
  const readEvents = async (): Promise<string[]> => (await get('/events')).trim().split('\n')
  /** Waits until the events on `b` end with these. */
  const untilEvents = (...last: string[]) =>
    until(`the last events are ${last}`, async () => `${await readEvents()}`.endsWith(`${last}`), BOUND_MS, readEvents)
  const listStates = ({ peers }: Status, host: string): string =>
    `${peers.find(({ name }) => name === host)?.workers?.['Desk']?.map(({ name, state }) => `${name} ${state}`)}`
  const findWorkers = ({ process: { pid } }: Daemon): number[] =>
    familyOf(pid!).filter((one) => readProcessFile(one, 'cmdline').startsWith('sh\0work.sh\0'))

  it("Y39: a worker runs where its label allows, in the service's environment, and status and logs show it", async () => {
    const status = await site.client.status()
    assert.deepEqual([listStates(status, 'a'), listStates(status, 'b')], ['jobs running,clock running', 'jobs running'])
    assert.match(await site.upstart('status'), /^Desk +clock +running +a \S+\nDesk +jobs +running +a \S+, b \S+$/m)
    const logs = await site.upstart('logs Desk --data a --no-follow')
    assert.match(logs, /worker clock Desk@1 {2}live in \/application\/files\/object$/m)
  })

  it('Y39: the web process serves while a worker finishes, and the release keeps what that job writes', async () => {
    await post('/hold')
    // The usual migration changes the events, and so would halt the rehearsal.
    const deployed = deploy({ rehearse: 'all', migrate: '"true"' })
    await Promise.race([deployed, untilEvents('jobs 1 stopping')])
    await site.until('the status shows the stop', (status) => listStates(status, 'b') === 'jobs stopping')
    assert.match(await site.upstart('status'), /serving, while its workers finish their jobs/)
    assert.equal(await get('/'), '1')
    await assert.rejects(post('/crash'))
    // A request fails if it arrives before the peer has noticed the exit.
    await until('it serves again', async () => (await get('/').catch(String)) === '1', BOUND_MS)
    await post('/free')
    assert.match(await deployed, /^checked: a rehearsal/m)
    await untilEvents('jobs 1 started', 'jobs 1 stopping', 'jobs 1 finished', 'jobs 2 started')
  })

  it('Y39: a worker that is killed starts again despite its pid file, and outlives a crash of the web process', async () => {
    process.kill(findWorkers(b)[0]!, 'SIGKILL')
    await untilEvents('jobs 2 started', 'jobs 2 started')
    const [worker] = findWorkers(b)
    await assert.rejects(post('/crash'))
    await site.until('the crash is known', ({ peers }) => peers.some(({ health }) => health?.['Desk']?.version === 2))
    await untilEvents('jobs 1 finished', 'jobs 2 started', 'jobs 2 started')
    assert.equal(findWorkers(b)[0], worker)
  })

  it('Y39: in a restart, the web process does not wait for a job, but the new worker and the command do', async () => {
    await post('/hold')
    const restarted = site.upstart('restart Desk')
    await untilEvents('jobs 2 stopping')
    await site.until('both web processes have restarted', ({ peers }) =>
      peers.every(({ restarts }) => restarts?.[0]?.outcome === 'done')
    )
    await post('/free')
    assert.match(await restarted, /serves, and the worker jobs is/)
    await untilEvents('jobs 2 stopping', 'jobs 2 finished', 'jobs 2 started')
  })

  it('Y39: the old workers start again if the upgrade is aborted while they finish, or if its migration fails', async () => {
    await post('/hold')
    // Only `b` has the file, so `a` may install this version.
    const deployed = deploy({}, { code: 4 })
    await untilEvents('jobs 2 stopping')
    await site.upstart('abort 3 --root root.json --sign me --peer', 0, site.fleet.bootstrap[0]!)
    await deployed
    await site.until('b has given up', ({ peers }) => peers.every(({ objects }) => objects['Desk']?.phase === 'idle'))
    assert.equal(await get('/'), '2')
    await post('/free')
    await untilEvents('jobs 2 stopping', 'jobs 2 finished', 'jobs 2 started')

    const earlier = (await readEvents()).length
    await deploy({ migrate: '"false"', schedule: '{ when: immediately, constraints: [] }' }, { code: 3 })
    await until('the worker has started again', async () => (await readEvents()).length === earlier + 3, BOUND_MS)
    await untilEvents('jobs 2 stopping', 'jobs 2 finished', 'jobs 2 started')
  })

  it('Y39: a worker that outlasts "stopsWithin" is killed, and deploy says so', async () => {
    await deploy({ stopsWithin: '1s' })
    await post('/hold')
    assert.match(
      await deploy(),
      /the worker jobs of Desk was killed on .*\bb\b.* 1s after its stop signal.*"stopsWithin"/
    )
    await untilEvents('jobs 5 stopping', 'migrated 6', 'jobs 6 started')
    await post('/free')
  })

  it('Y39: a worker that keeps crashing halts its own version while the web process serves, but not the correction', async () => {
    const schedule = `{ when: { canary: { count: 1, soak: 1h } }, ${GUARD} }`
    const said = await deploy({ schedule }, { code: 5, worker: 'echo "Error: no queue" >&2; exit 1' })
    assert.match(said, /has the worker \w+, which keeps crashing: .*no queue/)
    assert.deepEqual([await get('/', 'a'), await get('/', 'b')].sort(), ['6', '7'])
    const { halts, fleetProblems } = await site.client.status()
    assert.deepEqual([halts?.[0]?.version, halts?.[0]?.cause], [7, 'unhealthy'])
    assert.equal(fleetProblems?.find(({ kind }) => kind === 'unhealthy')?.facts['symptom'], 'worker')
    assert.match(await deploy({ workers: '{ mail: sh work.sh mail }' }), /corrects version 7/)
    await untilEvents('migrated 8', 'mail 8 started')
  })

  it('Y39: a rollback has the workers of the version that it restores', async () => {
    await site.upstart('undo Desk')
    await site.untilRuns('Desk', 9)
    await untilEvents('mail 8 finished', 'jobs 9 started')
  })

  it('Y39: a peer that stops serves until its workers have finished, and a killed peer leaves none behind', async () => {
    const { processes } = site.fleet
    await post('/hold')
    const stopped = processes.stop(b, 'SIGTERM')
    await untilEvents('jobs 9 stopping')
    await post('/free')
    await stopped
    writeFileSync(site.at('b.yaml'), JSON.stringify({ labels: { clock: 'here' } }))
    await processes.restart(b)
    await site.until('the new label counts', (status) => listStates(status, 'b') === 'jobs running,clock running')
    assert.ok((await readEvents()).includes('jobs 9 finished'))

    const workers = findWorkers(b)
    await processes.stop(b, 'SIGKILL')
    await until('the workers have exited', () => workers.every(isEnding), BOUND_MS)
    await processes.restart(b)
    await until(
      'both start again',
      async () => `${await readEvents()}`.match(/clock 9 started/g)?.length === 2,
      BOUND_MS
    )
  })

  it('Z12: an export has a unit for each worker of its host', async () => {
    await site.fleet.processes.stop(site.fleet.daemons[0]!, 'SIGTERM')
    const said = await site.upstart('leave --data a --export out --root root.json')
    assert.match(said, /enable --now \S+desk-exported\.service \S+-jobs\.service \S+-clock\.service/)
    assert.equal(readdirSync(site.at('out')).filter((name) => name.endsWith('.service')).length, 3)
  })
})
