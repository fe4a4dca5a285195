/** SPEC H15, L3: real peers that convert a state while its object serves. */
import assert from 'node:assert/strict'
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { allAt, LiveFleet, until } from '../../../harness/fleet.ts'

const SOURCES = join(import.meta.dirname, '../../../rigs/bench/pause')
const ENTRIES = 60_000
const AT_ONCE = 4000
const ROLLING = `import { defineUpgrade, immediately } from '${join(import.meta.dirname, '../../../../src/index.ts')}'
const schedule = { when: immediately(), constraints: [{ kind: 'rolling', by: 'group', unavailable: 1 }] }
export default defineUpgrade({ version: 2, description: 'by a form', classes: { Heap: { object: './heap.ts', schedule } } })`

describe('a peer that is killed while it converts the state of a serving object', function () {
  this.timeout(600_000)

  it('keeps serving the old version, converts the state again, and leaves nothing behind', async () => {
    const fleet = await LiveFleet.create()
    try {
      const daemon = await fleet.spawn('p0', 'g0', [])
      let client = await fleet.client(daemon.addresses)
      const call = (name: string, ...args: number[]) =>
        client.call({ class: 'Heap', version: 1, method: name, args, timeoutMs: 60_000 })
      await client.injectUpgrade(await fleet.pack('', join(SOURCES, 'v1')))
      for (let at = 0; at < ENTRIES; at += AT_ONCE) await call('store', at, at + AT_ONCE)
      await client.injectUpgrade(await fleet.pack('', join(SOURCES, 'form')))
      const state = join(fleet.directory, 'p0/objects/Heap')
      const attempts = () => readdirSync(state)
      /** Lists the files of an attempt, without SQLite's auxiliary files. */
      const filesOf = (attempt: string) =>
        readdirSync(join(state, attempt))
          .filter((name) => !name.startsWith('state.sqlite-'))
          .sort()
          .join()
      let changes = 0
      const isConverting = async () => {
        await call('change', changes)
        changes += 1
        return attempts().some((name) => filesOf(name) === '.input,files,state.sqlite')
      }
      await until('it converts', isConverting, 60_000)
      assert.equal((await client.status()).objects['Heap']!.phase, 'warming')
      await fleet.processes.stop(daemon)
      client = await fleet.client((await fleet.spawn('p0', 'g0', [])).addresses)
      await call('change', 0)
      changes += 1
      await until('version 2 rests', async () => allAt(await client.status(), 'Heap', 2, 1), 300_000)
      assert.equal(await call('changes', 0, ENTRIES), changes)
      await until('nothing is left', async () => attempts().map(filesOf).join(' ') === 'files,state.sqlite', 60_000)
    } finally {
      await fleet.close()
    }
  })
})

describe('a member of a group that cannot get its permit yet', function () {
  this.timeout(600_000)

  it('converts its state first, follows the changes through a pause, and upgrades with that copy', async () => {
    const fleet = await LiveFleet.create()
    try {
      const daemon = await fleet.spawn('p0', 'g0', [])
      const otherMember = await fleet.spawn('p1', 'g0')
      const client = await fleet.client(daemon.addresses)
      const call = (method: string, ...args: number[]) =>
        client.call({ class: 'Heap', version: 1, method, args, to: { peer: daemon.peer }, timeoutMs: 60_000 })
      const object = async () => (await client.status()).objects['Heap']!
      await fleet.rosters(client, 2)
      await client.injectUpgrade(await fleet.pack('', join(SOURCES, 'v1')))
      await until('both serve', async () => allAt(await client.status(), 'Heap', 1, 2), 60_000)
      await call('store', 0, AT_ONCE)
      await fleet.processes.stop(otherMember, 'SIGTERM')

      const source = join(fleet.directory, 'rolling')
      mkdirSync(source)
      writeFileSync(join(source, 'heap.ts'), `export { default } from '${join(SOURCES, 'form/heap.ts')}'`)
      writeFileSync(join(source, 'upgrade.ts'), ROLLING)
      await client.injectUpgrade(await fleet.pack('', source))
      let changes = 0
      const changesUntil = (what: string, holds: () => Promise<boolean>) =>
        until(what, () => call('change', changes++ % AT_ONCE).then(holds), 120_000, object)
      await changesUntil('it asks for its permit', async () => (await object()).why?.kind === 'permit')
      const state = join(fleet.directory, 'p0/objects/Heap')
      assert.ok(readdirSync(join(state, '2')).includes('state.sqlite'), 'the state is converted')

      await client.injectStatement(fleet.statement({ what: 'pause', target: null }))
      await changesUntil('it is paused', async () => (await object()).why?.kind === 'pause')
      await fleet.spawn('p1', 'g0', daemon.addresses)
      await client.injectStatement(fleet.statement({ what: 'resume', lifts: (await client.status()).pauses[0]!.hash }))
      await changesUntil('version 2 serves', async () => (await object()).version === 2)
      assert.equal(await call('changes', 0, AT_ONCE), changes)
      await until(
        'only that copy is left',
        () => readdirSync(state).join() === '2',
        60_000,
        () => readdirSync(state)
      )
      assert.deepEqual(
        daemon.stderr.filter((line) => /increases the downtime|the copy of the state was lost/.test(line)),
        []
      )
    } finally {
      await fleet.close()
    }
  })
})
