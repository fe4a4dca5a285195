/**
 * `migrateOnce` on three real peers (SPEC L40 to L45). A directory outside of the service stands for the shared database. Each test
 * depends on those before it.
 */
import assert from 'node:assert/strict'
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Status } from '../../../node/index.ts'
import { NO_SANDBOX, until } from '../../harness/fleet.ts'
import { type Till, TillFleet } from '../../harness/till-fleet.ts'
import { Traffic } from '../daemon/rehearsal/site.ts'

const BOUND_MS = 300_000

const migration = (release: number, column: string): string => `const fs = require('node:fs')
const at = (name) => process.env.DATABASE + '/' + name
fs.appendFileSync(at('runs'), '${release} ' + process.env.UPSTART_PEER + '\\n')
if (fs.existsSync(at('locked'))) {
  console.log('applying migration ${release}')
  console.error('Error: the table is locked')
  process.exit(1)
}
const finish = () => (fs.existsSync(at('slow')) ? setTimeout(finish, 50) : fs.writeFileSync(at('column'), '${column}'))
finish()
`

const server = (release: number, column: string): string => `const fs = require('node:fs')
require('node:http').createServer((request, response) => {
  if (request.url === '/orders' && fs.readFileSync(process.env.DATABASE + '/column', 'utf8') !== '${column}') response.statusCode = 500
  response.end('${release}')
}).listen(process.env.PORT)
`

