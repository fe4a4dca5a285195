/** The path from `upstart deploy` to a halt, on real peers. The tests follow one service, so each depends on those before it. */
import assert from 'node:assert/strict'
import { existsSync, globSync, statSync } from 'node:fs'
import { DatabaseSync } from 'node:sqlite'
import { trySandbox } from '../../../../../node/peer/processes/sandbox.ts'
import { freePort } from '../../../../harness/free-port.ts'
import { ask, Site, Traffic, useJournal } from './site.ts'

describe('upstart deploy, with a migration that truncates amounts', function () {
  this.timeout(600_000)
  let site: Site
  const ports: number[] = []
  let traffic: Traffic | undefined

  before(async function () {
    if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
    Object.assign(process.env, { UPSTART_SETTLE: '1s' })
    site = await Site.create()
    await site.copyJournal()
    ports.push(await freePort())
    await site.start('a', ['--proxy', `Journal@1=127.0.0.1:${ports[0]}`])
    await site.upstart('deploy journal/v1')
    await ask(ports[0]!, 'PUT', '/entries/first', { euros: 12.34 })
    traffic = new Traffic((step) => useJournal(ports[0]!, step))
    await traffic.more(20)
  })
  after(async () => {
    delete process.env['UPSTART_SETTLE']
    await Promise.resolve(traffic?.[Symbol.asyncDispose]()).finally(() => site?.close())
  })

  const first = async (): Promise<number> => JSON.parse(await ask(ports[0]!, 'GET', '/entries/first')).result.euros
  /** On a slow machine, the rehearsal takes so long that it reports its findings before its last steps. */
  const hasEndedEarly = async () => (await site.client.status()).peers[0]!.rehearsals!['Journal']!.isPartial === true

  it('halts before the commit, and shows counts and fields but no data', async () => {
    await site.edit('journal/v2/migrate.mjs', 'round(cents * 100)', 'floor(cents) * 100')
    const said = await site.upstart('deploy journal', 3)
    const remark = (await hasEndedEarly()) ? ', which left out its later steps' : ''
    assert.match(said, new RegExp(`^cause: .*euros.*found by the rehearsal on a${remark}\nfailed: `, 'ms'))
    assert.match(said, /upstart init --again 2.*upstart accept 2/s)
    const status = await site.client.status()
    assert.deepEqual([status.objects['Journal']!.version, await first()], [1, 12.34])
    const [daemon] = site.fleet.daemons
    const published = [said, JSON.stringify(status), JSON.stringify(await site.client.history()), ...daemon!.stderr]
    assert.doesNotMatch(published.join('\n'), /customer\d|12\.34\b/)
    assert.equal(existsSync(site.at('a/host/rehearsal')), false)
  })

  it("shows examples only with access to the peer's data directory, or with the operator key", async () => {
    const remote = `findings a --root root.json --peer ${site.fleet.bootstrap[0]} --sign`
    assert.equal(await site.upstart(`${remote} me`), await site.upstart('findings --data a'))
    await site.upstart('keygen other')
    assert.match(await site.upstart(`${remote} other`, 1), /the request for the findings/)
    assert.match(await site.upstart('findings --data a'), /customer\d|12\.34\b/)
    assert.equal(statSync(site.at('a/host/findings.sock')).mode & 0o077, 0)
  })

  it('goes on once the finding is accepted, and keeps the old state until it is discarded', async () => {
    const effect = 'any other finding still halts it'
    assert.match(await site.upstart('accept 2'), new RegExp(`${effect}\n {2}lost data: table entries`))
    await site.untilRuns('Journal', 2)
    assert.equal(await first(), 12)
    assert.match(await site.upstart('accept 2'), /no longer halt/)
    await site.until('the old state is reported', ({ peers }) => peers[0]!.previousStates?.length === 1)
    assert.match(await site.upstart('status --verbose'), /upstart discard Journal/)
    {
      using old = new DatabaseSync(globSync(site.at('a/previous/Journal/*/files/object/journal.db'))[0]!)
      assert.equal(old.prepare("SELECT euros FROM entries WHERE name = 'first'").get()!['euros'], 12.34)
    }
    await site.upstart('discard Journal --data a')
    assert.deepEqual(globSync(site.at('a/previous/Journal/*')), [])
  })
})

describe('what upstart deploy prints', function () {
  this.timeout(600_000)
  let site: Site
  before(async function () {
    if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
    site = await Site.create()
    await site.copyJournal()
  })
  after(() => site?.close())

  it('leaves a few lines after a success, and begins with the error of a migration that crashes', async () => {
    const port = await freePort()
    await site.start('a', ['--proxy', `Journal@1=127.0.0.1:${port}`])
    const success = await site.upstart('deploy journal/v1')
    assert.match(
      success,
      /^deploying Journal, version 1, .*\nnot checked: .*\nJournal is at http:.*\ndashboard: http:.*\nversion 1 runs on 1 of 1 peer\n$/
    )
    await ask(port, 'PUT', '/entries/first', { euros: 12.34 })
    await site.edit('journal/v2/migrate.mjs', 'round(cents * 100)', 'round(pennies * 100)')
    const halt = await site.upstart('deploy journal --settle 1s', 3)
    assert.match(halt, /^deploying .*\ncause: the migration failed\n {2}error: .*no such column: pennies/)
    assert.equal(halt.match(/no such column|the migration failed/g)!.length, 2, halt)
    assert.match(halt, /^failed: version 2 runs on 0 of 1 peer.*\n {2}fix: .*upstart init --again 2/m)
    assert.equal(halt.match(/upstart init/g)!.length, 1)
    assert.doesNotMatch(halt, /: 0\b/)
  })
})
