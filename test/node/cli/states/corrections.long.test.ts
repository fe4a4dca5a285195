/** What a correction and its rollback do on each kind of peer, which the table of states does not look at. */

import assert from 'node:assert/strict'
import { globSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { freePort } from '../../../harness/free-port.ts'
import { CLASS, correctSources, NOTE, PROGRAM, RELEASE } from './services.ts'
import { StuckFleet } from './stuck-fleet.ts'

interface Code {
  /** The column that the release's migration adds, in addition to those of earlier releases. */
  columns?: string
  path?: string
  schedule?: string
  /** Whether the service exits at its start, or at its first request. */
  exits?: 'at once' | 'later'
}

/** A service that records each of its starts. Its "database" is a list of columns, and `revert` restores those of the older code. */
const release = (name: string, { columns = '', path = '/', schedule = 'immediately', exits }: Code = {}) => ({
  'upstart-service.yaml': `name: Web
command: node web.mjs
hosts: each
data: [starts.txt, columns.txt, poison.txt]
migrate: cmp -s columns columns.txt || cp columns columns.txt
revert: cp "$UPSTART_PREVIOUS_CODE/columns" columns.txt
schedule: ${schedule}
rehearse: none
`,
  columns,
  'web.mjs': `import { appendFileSync, existsSync } from 'node:fs'
import { createServer } from 'node:http'
if (${exits === 'at once'} || (${exits === 'later'} && existsSync('poison.txt'))) process.exit(1)
appendFileSync('starts.txt', '${name} ')
createServer(({ url }, response) => {
  if (url === '/poison') process.exit(appendFileSync('poison.txt', '') ?? 1)
  response.end(url === '${path}' ? '${name}' : \`${name} lacks \${url}\`)
}).listen(process.env.PORT, '127.0.0.1')
`
})

const adapter = (path: string): string => `import { HttpSimulation } from 'upstart-peer/http'
export default class Adapter extends HttpSimulation {
  async fetch(request: Request) {
    return await this.next(new Request(new URL('${path}', request.url), request))
  }
}
`

describe('a correction', function () {
  this.timeout(900_000)
  const fleet = new StuckFleet()
  const versionOn = (name: string): number => fleet.status(name).objects['Web']!.version
  const read = (name: string, file: string): string =>
    readFileSync(globSync(join(fleet.dataOf(name), `objects/Web/*/files/object/${file}`))[0]!, 'utf8').trim()
  const untilRuns = async (version: number, ...names: string[]): Promise<void> => {
    for (const name of names) {
      await fleet.until(`${name} runs version ${version}`, () => fleet.runs(name, RELEASE, version))
      await fleet.until(
        'the old state is gone',
        () => globSync(join(fleet.dataOf(name), 'objects/Web/*/')).length === 1
      )
    }
  }
  const untilKnown = (condition: (versions: number[]) => boolean): Promise<void> =>
    fleet.until('a knows that', () =>
      condition(fleet.status().peers.map(({ objects }) => objects['Web']?.version ?? 0))
    )
  const get = async (port: number, path = '/'): Promise<string> =>
    await (await fetch(`http://127.0.0.1:${port}${path}`)).text()
  async function deploy(sources: Record<string, string>, flags = ''): Promise<string> {
    fleet.write('web', sources)
    return (await fleet.upstart(`deploy web ${flags}`.trim())).outcome
  }

  it('U34: reaches each kind of peer with one restart, and its rollback restores the last good version', async () => {
    const names = ['a', 'b', 'c', 'd']
    for (const name of names) await fleet.start(name)
    await deploy(release('good', { columns: 'id' }))
    await untilRuns(1, ...names)
    for (const name of ['b', 'd']) await fleet.upstart(`hold ${name}`, name)
    await deploy(release('faulty', { columns: 'id due' }), '--for 1s')
    await untilRuns(2, 'a', 'c')
    await fleet.upstart('hold c', 'c')
    await fleet.upstart('abort 2')
    await untilKnown((versions) => versions.filter((one) => one === 2).length === 2)
    await deploy(release('worse', { columns: 'id due', exits: 'at once' }))
    await deploy(release('fixed', { columns: 'id due' }), '--for 1s')
    assert.match(
      fleet.said,
      /rollback restores version 1.*corrects versions 2.*3.*version 2 on a \S+ c \S+\nnote: without a sandbox/s
    )
    await fleet.upstart('unhold b')
    await untilRuns(4, 'a', 'b')
    // The failed start of version 3 has restarted the faulty version once.
    const look = () => names.map((name) => `${read(name, 'starts.txt')}: ${read(name, 'columns.txt')}`)
    assert.deepEqual(look(), [
      'good faulty faulty fixed: id due',
      'good fixed: id due',
      'good faulty: id due',
      'good: id'
    ])

    await fleet.upstart('undo')
    for (const name of ['c', 'd']) await fleet.upstart(`unhold ${name}`)
    await untilRuns(5, ...names)
    assert.deepEqual(look(), [
      'good faulty faulty fixed good: id',
      'good fixed good: id',
      'good faulty good: id',
      'good: id'
    ])
  })

  it('U34: has a canary, and does not wait for it on a member that keeps that canary from its permit', async () => {
    const port = await freePort()
    const constraints = '[{ rolling: { by: group, unavailable: 1 } }, { guard: { failedAbove: 0, unhealthyAbove: 0 } }]'
    const schedule = `{ when: { canary: { where: { role: canary }, soak: 1s } }, constraints: ${constraints} }`
    await fleet.start('a', { group: 'a', labels: { role: 'canary' } })
    await fleet.start('b', { group: 'a', proxy: [`Web=127.0.0.1:${port}`] })
    await fleet.start('c')
    await fleet.until('a knows all', () => fleet.status().peers.length === 3)
    await fleet.upstart('roster --group a')
    await deploy(release('good'))
    await untilRuns(1, 'a', 'b', 'c')
    for (const name of ['a', 'c']) await fleet.upstart(`hold ${name}`, name)
    await deploy(release('faulty', { exits: 'later' }), '--for 1s')
    await untilRuns(2, 'b')
    await get(port, '/poison')
    await fleet.until('the version halts', () => fleet.status().halts!.length > 0)
    await deploy(release('fixed', { schedule }), '--for 1s')
    await fleet.upstart('unhold c')
    await untilRuns(3, 'b')
    await fleet.until('c waits for the canary', () => fleet.status('c').objects['Web']!.why?.kind === 'domains')
    assert.equal(versionOn('c'), 1)
    await fleet.upstart('unhold a')
    await untilRuns(3, 'a', 'c')
  })

  it('U34: is not needed to repair a good release that is down, although nothing can be rehearsed', async function () {
    if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
    const port = await freePort()
    await fleet.start('a', { sandbox: undefined, proxy: [`Web=127.0.0.1:${port}`] })
    await deploy(release('good', { exits: 'later' }))
    await fleet.until('the release has been steady', async () => {
      for (let count = 0; count < 20; count++) await get(port)
      return (fleet.status().peers[0]!.traffic?.['Web']?.served ?? 0) >= 100
    })
    await get(port, '/poison')
    await fleet.until('it keeps crashing', () => fleet.status().objects['Web']!.crashes! > 2)
    assert.equal(fleet.status().log[0]!.standing, 'good')
    const sources = release('fixed', { columns: 'id' })
    const rehearsed = sources['upstart-service.yaml'].replace('rehearse: none', '')
    assert.equal(await deploy({ ...sources, 'upstart-service.yaml': rehearsed }), 'done')
    assert.deepEqual([await get(port), fleet.status().log[1]!.replaces], ['fixed', []])
  })

  it("U34: gets past a faulty version that another service's version follows", async () => {
    await fleet.start('a')
    await fleet.start('b')
    await deploy(release('good'))
    await untilRuns(1, 'a', 'b')
    await fleet.upstart('hold b', 'b')
    assert.equal(await deploy(release('faulty', { exits: 'at once' })), 'rolled back')
    const parents = ['v1.upgrade', 'v2.upgrade']
    for (const version of [1, 2]) await fleet.upstart(`fetch ${version} -o v${version}.upgrade`)
    await fleet.upstart(`inject ${await fleet.pack(CLASS.directory, CLASS.first(3), parents)}`)
    await deploy(release('fixed'), '--for 1s')
    await untilRuns(4, 'a')
    await fleet.upstart('undo Web')
    await fleet.upstart('unhold b')
    await untilRuns(5, 'a', 'b')
    assert.deepEqual([read('a', 'starts.txt'), read('b', 'starts.txt')], ['good good fixed good', 'good'])
  })

  it('U34: replaces the adapter of the faulty version, or drops it', async () => {
    const old = await freePort()
    const newer = await freePort()
    await fleet.start('a', { proxy: [`Web=127.0.0.1:${old}`, `Web@2=127.0.0.1:${newer}`] })
    await deploy(release('good'))
    const adapters = { 'past.ts': adapter('/wrong'), 'future.ts': adapter('/') }
    await deploy({ ...release('faulty', { path: '/v2' }), ...adapters }, '--past web/past.ts --future web/future.ts')
    assert.equal(await get(old), 'faulty lacks /wrong')
    await fleet.upstart('abort 2')
    assert.equal(
      await deploy(
        { ...release('fixed', { path: '/v2' }), 'past.ts': adapter('/v2') },
        '--past web/past.ts --future web/future.ts'
      ),
      'done'
    )
    assert.deepEqual([await get(old), await get(newer, '/v2'), await get(newer)], ['fixed', 'fixed', 'fixed lacks /'])
    await fleet.upstart('undo')
    await untilRuns(4, 'a')
    assert.deepEqual([await get(old), await get(old, '/x'), await get(newer, '/v2')], ['good', 'good lacks /x', 'good'])

    await deploy(release('plain'), '--old-api')
    assert.deepEqual([await get(old), await get(old, '/x')], ['plain', 'plain lacks /x'])
    await deploy(release('broken', { path: '/v2', exits: 'at once' }), '--past web/past.ts')
    rmSync(fleet.path('web/past.ts'))
    assert.equal(await deploy(release('reverted'), '--old-api'), 'done')
    assert.deepEqual([await get(old), await get(old, '/x')], ['reverted', 'reverted lacks /x'])
  })

  for (const service of [CLASS, PROGRAM])
    it(`C38, L27: of ${service.kind} needs no "undo" if no peer has installed the faulty version`, async () => {
      await fleet.start('a')
      const first = await fleet.install(service)
      await fleet.upstart(
        `inject ${await fleet.pack(service.directory, service.second(2, 1, ['start'], 'text'), [first])}`
      )
      await fleet.until('it has failed', () => fleet.status().objects[service.name]!.failed.length > 0)
      await fleet.untilAllRun(service, 1)
      const listAttempts = (): string[] => globSync(join(fleet.dataOf('a'), 'objects', service.name, '*/'))
      await fleet.until('the attempt is gone', () => listAttempts().length === 1)
      const before = listAttempts()
      correctSources(fleet.path((await fleet.upstart('init --again 2')).directory))
      assert.equal((await fleet.upstart('deploy --dry-run')).forecast.state, 'moving')
      assert.equal(fleet.status().head.version, 2)

      await fleet.upstart('pause')
      await fleet.upstart('deploy --for 1s')
      await fleet.upstart('pause 4')
      await fleet.upstart(`resume ${fleet.status().pauses.find(({ target }) => target === null)!.hash}`)
      await fleet.untilAllRun(service, 3)
      assert.deepEqual(listAttempts(), before)
      const peer = () => fleet.peers.get('a')!
      const readAt = (version: number) =>
        peer().call({ class: 'Cart', version, method: 'get', args: [], to: { peer: peer().id } })
      const checkCallers = async (): Promise<void> => {
        for (const version of service === CLASS ? [1, 2, 3] : []) assert.equal(await readAt(version), NOTE)
      }
      await checkCallers()
      await fleet.start('a')
      await fleet.untilAllRun(service, 3)
      await checkCallers()
      await fleet.upstart('resume')
      await fleet.untilAllRun(service, 4)
      assert.equal(fleet.status().log.at(-1)!.rollback, true)
    })

  it('C38: of a version that a peer has installed since "init" is refused until that version is rolled back', async () => {
    await fleet.start('a')
    const first = await fleet.install(PROGRAM)
    await fleet.upstart('pause')
    await fleet.upstart(`inject ${await fleet.pack('web', PROGRAM.second(2, 1, [], 'text'), [first])}`)
    await fleet.until('the rollback is known', () => fleet.status().log.at(-1)!.rollback === true)
    await fleet.upstart('init --again 2')
    await fleet.upstart('resume')
    await fleet.untilAllRun(PROGRAM, 2)
    const { name, remedy } = (await fleet.run(['deploy'])).error
    assert.deepEqual([name, fleet.status().head.version], ['StaleParent', 2])
    await fleet.follow(remedy[0])
    await fleet.untilAllRun(PROGRAM, 4)
  })
})
