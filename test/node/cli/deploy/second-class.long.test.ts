/** Tests the steps after the first class on a real peer: another class, calls from the command line, and a bug fix. */
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { readFile, rename, rm, writeFile } from 'node:fs/promises'
import { resolve } from 'node:path'
import { createClient } from '../../../../node/client.ts'
import { ContextFleet } from '../context-fleet.ts'
import { inProcess } from '../in-process.ts'

const AT_ONCE = "rehearse: 'none', schedule: { when: immediately(), constraints: [] },"

describe('a fleet with a second class', function () {
  this.timeout(600_000)
  let fleet: ContextFleet
  before(async () => {
    fleet = await ContextFleet.create()
    await fleet.start('a')
    for (const line of [
      'roster --group shop',
      'init shop --service Cart',
      'init early --service Outbox',
      'deploy shop'
    ])
      await fleet.upstart(line)
  })
  after(() => fleet.close())

  async function edit(path: string, from: string | RegExp, to: string): Promise<void> {
    const before = await readFile(fleet.path(path), 'utf8')
    assert.notEqual(before.replace(from, to), before)
    await writeFile(fleet.path(path), before.replace(from, to))
  }
  const get = async (version: number) => (await fleet.upstart(`call Cart get bob --at ${version}`)).result

  /** Deploys the next version of Cart with another member, and returns what the command prints. */
  async function deployWith(member: string, fields: string): Promise<string> {
    const { directory } = await fleet.upstart('init shop --running')
    await edit(`${directory}/cart.ts`, /^}/m, `  ${member}\n}`)
    await edit(`${directory}/upgrade.ts`, 'import { defineUpgrade', 'import { immediately, defineUpgrade')
    await edit(`${directory}/upgrade.ts`, /spec: .*/, `${fields} ${AT_ONCE}`)
    const { code, out, error } = await inProcess(fleet.directory, ['deploy', 'shop', '--effort', 'short'], 'upstart')
    assert.equal(code, 0, error + out)
    return error + out
  }

  it('"init" writes the next number and "new: true", and the printed command deploys it', async () => {
    const { directory, version, next } = await fleet.upstart('init library --service Members')
    assert.deepEqual([directory, version], ['library/v2', 2])
    assert.equal((await fleet.upstart(next[0].replace('upstart ', ''))).outcome, 'done')
    await fleet.upstart('call Members put ann reader --at 2')
  })

  it('a replicated class calls its members at its own first version', async () => {
    await fleet.upstart('init hall --replicated --service Seats')
    assert.match(await readFile(fleet.path('hall/v3/seats.ts'), 'utf8'), /calls = { Seats: 3 }/)
    assert.match(await readFile(fleet.path('hall/v3/upgrade.ts'), 'utf8'), /new: true/)
  })

  it('"init" refuses a name that is taken, and a directory of a service without --running', async () => {
    assert.match((await fleet.upstart('init other --service Cart', 2)).error.message, /already has a service Cart/)
    assert.match((await fleet.upstart('init shop', 2)).error.message, /--running/)
  })

  it('"deploy" says how to renumber a class whose number another class has taken', async () => {
    const { message } = (await fleet.upstart('deploy early', 1)).error
    assert.match(message, /rename early\/v1 to early\/v3, write "version: 3" .*"new: true" to Outbox/)
    await rename(fleet.path('early/v1'), fleet.path('early/v3'))
    await edit('early/v3/upgrade.ts', 'version: 1', 'version: 3')
    await edit('early/v3/upgrade.ts', 'Outbox: {', 'Outbox: { new: true,')
    assert.equal((await fleet.upstart('deploy early --dry-run')).outcome, 'dry run')
  })

  it('"call" follows the declared parameters', async () => {
    await fleet.upstart('call Cart put bob 1984 --at 1')
    assert.match((await fleet.upstart('call Cart put bob --at 1', 2)).error.message, /text is missing/)
    assert.equal(await get(1), '1984')
  })

  it('a client and a peer select a peer by its name', async () => {
    const peer = fleet.peers.get('a')!
    const credentials = { ticket: fleet.path('.upstart/operator.ticket'), key: fleet.path('.upstart/operator') }
    const client = await createClient({ root: fleet.path('.upstart/root.json'), peers: peer.addresses(), credentials })
    const request = { class: 'Cart', version: 1, method: 'get', args: ['bob'], to: { peer: 'a' } }
    try {
      assert.deepEqual([await client.call(request), await peer.call(request)], ['1984', '1984'])
    } finally {
      await client.close()
    }
  })

  it('a violated specification is followed by a command whose files exist', async () => {
    await fleet.upstart('init shop --running')
    await edit('shop/v3/cart.ts', /^}/m, "  override get(): string { return 'other' }\n}")
    const [check] = (await fleet.upstart('deploy shop --effort short', 1)).error.remedy[0].steps
    const parents = (check.command.argv as string[]).filter((_, at, all) => all[at - 1] === '--parent')
    assert.deepEqual(
      parents.map((path) => existsSync(resolve(fleet.directory, path))),
      [true, true]
    )
    await rm(fleet.path('shop/v3'), { recursive: true })
  })

  it('a bug fix reaches the existing clients, and its rollback reaches them too', async () => {
    const fix = "override get(name: string): string | null { return super.get(name)?.concat('!') ?? null }"
    assert.doesNotMatch(await deployWith(fix, "changes: ['get'],"), /old code/)
    assert.deepEqual([await get(1), await get(3)], ['1984!', '1984!'])
    await fleet.upstart('undo')
    await fleet.upstart('wait 4')
    assert.deepEqual([await get(1), await get(3), await get(4)], ['1984', '1984', '1984'])
    assert.match((await fleet.upstart('call Cart put bob --at 4', 2)).error.message, /text is missing/)
  })

  it('an unknown method lists only the methods of the author', async () => {
    const { name, message } = (await fleet.upstart('call Cart size --at 3', 1)).error
    assert.equal(name, 'NoSuchMethod')
    assert.deepEqual(/it has: ([\w, ]+)/.exec(message)![1]!.split(', ').sort(), ['get', 'put', 'remove'])
  })

  it('"deploy" names the versions whose clients keep the old code', async () => {
    const printed = await deployWith(
      'override get(name: string, _all?: boolean): string | null { return super.get(name) }',
      ''
    )
    assert.match(printed, /clients of versions 1, 3, 4 of Cart keep the old code, because the signature of get\(\)/)
  })
})
