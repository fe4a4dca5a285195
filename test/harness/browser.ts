/** Starts a real browser for tests of the dashboard. */
import { existsSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { type Browser, chromium } from 'playwright-core'

const FLAGS = ['--headless', '--disable-gpu', '--disable-background-networking']

const path = (process.env['PATH'] ?? '')
  .split(delimiter)
  .flatMap((directory) => ['chromium', 'chromium-browser', 'google-chrome'].map((name) => join(directory, name)))
  .find((one) => existsSync(one))

/** If no browser is installed, prints a note and returns undefined. */
export async function openBrowser(): Promise<Browser | undefined> {
  if (path === undefined) {
    console.log('      skipped: no chromium on the PATH (Debian: apt-get install chromium)')
    return undefined
  }
  // The browser's sandbox does not work for root.
  const args = process.getuid?.() === 0 ? [...FLAGS, '--no-sandbox'] : FLAGS
  return await chromium.launch({ executablePath: path, args })
}
