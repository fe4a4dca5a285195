/** The page of examples/box-office in a real browser, with a peer behind it. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Browser } from 'playwright-core'
import { servePage } from '../../../examples/box-office/page/server.ts'
import { openBrowser } from '../../harness/browser.ts'
import { LiveFleet, until } from '../../harness/fleet.ts'
import { runUpstart } from '../../node/cli/run-upstart.ts'

const EXAMPLE = join(import.meta.dirname, '../../../examples/box-office')
const textOf = (file: string): string => readFileSync(join(EXAMPLE, 'page', file), 'utf8')

describe('the page of examples/box-office', function () {
  this.timeout(120_000)
  let fleet: LiveFleet
  before(async () => {
    fleet = await LiveFleet.create()
  })
  after(() => fleet.close())

  before(async () => {
    for (const version of [1, 2, 3]) await fleet.pack('box-office', join(EXAMPLE, `v${version}`))
  })

  it('its client is the output of "upstart init --client", and no other file spells out a method name', async () => {
    const parents = [1, 2, 3].flatMap((version) => ['--parent', join(fleet.directory, `${version}.upgrade`)])
    const { code, error } = await runUpstart(['init', '--client', join(fleet.directory, 'lib'), ...parents])
    assert.equal(code, 0, error)
    assert.equal(textOf('box-office.ts'), readFileSync(join(fleet.directory, 'lib/box-office.ts'), 'utf8'))
    for (const file of ['page.tsx', 'server.ts'])
      assert.doesNotMatch(textOf(file), /\bany\b|['"`](sell|refund|order|total|guestIn)\b/)
  })

  it("two guests book seats, and each sees the other's bookings @long", async function () {
    const browser: Browser | undefined = await openBrowser()
    if (browser === undefined) return this.skip() // lacks: chromium
    const port = 21_000 + (process.pid % 10_000)
    const peer = await fleet.embed('p0', 'g0', { gateway: [`BoxOffice@3=127.0.0.1:${port}`] })
    const client = await fleet.client()
    for (const version of [1, 2, 3]) await client.injectUpgrade(join(fleet.directory, `${version}.upgrade`))
    // The peer serves version 3, whichever version it runs by now.
    await until('it serves', () => peer.status().objects['BoxOffice']?.serving === true)
    const server = await servePage(`http://127.0.0.1:${port}`, 0)
    try {
      const open = async (name: string) => {
        const page = await browser.newPage({ viewport: { width: 760, height: 560 } })
        await page.goto(server.address)
        await page.getByLabel('Your name').fill(name)
        return page
      }
      const ann = await open('ann')
      await ann.getByLabel('A3, free').click()
      await ann.getByLabel('A3, mine').waitFor()
      await ann.getByLabel('B5, free').click()
      await ann.getByLabel('B5, mine').waitFor()
      const bob = await open('bob')
      await bob.getByLabel('A3, sold').waitFor()
      await bob.getByLabel('C1, free').click()
      await bob.getByText('Sold for 103.00 €').waitFor()
      await ann.getByLabel('B5, mine').click()
      await ann.getByText('Sold for 74.00 €').waitFor()
      const picture = process.env['UPSTART_PICTURE']
      if (picture !== undefined) await bob.screenshot({ path: picture })
    } finally {
      await browser.close()
      await server.close()
    }
  })
})
