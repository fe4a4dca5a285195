/** The README's first fleet runs as it is shown, and a stopped practice fleet comes back with its data. */
import assert from 'node:assert/strict'
import { blocksOf, blocksUnder, commandsOf, readPage, shell } from './pages.ts'
import { Reader } from './reader.ts'

describe('README.md', function () {
  this.timeout(600_000)
  let reader: Reader
  before(async () => {
    reader = await Reader.begin('README.md', { awaited: /^upstart call \w+ get\b/, ports: [] })
  })
  after(() => reader.close())

  it('it and the tutorial need no export, no background job and no peer id', async () => {
    for (const page of ['README.md', 'docs/guides/class.md']) {
      const text = readPage(page)
      assert.doesNotMatch(text, /^(\$| {3}) (export |.* &$|.*(peer-id|\/p2p\/))/m, page)
      assert.ok(
        blocksOf(text)
          .filter(({ language }) => language === 'sh')
          .flatMap(commandsOf).length > 5,
        page
      )
    }
  })

  it('its commands print what it shows, and the fleet starts again with its data', async () => {
    // The page shows its examples first, and then how to start and stop the fleet in which they run.
    const page = readPage('README.md')
    const [start, stop] = blocksUnder(page, 'Try it on your machine')
    const examples = ['A breaking change in two files', 'A mistake that `deploy` stops']
    const blocks = [start!, ...examples.flatMap((title) => blocksUnder(page, title)), stop!]
    const commands = (all: typeof blocks) => all.filter(({ language }) => language === 'sh')
    assert.equal(commands(blocks).length, commands(blocksOf(page)).length)
    await reader.followBlocks(blocks)
    const run = (command: string) => shell(command, reader.directory, reader.environment)
    assert.equal((await run('upstart status')).code, 1)
    const started = await run('upstart fleet new shop --local 3')
    assert.equal(started.code, 0, started.text)
    const stored = await run('upstart call Cart get ann --at 2 --to shop-1 --timeout 1m')
    assert.equal(stored.code, 0, stored.text)
    assert.deepEqual(JSON.parse(stored.text), { item: 'cheese', quantity: 0.5 })
  })
})
