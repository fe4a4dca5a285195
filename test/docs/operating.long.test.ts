/** Runs the commands of the pages for operators on real peers, and compares their output with the pages. */
import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { shell } from './pages.ts'
import { Reader } from './reader.ts'

const PAGE = 'docs/operating.md'
/** These commands show a state that the fleet reaches after a while, so they are retried until their output matches. */
const AWAITED = /^upstart (status|explain|call \w+ get)\b/

describe('commands for operators', function () {
  this.timeout(400_000)
  let reader: Reader
  let page: string

  before(async () => {
    page = await readFile(join(import.meta.dirname, '../..', PAGE), 'utf8')
  })
  afterEach(() => reader.close())

  async function run(command: string, expectedCode = 0): Promise<string> {
    const { code, text } = await shell(command, reader.directory, reader.environment)
    assert.equal(code, expectedCode, `${command}\n${text}`)
    return text
  }

  it(`${PAGE} shows what its commands print, and a failed peer can be excluded`, async () => {
    reader = await Reader.begin(PAGE, { awaited: AWAITED, ports: [] })
    await reader.follow()
    const { pid } = JSON.parse(await readFile(join(reader.directory, '.upstart/shop-3.process'), 'utf8'))
    process.kill(pid, 'SIGKILL')
    await run(/^ {4}(upstart exclude shop-3 .*)$/m.exec(page)![1]!)
    assert.equal(JSON.parse(await run('upstart explain shop-3 --json')).gone, true)
  })

  it('docs/deploying.md shows what its commands print', async () => {
    reader = await Reader.begin('docs/deploying.md', { awaited: AWAITED, ports: ['4104'] })
    assert.notEqual((await reader.follow()).length, 0)
  })

  it('the commands for an incident pause a fleet and roll it back', async () => {
    reader = await Reader.begin(PAGE, { awaited: AWAITED, ports: [] })
    await run('upstart fleet new shop --local 1')
    for (const options of ['--class Cart', '--running']) {
      await run(`upstart init shop ${options}`)
      await run('upstart deploy shop')
    }
    const [pause, , undo] = [...page.matchAll(/^\| .+ \| `(upstart (?:pause|abort|undo)\b[^`]*)` \| /gm)]
    await run(pause![1]!)
    await run(undo![1]!)
    // The rollback waits until the pause is lifted.
    await run('upstart wait 3 --for 1m', 5)
    await run('upstart resume')
    await run('upstart wait 3 --for 2m')
  })
})
