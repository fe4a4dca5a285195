/** Runs the commands of the pages for operators on real peers, and compares their output with the pages. */
import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { ContextFleet } from '../node/cli/context-fleet.ts'
import { readPage, shell } from './pages.ts'
import { Reader } from './reader.ts'

const PAGE = 'docs/tasks/releasing.md'
/** These commands show a state that the fleet reaches after a while, so they are retried until their output matches. */
const AWAITED = /^upstart (status|explain|call \w+ get)\b/

describe('commands for operators', function () {
  this.timeout(400_000)
  let reader: Reader

  afterEach(() => reader.close())

  async function run(command: string): Promise<string> {
    const { code, text } = await shell(command, reader.directory, reader.environment)
    assert.equal(code, 0, `${command}\n${text}`)
    return text
  }

  it('the pages on roll-outs, failed versions and peers show what their commands print, and a failed peer can be excluded', async () => {
    reader = await Reader.begin(PAGE, { awaited: AWAITED, ports: [] })
    for (const page of [PAGE, 'docs/tasks/incidents.md', 'docs/tasks/hosts.md']) await reader.follow(page)
    const { pid } = JSON.parse(await readFile(join(reader.directory, '.upstart/shop-3.process'), 'utf8'))
    process.kill(pid, 'SIGKILL')
    await run(/^ {4}(upstart exclude shop-3 .*)$/m.exec(readPage('docs/tasks/hosts.md'))![1]!)
    assert.equal(JSON.parse(await run('upstart explain shop-3 --json')).gone, true)
  })

  it('docs/tasks/installing.md shows what its commands print', async () => {
    reader = await Reader.begin('docs/tasks/installing.md', { awaited: AWAITED, ports: ['4104'] })
    assert.notEqual((await reader.follow()).length, 0)
  })
})

describe('commands for an incident', function () {
  this.timeout(400_000)
  let fleet: ContextFleet
  before(async () => {
    fleet = await ContextFleet.create()
  })
  after(() => fleet.close())

  it('pause a fleet and roll it back', async () => {
    await fleet.start('shop-1')
    for (const line of [
      'roster --group shop',
      'init shop --class Cart',
      'pack shop/v1 --no-check -o v1.upgrade --sign .upstart/release',
      'inject v1.upgrade',
      'wait 1',
      'init shop --parent v1.upgrade',
      'pack shop/v2 --parent v1.upgrade --no-check -o v2.upgrade --sign .upstart/release',
      'inject v2.upgrade',
      'wait 2'
    ])
      await fleet.upstart(line)
    const [pause, , undo] = [
      ...readPage('docs/tasks/incidents.md').matchAll(/^\| .+ \| `upstart ((?:pause|abort|undo)\b[^`]*)` \| /gm)
    ]
    await fleet.upstart(pause![1]!)
    await fleet.upstart(undo![1]!)
    // The rollback waits until the pause is lifted.
    await fleet.upstart('wait 3 --for 1m --settle 1s', 5)
    await fleet.upstart('resume')
    await fleet.upstart('wait 3 --for 2m')
  })
})
