/** Follows the guide to the libp2p service in a copy of the examples. */
import { cp } from 'node:fs/promises'
import { join } from 'node:path'
import { blocksOf, readPage } from './pages.ts'
import { Reader } from './reader.ts'

const PAGE = 'docs/guides/libp2p.md'
const EXAMPLE = 'examples/libp2p'

describe('the guide to the libp2p service', function () {
  this.timeout(400_000)
  let reader: Reader
  before(async () => {
    reader = await Reader.begin(PAGE, { awaited: /^$/, ports: [] })
    await reader.enterClone()
    await cp(join(import.meta.dirname, '../..', EXAMPLE), join(reader.workingDirectory, EXAMPLE), { recursive: true })
  })
  after(() => reader.close())

  // Its other blocks are excerpts, which `excerpts.test.ts` compares with the example.
  it('its commands print what they show', () =>
    reader.followBlocks(blocksOf(readPage(PAGE)).filter(({ language }) => language === 'sh')))
})
