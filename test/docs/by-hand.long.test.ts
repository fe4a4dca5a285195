/** Follows the guide in which the reader starts three peers by hand, kills one, and simulates the upgrade. */
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { blocksOf, readPage } from './pages.ts'
import { Reader } from './reader.ts'

const PAGE = 'docs/guides/by-hand.md'
/** The page's 10,000 peers take several minutes. A view holds 256 records, so this fleet is large in the way that matters. */
const SIMULATED_PEERS = 300

describe(PAGE, function () {
  this.timeout(600_000)
  let reader: Reader
  before(async () => {
    reader = await Reader.begin(PAGE, {
      awaited: /^upstart (wait|call Notes has) /,
      ports: ['4101', '4102', '4103']
    })
  })
  after(() => reader.close())

  it(`its commands print what it shows, here with ${SIMULATED_PEERS} simulated peers instead of 10,000`, async () => {
    await reader.followBlocks(blocksOf(readPage(PAGE).replaceAll(/\b10000\b/g, `${SIMULATED_PEERS}`)))
    assert(existsSync(join(reader.directory, 'report/report.html')))
  })
})
