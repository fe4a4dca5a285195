/** Runs the procedures of docs/tasks/keys.md on a practice fleet. */
import assert from 'node:assert/strict'
import { type Ended, indentedUnder, readPage, shell } from './pages.ts'
import { Reader } from './reader.ts'

const PAGE = 'docs/tasks/keys.md'

describe(PAGE, function () {
  this.timeout(600_000)
  let reader: Reader
  const run = (command: string): Promise<Ended> => shell(command, reader.directory, reader.environment)
  const succeed = async (...commands: string[]): Promise<string> => {
    let last = ''
    for (const command of commands) {
      const { code, text } = await run(command)
      assert.equal(code, 0, `${command}\n${text}`)
      last = text
    }
    return last
  }
  const shownUnder = (title: string): string[] => indentedUnder(readPage(PAGE), title)

  before(async () => {
    reader = await Reader.begin(PAGE, { awaited: /^$/, ports: [] })
    await succeed('upstart fleet new shop --local 1')
  })
  after(() => reader.close())

  it('a colleague gets access, and loses it again', async () => {
    const status = 'upstart status --ticket anna.ticket --identity anna'
    await succeed('upstart keygen anna', ...shownUnder('Give a colleague access'))
    await succeed(status, 'upstart pause --sign anna', 'upstart resume --sign anna')
    await succeed(...shownUnder("Remove a colleague's access"))
    assert.match((await run(status)).text, /NotAdmitted/)
    assert.match((await run('upstart pause --sign anna')).text, /Lapsed/)
  })

  it('copies of the shared keys stop working, and the fleet reports no problem', async () => {
    await succeed('cp .upstart/operator.ticket old.ticket', ...shownUnder('Replace shared keys'))
    assert.match((await run('upstart status --ticket old.ticket --identity .upstart/old/operator')).text, /UnknownKey/)
    assert.doesNotMatch(await succeed('upstart status'), /ticket/)
  })

  it('a lost operator key is replaced', async () => {
    const [address] = /\/ip4\/\S+/.exec(await succeed('cat upstart-fleet.yaml'))!
    const commands = shownUnder('A lost operator key').map((one) => one.replace('ADDRESS', address))
    await succeed('rm .upstart/operator', ...commands, 'upstart pause')
  })
})
