/**
 * `migrateOnce` on three real peers (SPEC L40 to L45). Two of them have a sandbox, if the machine provides one, and the address of the
 * database is a secret. Each test depends on those before it.
 */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { Status } from '../../../../node/index.ts'
import { NO_SANDBOX, until } from '../../../harness/fleet.ts'
import { Repository } from '../../../harness/repository.ts'
import { type Till, TillFleet } from '../../../harness/till-fleet.ts'
import { ContextFleet } from '../../cli/context-fleet.ts'
import { inProcess } from '../../cli/in-process.ts'
import { Traffic } from '../rehearsal/daemon/site.ts'

const BOUND_MS = 300_000

const migration = (release: number, column: string): string => `
const query = new URLSearchParams({ release: ${release}, peer: process.env.UPSTART_PEER, column: '${column}' })
console.log('applying migration ${release}')
fetch(process.env.DATABASE_URL + '/migrate?' + query).then(({ ok }) => {
  if (!ok) console.error('Error: the table is locked')
  process.exit(ok ? 0 : 1)
})
`

const server = (release: number, column: string): string => `
const readColumn = async () => (await fetch(process.env.DATABASE_URL + '/column')).text()
require('node:http').createServer(async (request, response) => {
  if (request.url === '/orders' && (await readColumn()) !== '${column}') response.statusCode = 500
  response.end('${release}')
}).listen(process.env.PORT)
`

