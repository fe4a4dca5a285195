/** `scripts/dashboard-picture`: runs the demo, and saves the top of a dashboard while the peers run different versions. */
import { mkdtempDisposable } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import type { Browser } from 'playwright-core'
import { openBrowser } from '../../harness/browser.ts'
import { until } from '../../harness/fleet.ts'
import { Demonstration } from './demo.ts'

const PICTURE = resolve(import.meta.dirname, '../../../docs/pictures/dashboard.png')
const VIEWPORT = { width: 1000, height: 900 }
const BOUND_MS = 300_000

async function photograph(browser: Browser, demonstration: Demonstration): Promise<void> {
  const page = await browser.newPage({ viewport: VIEWPORT, colorScheme: 'light', reducedMotion: 'reduce' })
  await until('the load', () => demonstration.scene().load.written > 0, BOUND_MS)
  await page.goto(demonstration.scene().page)
  await page.locator('#verdict', { hasText: /[2-4] of 6/ }).waitFor({ timeout: BOUND_MS })
  const peers = (await page.locator('section:has(#peers)').boundingBox())!
  await page.screenshot({
    path: PICTURE,
    clip: { x: 0, y: 0, width: VIEWPORT.width, height: peers.y + peers.height + 8 }
  })
}

await using browser = await openBrowser()
if (browser === undefined) process.exit(1)
{
  await using directory = await mkdtempDisposable(join(tmpdir(), 'upstart-demo-'))
  const demonstration = new Demonstration({ directory: directory.path, peers: 6, keys: 1_000, json: true, chaos: null })
  try {
    await Promise.all([demonstration.run(BOUND_MS), photograph(browser, demonstration)])
  } finally {
    await demonstration.end()
  }
}
console.log(PICTURE)
