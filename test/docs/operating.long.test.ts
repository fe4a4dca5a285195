/** Runs the commands of the pages on roll-outs and incidents on real peers, and checks the effects that the pages describe. */
import assert from 'node:assert/strict'
import { mkdir, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { resolve } from 'node:path'
import { until } from '../harness/fleet.ts'
import { ContextFleet } from '../node/cli/context-fleet.ts'
import { inProcess } from '../node/cli/in-process.ts'
import { commandsUnder } from '../rigs/hosts/site.ts'
import { blocksOf, readPage } from './pages.ts'

const RELEASING = 'docs/tasks/releasing.md'
const INCIDENTS = 'docs/tasks/incidents.md'

describe('the pages on roll-outs and incidents', function () {
  this.timeout(900_000)
  let fleet: ContextFleet

  beforeEach(async () => {
    fleet = await ContextFleet.create()
  })
  afterEach(() => fleet.close())

  /** Runs a command as the manual shows it, and returns its output. */
  async function run(command: string, expected = 0): Promise<string> {
    const { code, out, error } = await inProcess(fleet.directory, command.split(' ').slice(1), 'upstart')
    assert.equal(code, expected, `${command}\n${out}${error}`)
    return `${out}${error}`
  }

  async function follow(title: string): Promise<void> {
    for (const command of commandsUnder(title)) await run(command)
  }

  /** Returns the command in a cell of a table. */
  function cell(page: string, name: string): string {
    const found = new RegExp(`\\| \`(upstart ${name}\\b[^\`]*)\` \\|`).exec(readPage(page))
    assert.ok(found !== null, `${page} has no row for ${name}`)
    return found[1]!
  }

  async function edit(file: string, from: string | RegExp, to: string): Promise<void> {
    const text = await readFile(fleet.path(file), 'utf8')
    assert.notEqual(text.replace(from, to), text, `${file} lacks ${from}`)
    await writeFile(fleet.path(file), text.replace(from, to))
  }

  async function begin(...peers: string[]): Promise<void> {
    for (const name of peers) await fleet.start(name)
    await run(`upstart wait --peers ${peers.length}`)
    await run('upstart roster --group shop')
    await run('upstart init shop --service Cart')
    await run('upstart deploy shop')
    await run('upstart call Cart put ann apples --at 1 --host shop-1')
  }

  const assertServed = async (version: number): Promise<void> =>
    assert.match(await run(`upstart call Cart get ann --at ${version} --host shop-1`), /apples/)

  const awaitOutput = (command: string, pattern: RegExp): Promise<unknown> =>
    until(`${pattern}`, async () => pattern.test(await run(command)), 120_000)

  /** Sends a version without checking it, and without waiting for the outcome. */
  async function injectSecond(flags = ''): Promise<void> {
    await run(`upstart pack shop/v2 --parent shop/v1.upgrade --no-check ${flags}--sign .upstart/release -o v2.upgrade`)
    await run('upstart inject v2.upgrade')
  }

  it('a version is deployed, rolled back during a pause, corrected, and the first version is retired', async () => {
    await begin('shop-1')
    await follow('With numbered directories')
    await assertServed(1)
    await run(cell(INCIDENTS, 'pause'))
    const [undo, wait] = commandsUnder('Roll back a version')
    assert.equal(undo, cell(INCIDENTS, 'undo'))
    await run(undo)
    // The rollback waits until the pause is lifted.
    await run(`${wait} --settle 1s`, 5)
    await run(cell(RELEASING, 'resume'))
    await run(wait!)
    assert.match(await run(undo, 2), /is itself a rollback/)
    await follow('Ship a corrected version')
    await follow('Retire an old version')
    await assertServed(2)
  })

  it('a roll-out is paused, held and hastened, and a version without a rollback is rolled back', async () => {
    await begin('shop-1', 'shop-2')
    await run('upstart init shop --running')
    for (const name of ['pause', 'hold']) await run(cell(RELEASING, name))
    await injectSecond('--no-undo ')
    await awaitOutput('upstart explain shop-1', /paused: every upgrade until /)
    await follow('Find out what is wrong')
    for (const name of ['resume', 'unhold', 'hasten']) await run(cell(RELEASING, name))
    await run('upstart wait 2')
    await run('upstart fetch 2 -o again.upgrade')
    assert.deepEqual(await readFile(fleet.path('again.upgrade')), await readFile(fleet.path('v2.upgrade')))
    await follow('If the version has no rollback')
    const copy = 'for (const [key, value] of _context.old.state.entries()) _context.new.state.put(key, value)'
    await edit('shop/v3/transform.ts', /throw .*/, copy)
    await run('upstart deploy shop')
    await assertServed(1)
  })

  it('a version that fails its health check is aborted and replaced', async () => {
    await begin('shop-1')
    await run('upstart init shop --running')
    await edit('shop/v2/cart.ts', /^}/m, '  health() { throw new Error("no shelves") }\n}')
    await injectSecond()
    await awaitOutput('upstart status', /^BAD .* failed to install Cart 2/m)
    const [abort, init, deploy] = commandsUnder('Replace a faulty version')
    assert.equal(abort, cell(INCIDENTS, 'abort'))
    await run(abort)
    await assertServed(1)
    assert.match(await run(init!), /version 2 was aborted: version 3 replaces it/)
    await edit('shop/v3/cart.ts', /^}/m, '  health() {}\n}')
    await run(deploy!)
    await assertServed(3)

    await mkdir(fleet.path('shop/shown'))
    // Only this directory gets the packages, because `deploy` would otherwise run the compiler, whose findings stop nothing.
    await symlink(resolve(import.meta.dirname, '../../node_modules'), fleet.path('shop/shown/node_modules'))
    const shown = blocksOf(readPage(INCIDENTS)).find(({ text }) => text.startsWith('// v3/upgrade.ts\n'))!
    await writeFile(fleet.path('shop/shown/upgrade.ts'), shown.text)
    assert.deepEqual((await import(fleet.path('shop/shown/upgrade.ts'))).default.replaces, ['2'])
  })

  it('a second class is added, and a class continues without its old sources', async () => {
    await begin('shop-1')
    await run('upstart init mail --service Outbox')
    await run('upstart deploy mail')
    for (const path of ['shop/v1', 'shop/v1.upgrade']) await rm(fleet.path(path), { recursive: true })
    await run('upstart init shop --running --service Cart')
    await run('upstart deploy shop')
    await assertServed(3)
  })
})
