/** Rollbacks of an application on real peers that must not drop data or restore code that fails (SPEC Y32, Q40). */
import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { inProcess } from '../in-process.ts'
import { RELEASE } from './services.ts'
import { StuckFleet } from './stuck-fleet.ts'

interface Code {
  tables: string
  /** The table that the service needs in order to start. */
  needs?: string
  settings?: string
}

const REVERTING = 'revert: echo reverted > tables.txt\nrehearse: none'

/** A service whose "database" is a list of tables. `migrate` brings that list up to date in one run. */
const release = (name: string, { tables, needs = '', settings = REVERTING }: Code) => ({
  'upstart-service.yaml': `name: Web
command: node web.mjs
hosts: each
data: [tables.txt]
migrate: cmp -s tables tables.txt || cp tables tables.txt
schedule: immediately
${settings}
`,
  name,
  tables,
  'web.mjs': `import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
if (!readFileSync('tables.txt', 'utf8').includes('${needs}')) process.exit(1)
createServer((_, response) => response.end()).listen(process.env.PORT, '127.0.0.1')
`
})

describe('the rollback of an application', function () {
  this.timeout(900_000)
  const fleet = new StuckFleet()
  const listStates = (name: string): string[] => globSync(join(fleet.dataOf(name), 'objects/Web/*/'))
  const read = (name: string, file: string): string =>
    readFileSync(join(listStates(name)[0]!, 'files/object', file), 'utf8').trim()
  const look = (...names: string[]): string[] => names.map((one) => `${read(one, 'name')}: ${read(one, 'tables.txt')}`)
  async function untilRuns(version: number, ...names: string[]): Promise<void> {
    for (const name of names)
      await fleet.until(
        `${name} runs version ${version}`,
        () => fleet.runs(name, RELEASE, version) && listStates(name).length === 1
      )
  }
  const untilPublished = (version: number, names: string[]): Promise<void> =>
    fleet.until('the histories are published', () =>
      names.every(
        (name) =>
          fleet.status(name).peers.filter((one) => one.migrations?.['Web']?.version === version).length === names.length
      )
    )
  async function deploy(sources: Record<string, string>, flags = ''): Promise<string> {
    fleet.write('web', sources)
    return (await fleet.upstart(`deploy web ${flags}`.trim())).outcome
  }

  it('Y32: runs "revert" only where it reverses just the undone release', async () => {
    await fleet.start('a')
    await deploy(release('first', { tables: 'books' }))
    await deploy(release('text', { tables: 'books' }))
    await fleet.start('b')
    await untilPublished(2, ['a', 'b'])
    assert.equal((await fleet.upstart('undo')).staying, undefined)
    await untilRuns(3, 'a', 'b')
    assert.deepEqual(look('a', 'b'), ['first: books', 'first: books'])

    await deploy(release('loans', { tables: 'books loans' }))
    await fleet.start('c')
    await untilPublished(4, ['a', 'b', 'c'])
    await fleet.upstart('hold b', 'b')
    assert.equal((await fleet.upstart('undo')).staying.length, 1)
    assert.match(fleet.said, /warning: c\b.* will not be rolled back/)
    const hasFailed = ({ objects }: { objects: any }): boolean => objects['Web'].failed.length > 0
    await fleet.until('b knows that c has failed', () => fleet.status('b').peers.some(hasFailed))
    await fleet.upstart('unhold b')
    await untilRuns(5, 'a', 'b')
    await untilRuns(4, 'c')
    assert.deepEqual(look('a', 'b', 'c'), ['first: reverted', 'first: reverted', 'loans: books loans'])

    assert.equal(await deploy(release('forward', { tables: 'books loans' })), 'done')
    await untilRuns(6, 'a', 'b', 'c')

    // This time, the next release does not know of the failure, and so does not replace the rollback.
    await fleet.upstart('hold c', 'c')
    await fleet.upstart('undo')
    await untilRuns(7, 'a', 'b')
    await deploy(release('last', { tables: 'books loans' }), '--for 1s')
    assert.deepEqual(fleet.status().log.at(-1)!.replaces, [])
    await fleet.upstart('unhold c')
    await untilRuns(8, 'c')
    assert.deepEqual(look('c'), ['last: books loans'])
  })

  it('U34: --undo-on-failure leaves the hosts as they are after a correction that none has installed', async () => {
    await fleet.start('a')
    await deploy(release('first', { tables: 'books' }))
    await deploy(release('loans', { tables: 'books loans' }))
    await fleet.upstart('abort 2')
    await deploy(release('typo', { tables: 'books loans', needs: 'typo' }), '--undo-on-failure')
    assert.equal(fleet.status().head.version, 3)
    await untilRuns(2, 'a')
    assert.deepEqual(look('a'), ['loans: books loans'])
  })

  it('U41: --undo-on-failure says where a release still runs if its rollback needs an operator', async () => {
    await fleet.start('a')
    await deploy(release('first', { tables: 'books' }))
    fleet.write('web', release('loans', { tables: 'books loans', settings: `${REVERTING}\nsmokeTest: exit 1` }))
    const { out } = await inProcess(fleet.path(), ['deploy', 'web', '--undo-on-failure'], 'upstart')
    assert.match(out, /^version 2 runs on 1 of 1 peer, and was not rolled back: .*would run "revert" on a/m)
    assert.equal(fleet.status().head.version, 2)
    assert.deepEqual(look('a'), ['loans: books loans'])
  })

  it('Q40: is still refused after the correction of a release whose old code fails', async function () {
    if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
    const renamed = { tables: 'volumes', settings: '' }
    await fleet.start('a', { sandbox: undefined })
    await deploy(release('first', { tables: 'books', needs: 'books', settings: '' }))
    await deploy(release('renamed', renamed))
    const found = fleet.status().peers[0]!.rehearsals?.['Web']
    assert.equal(found?.isIrreversible, true, JSON.stringify(found))
    await fleet.upstart('accept 2')
    await untilRuns(2, 'a')
    await fleet.upstart('abort 2')
    await deploy(release('fixed', { ...renamed, settings: 'rehearse: none' }))
    await untilRuns(3, 'a')
    assert.partialDeepStrictEqual(fleet.status().log.at(-1), { corrects: 2, irreversible: 2 })
    await assert.rejects(fleet.upstart('undo'), /it corrects version 2, whose rehearsal showed/)
  })

  it('Q40: is left out of the rehearsal of a late host, where it would say nothing about the release', async function () {
    if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
    const settings = 'revert: cp $UPSTART_PREVIOUS_CODE/tables tables.txt\nrehearse: all'
    for (const name of ['a', 'b']) await fleet.start(name, { sandbox: undefined })
    await deploy(release('first', { tables: 'books', settings }))
    await untilRuns(1, 'a', 'b')
    await fleet.upstart('hold a', 'a')
    // A rollback restores only a release that some host has served.
    for (const [at, tables] of ['books loans', 'books loans fees'].entries()) {
      await deploy(release(`release ${at + 2}`, { tables, settings }), '--for 1s')
      await untilRuns(at + 2, 'b')
    }
    await fleet.upstart('unhold a')
    await untilRuns(3, 'a')
    const result = fleet.status('a').peers.find(({ self }) => self)!.rehearsals!['Web']!
    assert.deepEqual([result.version, result.isIrreversible, result.isReversible], [3, undefined, false])
  })
})
