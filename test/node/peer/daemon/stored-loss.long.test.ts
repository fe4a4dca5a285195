/** SPEC J3, D7, D44: this release continues with the deleted files that an earlier release recorded. The tests continue each other. */

import assert from 'node:assert/strict'
import { readFileSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import type { Client } from '../../../../node/index.ts'
import { LiveFleet, until } from '../../../harness/fleet.ts'
import { FrozenRelease, releasesSince } from '../../../harness/frozen-release.ts'
import { findDatabase, LOSS_ENTRIES, startLossPeer } from '../../../rigs/release-fixtures/loss.ts'
import { inProcess } from '../../cli/in-process.ts'
import { ask } from '../../platform/rehearsal/daemon/site.ts'

for (const name of releasesSince('0.4.0-538c682e'))
  describe(`the deleted files that release ${name} recorded (SPEC J3, D7; real peers)`, function () {
    this.timeout(300_000)
    let release: FrozenRelease
    let fleet: LiveFleet
    let client: Client
    let port: number
    const file = (path: string): string => join(release.file('loss'), path)
    const run = (line: string) => inProcess(file('.'), [...line.split(' '), '--data', 'peer'], 'upstart')
    const findLoss = async () => (await client.status()).fleetProblems!.find(({ kind }) => kind === 'deleted')

    before(async () => {
      release = new FrozenRelease(name, ['loss'])
      fleet = LiveFleet.in(file('.'))
      port = await startLossPeer(fleet.processes, { ...release.present, directory: file('.') })
      client = await fleet.client(fleet.daemons[0]!.addresses)
      await until('the loss is reported', async () => (await findLoss()) !== undefined, 120_000)
    })
    after(async () => {
      await fleet.close()
      release.remove()
    })

    it('D44: the program waits for the operator, and the copy has every acknowledged write', async () => {
      const { fleetProblems } = JSON.parse(readFileSync(file('answers.json'), 'utf8')).status
      const stored = fleetProblems.find(({ kind }: { kind: string }) => kind === 'deleted')
      const loss = await findLoss()
      assert.equal(loss!.key, stored.key)
      assert.match((await run('rescue Journal')).error, /--use-copy/)
      assert.deepEqual(findDatabase(file('peer')), [])

      const { out, error } = await run('rescue Journal --use-copy --for 2m --json')
      assert.equal(JSON.parse(out).outcome, 'rescued', out + error)
      await until('the program serves', async () => (await client.status()).objects['Journal']!.serving, 120_000)
      for (const [entry, euros] of Object.entries(LOSS_ENTRIES))
        assert.equal(JSON.parse(await ask(port, 'GET', `/entries/${entry}`)).result.euros, euros)
      await until('the problem has ended', async () => (await findLoss()) === undefined, 120_000)
    })

    it('D44: a backup is compared with the last complete backup of that release', async () => {
      // A running peer would refuse the backup, because the program has the database open.
      await fleet.processes.stop(fleet.daemons[0]!, 'SIGTERM')
      const [database] = findDatabase(file('peer')).sort()
      renameSync(database!, `${database}.moved`)
      assert.match((await run('backup later')).error, /Journal lacks journal\.db/)
    })
  })