/** Stands for a database server, whose schema is the name of one column. */
class Database {
  readonly runs: { release: number; peer: string }[] = []
  /** While this is `slow`, a migration waits. */
  mode: 'fast' | 'slow' | 'locked' = 'fast'
  #column = ''
  readonly server = createServer(async (request, response) => {
    const { pathname, searchParams } = new URL(request.url!, 'http://database')
    if (pathname === '/column') return response.end(this.#column)
    this.runs.push({ release: Number(searchParams.get('release')), peer: searchParams.get('peer')! })
    if (this.mode === 'locked') return response.writeHead(423).end()
    while (this.mode === 'slow' && !response.destroyed) await delay(50)
    if (!response.destroyed) this.#column = searchParams.get('column')!
    return response.end()
  })
}

describe('migrateOnce on real peers', function () {
  this.timeout(900_000)
  let fleet: TillFleet
  let secrets: string
  const database = new Database()
  let first: Till
  let second: Till
  let third: Till

  before(async () => {
    fleet = new TillFleet()
    await once(database.server.listen(0, '127.0.0.1'), 'listening')
    const { port } = database.server.address() as AddressInfo
    secrets = join(fleet.directory, 'till.env')
    writeFileSync(secrets, `DATABASE_URL=http://127.0.0.1:${port}\n`, { mode: 0o600 })
    const allowed = ['--allow', 'network', '--allow', secrets]
    await fleet.start([allowed, allowed, NO_SANDBOX], { UPSTART_TEST_SPEED: '5' })
    ;[first, second, third] = fleet.tills as [Till, Till, Till]
  })
  after(async () => {
    await fleet.close()
    database.server.close().closeAllConnections()
  })

  function commit(release: number, { column = 'total', soak = '1s' } = {}): void {
    const settings = [
      'name: Till\ncommand: node server.cjs\nhosts: each\ndatabase: none\nmigrateOnce: node migrate.cjs',
      `secrets: { file: ${secrets}, names: [DATABASE_URL] }\nneeds: { network: true }`,
      `schedule: { canary: { count: 1, soak: ${soak} } }\n`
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
    database.runs
      .filter((run) => run.release === release)
      .map(({ peer }) => fleet.tills.find(({ daemon }) => daemon.peer === peer)!)
  const namesOf = (tills: Till[]): string[] => tills.map(({ name }) => name)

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

  /** A command may ask any host, so a test goes on only when all of them know. */
  async function untilKnown(what: string, holds: (status: Status) => boolean): Promise<void> {
    for (const till of fleet.online) {
      const explain = async () => (await fleet.status([till])).fleetProblems
      await until(`${till.name} knows that ${what}`, async () => holds(await fleet.status([till])), BOUND_MS, explain)
    }
  }

  const untilRunIs = (release: number, state: string): Promise<void> =>
    untilKnown(`the run of release ${release} is ${state}`, ({ log }) => log[release - 1]?.migrateOnce?.state === state)

  const untilMissed = ({ name }: Till): Promise<void> =>
    untilKnown(`${name} is down`, ({ peers }) => peers.some((one) => one.name === name && one.missed))

  /** An order names the process of its host, so a command must not find the record of an earlier one. */
  async function switchOn(till: Till): Promise<void> {
    await fleet.switchOn(till)
    const { startId } = (await fleet.status([till])).peers.find(({ self }) => self)!
    await untilKnown(`${till.name} is back`, ({ peers }) => peers.some((one) => one.startId === startId && !one.missed))
  }

  async function untilServed(release: number): Promise<void> {
    for (const till of fleet.online) await fleet.untilServes(till, release)
  }

  /** Deploys a release whose run goes on until the database is fast again. */
  async function deploySlow(release: number): Promise<void> {
    database.mode = 'slow'
    commit(release)
    await sign(6, 'deploy', '--for', '1ms')
    await until('the run has begun', () => listRuns(release).length === 1, BOUND_MS)
    await untilRunIs(release, 'running')
  }

  it('L40: the chosen host runs the command once for the first release, and deploy says what it has not checked', async () => {
    commit(1)
    const out = await sign(0, 'deploy', '--migrate-on', second.name)
    assert.match(out, /checked: "migrateOnce" has succeeded on till-2/)
    assert.match(out, /not checked: the database, which is not copied or rehearsed/)
    assert.deepEqual(namesOf(listRuns(1)), [second.name])
  })

  it('L44: a failure halts the roll-out with its cause, and only migrate-again runs the command again', async () => {
    database.mode = 'locked'
    commit(2)
    const out = await sign(5, 'deploy', '--undo-on-failure')
    assert.match(out, /"migrateOnce" of Till 2 has failed on till-2/)
    assert.match(out, /the table is locked/)
    assert.match(out, /upstart migrate-again 2/)
    await untilRunIs(2, 'failed')
    assert.match(await sign(3, 'retry', '2'), /upstart migrate-again 2/)
    for (const till of fleet.tills) assert.ok(await fleet.serves(till, 1))
    database.mode = 'fast'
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
    database.mode = 'fast'
    await switchOn(second)
    await untilRunIs(3, 'unknown')
    assert.equal((await fleet.upstart('wait', '3')).code, 5)
    assert.equal(listRuns(3).length, 1)
    await sign(0, 'migrate-again', '3', '--host', first.name)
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
    database.mode = 'fast'
    await untilServed(5)
    assert.deepEqual(namesOf([...listRuns(4), ...listRuns(5)]), [first.name, first.name])
  })

  it('L41: a late host starts the release without the host that ran the command', async () => {
    await fleet.switchOff(first)
    await switchOn(third)
    await fleet.untilServes(third, 5)
    assert.equal(listRuns(5).length, 1)
  })

  it('L40: only the operator moves the runs away from an unreachable host', async () => {
    await untilMissed(first)
    commit(6)
    assert.match(await sign(1, 'deploy'), /ran on till-1.*cannot be reached[\s\S]*upstart deploy --migrate-on till-2/)
    assert.match(await sign(6, 'deploy', '--migrate-on', second.name), /not checked: .*the unreachable host/s)
    assert.deepEqual(namesOf(listRuns(6)), [second.name])
    await switchOn(first)
    await untilServed(6)
  })

  it('L43: a run that has not begun is unknown after a crash of its host, but outlasts a clean restart', async () => {
    await sign(0, 'pause')
    commit(7)
    await sign(5, 'deploy', '--migrate-on', third.name)
    await fleet.switchOff(third)
    await switchOn(third)
    await untilRunIs(7, 'unknown')
    await sign(0, 'migrate-again', '7', '--host', third.name)
    await fleet.switchOff(third, 'SIGTERM')
    await switchOn(third)
    assert.deepEqual(listRuns(7), [])
    await sign(0, 'resume')
    await untilServed(7)
    assert.deepEqual(namesOf(listRuns(7)), [third.name])
  })

  it('L45: failures of the old code are reported, nothing rolls back by itself, and undo needs --force', async () => {
    let behind: string[] = []
    {
      await using _ = new Traffic(
        () => Promise.all(fleet.tills.map(async ({ port }) => (await fetch(`http://127.0.0.1:${port}/orders`)).text())),
        100
      )
      commit(8, { column: 'sum', soak: '1h' })
      const out = await sign(5, 'deploy', '--undo-on-failure', '--migrate-on', first.name)
      assert.match(out, /requests to the old code fail on the new schema/)
      assert.match(out, /upstart hasten 8/)
      await untilKnown('the two hosts behind the canary fail', ({ peers }) => {
        const old = peers.filter(({ objects }) => objects['Till']!.version === 7)
        behind = old.map(({ peer }) => peer)
        return old.length === 2 && old.every(({ oldCodeFailures }) => oldCodeFailures !== undefined)
      })
      const { head, fleetProblems } = await fleet.status()
      assert.equal(head.version, 8)
      assert.ok(!fleetProblems!.some(({ kind, subject }) => kind === 'unhealthy' && subject.version === 7))
      await sign(0, 'hasten', '8')
      await untilServed(8)
    }
    // The canary may have left the old code before its failures were noticed.
    for (const till of fleet.tills.filter(({ daemon }) => behind.includes(daemon.peer))) {
      const { traffic } = (await fleet.status([till])).peers.find(({ self }) => self)!
      assert.equal(traffic!['Till']?.baseline?.failed ?? 0, 0)
    }
    assert.match(await sign(1, 'undo'), /the old code has failed on the new schema[\s\S]*--force/)
    assert.match(await sign(0, 'undo', '--force'), /the database keeps its schema/)
    await untilServed(7)
    assert.deepEqual(namesOf([...listRuns(7), ...listRuns(8)]), [third.name, first.name])
  })
})

describe('migrateOnce with a second signature', function () {
  this.timeout(300_000)

  it('L43: deploy says that a restart of the chosen host voids the signatures', async () => {
    const fleet = await ContextFleet.create()
    const cache = process.env['XDG_CACHE_HOME']
    process.env['XDG_CACHE_HOME'] = fleet.path('cache')
    try {
      await fleet.start('a')
      await fleet.upstart('keygen anna')
      await fleet.upstart('root rotate --release 2:anna.pub,.upstart/release.pub --sign .upstart/root -o next.json')
      await fleet.upstart('inject next.json')
      const app = new Repository(fleet.path('till'))
      const settings = 'name: Till\ncommand: serve\nhosts: each\ndatabase: none\nmigrateOnce: migrate\n'
      app.commit('Release 1', { 'upstart-service.yaml': settings, 'notes.txt': '' })
      const { code, out, error } = await inProcess(app.directory, ['deploy'], 'upstart')
      assert.equal(code, 5, error + out)
      assert.match(error + out, /if the host of "migrateOnce" restarts before the release is sent/)
    } finally {
      if (cache === undefined) delete process.env['XDG_CACHE_HOME']
      else process.env['XDG_CACHE_HOME'] = cache
      await fleet.close()
    }
  })
})
