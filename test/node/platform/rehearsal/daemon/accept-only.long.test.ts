/** SPEC L23, L24 on real peers, one of which runs the previous release. The tests follow one roll-out, so each depends on those before it. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { trySandbox } from '../../../../../node/peer/processes/sandbox.ts'
import { listHalting, listOpenFindings } from '../../../../../node/peer/status/report/rehearsal-status.ts'
import { unlessCode } from '../../../../../src/error-codes.ts'
import { until } from '../../../../harness/fleet.ts'
import { freePort } from '../../../../harness/free-port.ts'
import { previousDaemon } from '../../../../harness/frozen-release.ts'
import { ask, BOUND_MS, Site } from './site.ts'

const readProcess = (path: string): string =>
  unlessCode(() => readFileSync(`/proc/${path}`, 'utf8'), '', 'ENOENT', 'ESRCH')

describe('upstart accept --only, with a migration that truncates amounts', function () {
  this.timeout(600_000)
  let site: Site

  before(async function () {
    if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
    Object.assign(process.env, { UPSTART_SETTLE: '2s' })
    site = await Site.create()
    await site.copyJournal()
    await site.edit('journal/v2/migrate.mjs', 'round(cents * 100)', 'floor(cents) * 100')
    // Without a guard, each peer decides by its own rehearsal alone.
    await site.edit('journal/v2/upgrade.ts', 'guard({ failedAbove: 0 })', '')
    const ports = [await freePort(), await freePort()]
    const proxy = (at: number) => ['--proxy', `Journal@1=127.0.0.1:${ports[at]}`]
    await site.start('a', proxy(0))
    await site.start('old', proxy(1), previousDaemon())
    await site.until('the peers know each other', ({ peers }) => peers.some(({ name }) => name === 'old'))
    await site.upstart('deploy journal/v1')
    for (const port of ports) {
      await ask(port, 'PUT', '/entries/first', { euros: 12.34 })
      for (const path of ['/entries/first', '/entries']) await ask(port, 'GET', path)
    }
    await site.upstart('hold old')
  })
  after(async () => {
    delete process.env['UPSTART_SETTLE']
    await site?.close()
  })

  const untilOpen = (ranks: string) =>
    site.until(
      `the open findings are: ${ranks}`,
      (status) => [...new Set(listOpenFindings(listHalting(status, 2)).map(({ rank }) => rank))].join() === ranks
    )
  const listCommands = async (): Promise<string[]> => {
    const { fleetProblems } = await site.client.status()
    const { remedy } = fleetProblems!.find(({ kind }) => kind === 'rehearsal-finding')!
    return remedy!
      .filter(({ action }) => action === 'accept')
      .map(({ steps }) => steps[0]!.command!.argv.slice(1).join(' '))
  }

  async function killRehearsal(): Promise<void> {
    const { pid } = site.fleet.daemons[0]!.process
    const find = () =>
      readProcess(`${pid}/task/${pid}/children`)
        .split(' ')
        .find((child) => readProcess(`${child}/cmdline`).includes('rehearsal-main'))
    await until('the rehearsal has a process', () => find() !== undefined, BOUND_MS)
    process.kill(Number(find()), 'SIGKILL')
  }

  it('waits for the operator if the rehearsal is killed, and rolls nothing back', async () => {
    const [said] = await Promise.all([site.upstart('deploy journal --undo-on-failure', 5), killRehearsal()])
    assert.match(
      said,
      /cause: .*not compared in full.*upstart retry 2.*upstart accept 2 --only Journal:not-compared:error --wait/s
    )
    const { head, fleetProblems } = await site.client.status()
    assert.deepEqual([head.version, fleetProblems!.some(({ kind }) => kind === 'rehearsal-incomplete')], [2, true])
  })

  it('ranks the findings of the next rehearsal, and sends nothing for a wrong id', async () => {
    await site.upstart('retry 2')
    await untilOpen('data,values')
    const details = await site.upstart('findings --data a')
    for (const text of [details, await site.upstart('status')]) assert.match(text, /lost data: 1, changed values: \d/)
    assert.doesNotMatch(details, /upgrade\.ts/)
    assert.match(await site.upstart('accept 2 --only Journal:lost:nothing', 3), /nothing was sent/)
    assert.match(await site.upstart('accept 2 --only $(id)', 2), /not the id of a finding/)
  })

  it('still halts for the lost data once the changed values are accepted', async () => {
    const open = listOpenFindings(listHalting(await site.client.status(), 2))
    const acceptAll = (some: typeof open): string => `accept 2 --only ${some.map(({ id }) => id).join(' ')} --wait`
    assert.deepEqual(await listCommands(), [acceptAll(open)])
    const values = acceptAll(open.filter(({ rank }) => rank === 'values'))
    assert.match(await site.upstart(values, 3), /cause: table entries/)
    await untilOpen('data')
    assert.match(await site.upstart(values.replace(' --wait', '')), /already accepted/)
    assert.match(await site.upstart('history'), /upgrade 2 are accepted \(only Journal:response:/)
  })

  it('takes the acceptance from a file, also at a peer of the previous release', async () => {
    await site.upstart((await listCommands())[0]!.replace('--wait', '--out acceptance.json'))
    await site.upstart(`inject acceptance.json --peer ${site.fleet.daemons[1]!.addresses[0]}`)
    await site.until('a runs version 2', ({ objects }) => objects['Journal']!.version === 2)
    await site.upstart('unhold old')
    assert.match(await site.upstart('wait 2'), /runs on 2 of 2 peers/)
  })

  it('reaches a late peer, whose data directory the previous release can still open', async () => {
    await site.upstart('pause')
    const late = await site.start('late')
    const client = await site.fleet.client(late.addresses)
    await until('it has both acceptances', async () => (await client.history()).acceptances?.length === 2, BOUND_MS)
    await site.fleet.processes.stop(late, 'SIGTERM')
    const downgraded = await site.start('late', [], previousDaemon())
    const { peer, alarms } = await (await site.fleet.client(downgraded.addresses)).status()
    assert.deepEqual([peer, alarms], [late.peer, []])
  })
})
