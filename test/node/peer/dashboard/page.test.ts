import assert from 'node:assert/strict'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import type { AxeResults } from 'axe-core'
import type { Browser, Page } from 'playwright-core'
import { parseStatement } from '../../../../src/trust/signed-metadata.ts'
import { openBrowser } from '../../../harness/browser.ts'
import { FIXTURES, LiveFleet } from '../../../harness/fleet.ts'

const { source: AXE } = createRequire(import.meta.url)('axe-core') as { source: string }

/** Simulates dragging a file onto the page. */
async function drop(page: Page, name: string, bytes: Uint8Array): Promise<void> {
  const dataTransfer = await page.evaluateHandle(
    ({ called, contents }) => {
      // This function runs in the browser, and the tests are compiled without DOM types.
      const { DataTransfer } = globalThis as any
      const transfer = new DataTransfer()
      transfer.items.add(new File([new Uint8Array(contents)], called))
      return transfer
    },
    { called: name, contents: [...bytes] }
  )
  await page.dispatchEvent('main', 'drop', { dataTransfer })
}

/**
 * Asserts that the page has no serious accessibility violations. The script is injected through the debugger, so the content
 * security policy does not block it.
 */
async function assertAccessible(page: Page, where: string): Promise<void> {
  await page.evaluate(`${AXE}; undefined`)
  const { violations } = (await page.evaluate('axe.run()')) as AxeResults
  const grave = violations.filter(({ impact }) => impact === 'serious' || impact === 'critical')
  assert.deepEqual(
    grave.map(({ id, nodes }) => `${id}: ${nodes.map((one) => `${one.html} ${one.failureSummary}`).join('\n')}`),
    [],
    where
  )
}

/** Asserts that the label of a service is much closer to its own bar than to the bar of a second service. */
async function assertLabelsBelongToBars(page: Page): Promise<void> {
  await page.evaluate("{ const one = document.querySelector('.census'); one.after(one.cloneNode(true)) }")
  const boxOf = async (selector: string, at: number) => (await page.locator(selector).nth(at).boundingBox())!
  const otherBar = await boxOf('.census .bar', 0)
  const label = await boxOf('.census .legend', 1)
  const ownBar = await boxOf('.census .bar', 1)
  await page.evaluate("document.querySelectorAll('.census')[1].remove()")
  const toOwn = ownBar.y - (label.y + label.height)
  const toOther = label.y - (otherBar.y + otherBar.height)
  assert.ok(toOwn >= 0 && toOther > 3 * toOwn, `${toOwn} pixels to its own bar, and ${toOther} to the other bar`)
}

describe('the dashboard, in a real browser', function () {
  this.timeout(180_000)
  let fleet: LiveFleet | undefined
  let browser: Browser | undefined
  before(async function () {
    browser = await openBrowser()
    if (browser === undefined) this.skip() // lacks: chromium
    fleet = await LiveFleet.create()
  })
  after(async () => {
    await browser?.close()
    await fleet?.close()
  })

  it('shows a live upgrade of six peers, injects dropped files, and is accessible @long', async () => {
    const peers = fleet!
    for (let i = 0; i < 6; i++)
      await peers.embed(`p${i}`, i < 3 ? 'shop' : 'stock', i === 0 ? { http: '127.0.0.1:0' } : {})
    const url = peers.peers[0]!.http!
    const page = await browser!.newPage({ colorScheme: 'light' })
    const complaints: string[] = []
    const foreign: string[] = []
    page.on('console', (message) => complaints.push(`${message.type()}: ${message.text()}`))
    page.on('pageerror', (error) => complaints.push(error.message))
    page.on('request', (request) => {
      if (!request.url().startsWith(url)) foreign.push(request.url())
    })
    const headline = (text: string) => page.getByRole('heading', { level: 1, name: text }).waitFor({ timeout: 60_000 })

    await page.goto(url)
    await headline('No upgrade yet')
    const first = await peers.pack('v1', join(FIXTURES, 'v1'))
    await page.setInputFiles('input[type=file]', first.path)
    await headline('All 6 peers run version 1')
    await assertLabelsBelongToBars(page)

    const pause = peers.statement({ what: 'pause', target: null })
    await drop(page, 'night.pause', pause)
    await page.getByRole('heading', { name: 'Paused' }).waitFor()
    const second = await peers.pack('v2', join(FIXTURES, 'v2'))
    await page.setInputFiles('input[type=file]', second.path)
    await headline('A pause holds 6 peers')
    await page.getByRole('heading', { name: 'Steps to version 2' }).waitFor()
    await page
      .getByRole('row', { name: /paused by an operator/ })
      .nth(5)
      .waitFor()
    await assertAccessible(page, 'light')
    await page.emulateMedia({ colorScheme: 'dark' })
    await assertAccessible(page, 'dark')
    await page.setViewportSize({ width: 360, height: 700 })
    await assertAccessible(page, 'narrow')
    const overflow = await page.evaluate('document.documentElement.scrollWidth - innerWidth')
    assert.ok((overflow as number) <= 0, `${overflow} pixels are beyond the edge of a narrow screen`)

    await drop(page, 'damaged', pause.subarray(0, 100))
    await page.getByText('was refused').waitFor()
    await drop(page, 'night.resume', peers.statement({ what: 'resume', lifts: parseStatement(pause).hash }))
    await headline('All 6 peers run version 2')
    await page.getByRole('link', { name: 'Skip to the peers' }).focus()
    await page.keyboard.press('Enter')
    await page.keyboard.press('Tab')
    await page.keyboard.press('Tab')
    await page.keyboard.press('Enter')
    await page.getByText('versions 1 to 2').waitFor()

    // The browser logs the 422 response to the rejected file.
    assert.deepEqual(
      complaints.filter((one) => !one.includes('status of 422')),
      []
    )
    assert.deepEqual(foreign, [])
  })
})
