/** Runs the commands of the pages on hosts and on installing peers, and compares their output with the pages. */
import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { readPage, shell } from './pages.ts'
import { Reader } from './reader.ts'

const HOSTS = 'docs/tasks/hosts.md'
/** This command shows a state that the fleet reaches after a while, so it is retried until its output matches. */
const AWAITED = /^upstart status\b/

describe('commands for hosts and peers', function () {
  this.timeout(400_000)
  let reader: Reader

  afterEach(() => reader.close())

  async function run(command: string): Promise<string> {
    const { code, text } = await shell(command, reader.directory, reader.environment)
    assert.equal(code, 0, `${command}\n${text}`)
    return text
  }

  it('a peer joins the roster, another leaves, and a failed peer can be excluded', async () => {
    reader = await Reader.begin(HOSTS, { awaited: AWAITED, ports: [] })
    await run('upstart fleet new shop --local 3')
    // The third peer plays the new one, which is running but is not on the roster yet.
    await run('upstart roster --group shop --members shop-1,shop-2')
    assert.notEqual((await reader.follow()).length, 0)
    const { pid } = JSON.parse(await readFile(join(reader.directory, '.upstart/shop-3.process'), 'utf8'))
    process.kill(pid, 'SIGKILL')
    await run(/^ {4}(upstart exclude shop-3 .*)$/m.exec(readPage(HOSTS))![1]!)
    assert.equal(JSON.parse(await run('upstart explain shop-3 --json')).gone, true)
  })

  it('docs/tasks/installing.md shows what its commands print', async () => {
    reader = await Reader.begin('docs/tasks/installing.md', { awaited: AWAITED, ports: ['4104'] })
    assert.notEqual((await reader.follow()).length, 0)
  })
})
