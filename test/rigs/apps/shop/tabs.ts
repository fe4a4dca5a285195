/** The part of the scenario in which Chromium has tabs of two releases open. */
import type { Browser, Page } from 'playwright-core'
import { openBrowser } from '../../../harness/browser.ts'
import { checkExit, HOSTS, type Observation, type Shop, waitFor } from './shop.ts'

/** An open page of one release, which counts the scripts that it has got and missed. */
class Tab {
  loaded = 0
  readonly missing: string[] = []
  readonly #page: Page
  readonly #release: string

  private constructor(page: Page, release: string) {
    this.#page = page
    this.#release = release
  }

  /** The page comes from the given host, and its first script from whichever host nginx chooses. */
  static async open(browser: Browser, url: string, release: string): Promise<Tab> {
    const tab = new Tab(await browser.newPage(), release)
    await tab.#page.goto(url)
    tab.#count('the first script', await tab.#page.evaluate('window.release'))
    return tab
  }

  /** Imports the script that the page loads on demand from each host. @param moment keeps the browser from using its cache */
  async importEverywhere(moment: string): Promise<void> {
    for (const host of HOSTS) {
      const url = `document.querySelector('p').dataset.chart + '?host=${host}&moment=${moment}'`
      const result = await this.#page.evaluate(`import(${url}).then((module) => module.default, String)`)
      this.#count(`host ${host + 1} ${moment}`, result)
    }
  }

  #count(what: string, release: unknown): void {
    if (release === this.#release) this.loaded += 1
    else this.missing.push(`${this.#release}: ${what}`)
  }
}

export async function* keepTabsOpen(shop: Shop): AsyncGenerator<Observation> {
  await using browser = await openBrowser()
  if (browser === undefined) throw new Error('this machine lacks Chromium; run "apt-get install chromium"')
  const tabs = [await Tab.open(browser, shop.origin, shop.release)]
  const release = shop.change({}, '1h')
  checkExit(await shop.fleet.attempt('deploy', '--for', '1s'), 6)
  const findCanary = async (): Promise<number> => (await shop.listReleases()).indexOf(release)
  await waitFor('the canary serves', async () => (await findCanary()) >= 0)
  tabs.push(await Tab.open(browser, `${shop.origin}/?host=${await findCanary()}`, release))
  for (const tab of tabs) await tab.importEverywhere('during')
  const canaries = (await shop.listReleases()).filter((one) => one === release).length
  await shop.fleet.run('hasten', await shop.readNewestVersion())
  await shop.awaitRelease(release)
  for (const tab of tabs) await tab.importEverywhere('after')
  const loaded = tabs.reduce((sum, tab) => sum + tab.loaded, 0)
  const missing = tabs.flatMap((tab) => tab.missing)
  yield {
    subject: 'Chromium, with an old tab and one from the canary',
    target: 'no missing script on any host',
    observed: `${loaded} scripts loaded, with ${canaries} canary and after the release; missing: ${missing.join(', ') || 'none'}`,
    isMet: missing.length === 0 && canaries === 1
  }
}