describe('migrateOnce on real peers', function () {
  this.timeout(900_000)
  let fleet: TillFleet
  let database: string
  let [first, second, third] = [] as Till[] as [Till, Till, Till]

  before(async () => {
    fleet = new TillFleet()
    database = join(fleet.directory, 'database')
    mkdirSync(database)
    writeFileSync(join(database, 'runs'), '')
    await fleet.start([NO_SANDBOX, NO_SANDBOX, NO_SANDBOX], { UPSTART_TEST_SPEED: '5' })
    ;[first, second, third] = fleet.tills as [Till, Till, Till]
  })
  after(() => fleet.close())

  function commit(release: number, { column = 'total', soak = '1s' } = {}): void {
    const settings = [
      'name: Till\ncommand: node server.cjs\nhosts: each\nmigrateOnce: node migrate.cjs',
      `variables: { DATABASE: ${database} }\nschedule: { canary: { count: 1, soak: ${soak} } }\n`
    ]
    fleet.commitFiles(release, {
      'upstart-service.yaml': settings.join('\n'),
      'server.cjs': server(release, column),
      'migrate.cjs': migration(release, column)
    })
  }

  async function sign(expected: number, ...args: string[]): Promise<string> {
    const { code, out, error } = await fleet.sign(...args)
    assert.equal(code, expected, error + out)
    return error + out
  }

  /** Returns the hosts that have begun the migration of a release. */
  const listRuns = (release: number): Till[] =>
    readFileSync(join(database, 'runs'), 'utf8')
      .split('\n')
      .flatMap((line) => fleet.tills.filter(({ daemon }) => line === `${release} ${daemon.peer}`))
  const namesOf = (tills: Till[]): string[] => tills.map(({ name }) => name)
  const setFlag = (name: string): void => writeFileSync(join(database, name), '')
  const clearFlag = (name: string): void => rmSync(join(database, name))

  async function untilProblem(kind: string): Promise<NonNullable<Status['fleetProblems']>[number]> {
    const find = async () => (await fleet.status()).fleetProblems!.find((one) => one.kind === kind)
    let found: Awaited<ReturnType<typeof find>>
    const isListed = async (): Promise<boolean> => {
      found = await find()
      return found !== undefined
    }
    await until(`the status lists ${kind}`, isListed, BOUND_MS, async () => (await fleet.status()).fleetProblems)
    return found!
  }

  async function untilServed(release: number): Promise<void> {
    for (const till of fleet.online) await fleet.untilServes(till, release)
  }

  /** Deploys a release whose run goes on until the flag `slow` is cleared. */
  async function deploySlow(release: number): Promise<void> {
    setFlag('slow')
    commit(release)
    await sign(6, 'deploy', '--for', '1ms')
    await until('the run has begun', () => listRuns(release).length === 1, BOUND_MS)
  }

  it('L40: the chosen host runs the command once for the first release, and deploy says what it has not checked', async () => {
    commit(1)
    const out = await sign(0, 'deploy', '--migrate-on', second.name)
    assert.match(out, /checked: "migrateOnce" has succeeded on till-2/)
    assert.match(out, /not checked: the database, which is not copied or rehearsed/)
    assert.deepEqual(namesOf(listRuns(1)), [second.name])
  })

  it('L44: a failure halts the roll-out with its cause, and only migrate-again runs the command again', async () => {
    setFlag('locked')
    commit(2)
    const out = await sign(5, 'deploy', '--undo-on-failure')
    assert.match(out, /"migrateOnce" of Till 2 has failed on till-2/)
    assert.match(out, /the table is locked/)
    assert.match(out, /upstart migrate-again 2/)
    assert.match(await sign(3, 'retry', '2'), /upstart migrate-again 2/)
    for (const till of fleet.tills) assert.ok(await fleet.serves(till, 1))
    clearFlag('locked')
    await sign(0, 'migrate-again', '2')
    await untilServed(2)
    assert.deepEqual(namesOf(listRuns(2)), [second.name, second.name])
    assert.match(await sign(0, 'migrate-again', '2'), /has already succeeded; nothing was sent/)
    assert.ok((await fleet.status()).peers.every(({ rehearsals }) => rehearsals === undefined))
  })

  it('L43: after kill -9 during the run, its outcome is unknown, and the operator runs it on another host', async () => {
    await deploySlow(3)
    assert.match(await sign(3, 'migrate-again', '3'), /is still running on till-2/)
    await fleet.switchOff(second)
    assert.match((await untilProblem('migration-unknown')).fix, /upstart migrate-again 3/)
    clearFlag('slow')
    await fleet.switchOn(second)
    const isInterrupted = async () => (await fleet.status()).log[2]!.migrateOnce!.state === 'unknown'
    await until('the host has reported the interruption', isInterrupted, BOUND_MS)
    assert.equal((await fleet.upstart('wait', '3')).code, 5)
    assert.equal(listRuns(3).length, 1)
    await sign(0, 'migrate-again', '3', '--node', first.name)
    await untilServed(3)
    assert.deepEqual(namesOf(listRuns(3)), [second.name, first.name])
  })

  it('L44: a later release does not end a run, but stop-migration does', async () => {
    await fleet.switchOff(third)
    await deploySlow(4)
    commit(5)
    await sign(6, 'deploy', '--for', '1ms')
    assert.match((await untilProblem('migration-running')).fix, /upstart stop-migration 4/)
    assert.deepEqual(listRuns(5), [])
    await sign(0, 'stop-migration', '4')
    await until('the next run has begun', () => listRuns(5).length === 1, BOUND_MS)
    clearFlag('slow')
    await untilServed(5)
    assert.deepEqual(namesOf([...listRuns(4), ...listRuns(5)]), [first.name, first.name])
  })

  it('L41: a late host starts the release without the host that ran the command', async () => {
    await fleet.switchOff(first)
    await fleet.switchOn(third)
    await fleet.untilServes(third, 5)
    assert.equal(listRuns(5).length, 1)
    await fleet.switchOn(first)
    const isWhole = async () => (await fleet.upstart('wait', '5')).code === 0
    await until('all hosts are back', isWhole, BOUND_MS)
  })

  it('L43: a host that has restarted since the release does not begin the run without an order', async () => {
    await sign(0, 'pause')
    commit(6)
    await sign(5, 'deploy', '--migrate-on', third.name)
    await fleet.switchOff(third)
    await fleet.switchOn(third)
    await sign(0, 'resume')
    const isUnknown = async () => (await fleet.status()).log[5]!.migrateOnce!.state === 'unknown'
    await until('the host has declared the run unknown', isUnknown, BOUND_MS)
    assert.deepEqual(listRuns(6), [])
    await sign(0, 'migrate-again', '6', '--node', third.name)
    await untilServed(6)
    assert.deepEqual(namesOf(listRuns(6)), [third.name])
  })

  it('L45: failures of the old code are reported, nothing rolls back by itself, and undo needs --force', async () => {
    {
      await using _ = new Traffic(
        () => Promise.all(fleet.tills.map(async ({ port }) => (await fetch(`http://127.0.0.1:${port}/orders`)).text())),
        100
      )
      commit(7, { column: 'sum', soak: '1h' })
      const out = await sign(5, 'deploy', '--undo-on-failure')
      assert.match(out, /requests to the old code fail on the new schema/)
      assert.match(out, /upstart hasten 7/)
      const { head, fleetProblems } = await fleet.status()
      assert.equal(head.version, 7)
      assert.ok(!fleetProblems!.some(({ kind }) => kind === 'unhealthy'))
      await sign(0, 'hasten', '7')
      await untilServed(7)
    }
    // The canary may have left the old code before its failures were noticed.
    const baselines = (await fleet.status()).peers.map(({ traffic }) => traffic!['Till']?.baseline?.failed ?? 0)
    assert.ok(baselines.filter((failed) => failed === 0).length >= 2, `failures in the baselines: ${baselines}`)
    assert.match(await sign(1, 'undo'), /the old code has failed on the new schema[\s\S]*--force/)
    assert.match(await sign(0, 'undo', '--force'), /the database keeps its schema/)
    await untilServed(6)
    assert.deepEqual([listRuns(6).length, listRuns(7).length], [1, 1])
  })
})
