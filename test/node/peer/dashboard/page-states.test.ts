/** What the dashboard shows about a peer that a test controls. The browser's clock is a fake one. */
import assert from 'node:assert/strict'
import type { Browser, Page } from 'playwright-core'
import { type PageFile, pageFiles } from '../../../../node/peer/dashboard/page-files.ts'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import { openBrowser } from '../../../harness/browser.ts'
import { until } from '../../../harness/fleet.ts'
import { assessed, FakeFleet } from '../../cli/fake-fleet.ts'
import { StubPeer } from './stub-peer.ts'

const CALM = 'All 10 peers run version 1'
const HOURS_MS = 3_600_000
/** Counts the heartbeats that the page has received. */
const COUNT_BEATS = `globalThis.beats = 0
globalThis.EventSource = class extends EventSource {
  constructor(url) {
    super(url)
    this.addEventListener('heartbeat', () => { beats += 1 })
  }
}`

/** Returns a healthy fleet of ten peers, which is enough for a search box. */
function fleetWith(change: (status: Status) => void = () => {}): Status {
  const { status } = new FakeFleet()
  const [model] = status.peers
  const record = { ...model!.objects['IntSet']!, highest: 1, target: 0, phase: 'idle' as const, reason: '' }
  status.peers = Array.from({ length: 10 }, (_, at) => ({
    ...model!,
    peer: `${model!.peer.slice(0, -1)}${'ABCDEFGHJK'[at]}`,
    name: `web-${at}`,
    self: at === 0,
    objects: { IntSet: { ...record } }
  }))
  const versions = [{ version: 1, run: 10, simulate: 0, failed: 0, phases: {} }]
  Object.assign(status.tally.objects[0]!, { peers: 10, versions })
  Object.assign(status, { peer: status.peers[0]!.peer, name: 'web-0', pauses: [], rosters: [] })
  change(status)
  return assessed(status)
}

describe('the states of the dashboard, in a real browser @long', function () {
  this.timeout(120_000)
  let browser: Browser | undefined
  let files: ReadonlyMap<string, PageFile>
  let peer: StubPeer
  let page: Page
  let errors: string[]

  before(async function () {
    browser = await openBrowser()
    if (browser === undefined) this.skip() // lacks: chromium
    files = await pageFiles()
  })
  after(async () => await browser?.close())
  afterEach(async () => {
    await page.close()
    peer.close()
    assert.deepEqual(errors, [])
  })

  async function open(status = fleetWith(), script = ''): Promise<void> {
    peer = new StubPeer(files, status)
    page = await browser!.newPage()
    errors = []
    page.on('pageerror', (error) => errors.push(error.message))
    await page.clock.install()
    await page.addInitScript(script)
    await page.goto(await peer.listen())
    await page.locator('#peers').waitFor()
  }

  /** Lets the page's timers run until its headline and its title both match. */
  async function announces(pattern: RegExp): Promise<void> {
    let texts: string[] = []
    const isShown = async (): Promise<boolean> => {
      await page.clock.runFor(1_000)
      texts = [await page.title(), await page.innerText('h1')]
      return texts.every((text) => pattern.test(text))
    }
    await until(`${pattern}`, isShown, 60_000, () => texts.join(' | '))
  }

  async function assertNotCalm(): Promise<void> {
    assert.doesNotMatch(await page.innerText('body'), /Nothing needs you|\blive\b/)
  }

  it('W13: a stream that goes silent is reported with the age of the data, and is replaced', async () => {
    await open()
    await announces(new RegExp(`^${CALM}`))
    assert.match(await page.innerText('main'), /Nothing needs you/)
    peer.hang()
    await announces(/^No contact with web-0 for \d+s/)
    await assertNotCalm()
    await page.clock.fastForward(3.2 * HOURS_MS)
    await announces(/^No contact with web-0 for 3h/)
    peer.mode = 'serves'
    await page.clock.runFor(20_000)
    await announces(new RegExp(`^${CALM}`))
  })

  it('W13: a peer that has no news stays live', async () => {
    await open(fleetWith(), COUNT_BEATS)
    const [stream] = peer.streams
    for (let round = 0; round < 10; round++) {
      await page.clock.runFor(3_000)
      const beats = (await page.evaluate('beats')) as number
      await until('a heartbeat', async () => ((await page.evaluate('beats')) as number) > beats)
    }
    assert.equal(await page.innerText('.live'), 'live')
    assert.deepEqual([...peer.streams], [stream])
  })

  it('W13: a lost connection changes the headline, and stops the chart', async () => {
    await open()
    peer.disconnect('drops')
    await announces(/^No contact with web-0/)
    await assertNotCalm()
    const drawChart = async (): Promise<unknown> => {
      await page.clock.runFor(2_000)
      return await page.evaluate("[...document.querySelectorAll('.plots canvas')].map((one) => one.toDataURL())")
    }
    const before = (await drawChart()) as string[]
    assert.equal(before.length, 2)
    await page.clock.fastForward(HOURS_MS)
    assert.ok(JSON.stringify(await drawChart()) === JSON.stringify(before), 'the chart has changed')
  })

  it('W13: a laptop that wakes up does not show its old data as live', async () => {
    await open()
    peer.hang()
    await page.clock.runFor(1_000)
    await page.clock.setSystemTime(Date.now() + 8.5 * HOURS_MS)
    await page.clock.runFor(1_000)
    assert.match(await page.innerText('h1'), /^No contact with web-0 for 8h/)
  })

  it('W13: a token that has expired is named as the cause', async () => {
    await open()
    peer.disconnect('refuses')
    await announces(/^No contact with web-0/)
    await page.clock.runFor(5_000)
    await page.getByText('this address has no valid token').waitFor()
  })

  it("W13: a hidden tab's title follows the fleet and the connection, and the tab keeps no connection open", async () => {
    await open(fleetWith(), "Object.defineProperty(document, 'hidden', { value: true })")
    await until('the stream is closed', () => peer.streams.size === 0)
    peer.status = fleetWith(({ peers }) => Object.assign(peers[3]!.objects['IntSet']!, { crashes: 3 }))
    await announces(/has a fault on 1 of the 10 peers/)
    peer.hang()
    await announces(/^No contact with web-0/)
  })

  it('the history shows a crash as soon as the peer has recorded it, with its age rounded down', async () => {
    await open()
    const at = new Date(Date.parse(peer.status.at) - 3.1 * HOURS_MS).toISOString()
    peer.events.push({ at, event: 'crashed', id: 'a', kind: 'crash', severity: null, text: 'its process has exited' })
    const item = page.locator('.log li', { hasText: 'Its process has exited' })
    assert.match(await item.innerText(), /^3h ago/)
  })

  it('a search finds a peer by its name as it is shown, or as it is typed', async () => {
    await open()
    const names = page.locator('.peers th[scope=row] button')
    const shown = await names.nth(4).innerText()
    for (const query of [shown, ` ${shown} `, shown.replace('…', '...'), shown.split(' ')[1]!]) {
      await page.getByRole('searchbox').fill('no such peer')
      await page.getByText('No peer matches').waitFor()
      await page.getByRole('searchbox').fill(query)
      await names.first().waitFor()
      assert.deepEqual(await names.allInnerTexts(), [shown], query)
    }
  })

  it("a peer's details have the address of its service, and an alarm has no placeholder", async () => {
    const listeners = [{ flag: 'proxy', class: 'IntSet', address: '127.0.0.1:8080' }]
    await open(
      fleetWith((status) => {
        Object.assign(status.peers[0]!, { listeners })
        status.alarms = [{ at: status.at, name: 'UpgradeFailed', text: 'IntSet version 2: no such table' }]
      })
    )
    await page.getByRole('button', { name: /^web-0/ }).click()
    assert.match(await page.innerText('.details'), /Service address\s+127\.0\.0\.1:8080/)
    const alarms = (await page.textContent('.alarms'))!
    assert.match(alarms, /no such table.*A service rolled back/)
    assert.doesNotMatch(alarms, /VERSION|: :/)
  })

  it('the table of methods compares no version that the hosts have skipped', async () => {
    const withReleases = (stage: 'superseded' | 'cleared'): Status =>
      fleetWith((status) => {
        const release = { ...status.log[0]!, application: 'release' as const }
        status.log.push({ ...release, version: 2, hash: 'b', release: { stage } })
        status.log.push({ ...release, version: 3, hash: 'c', release: { stage: 'current' } })
        status.head = { version: 3, hash: 'c' }
      })
    await open()
    peer.matrices = [{ object: 'IntSet', from: 2, to: 3, rows: [] }]
    peer.status = withReleases('cleared')
    await page.locator('.matrix').waitFor({ state: 'attached' })
    peer.status = withReleases('superseded')
    await page.getByText('Methods during this upgrade').waitFor({ state: 'detached' })
  })

  it('on a phone, the rows keep their labels, and long names do not widen the page', async () => {
    const long = 'x'.repeat(63)
    await open(
      fleetWith((status) => {
        status.name = long
        status.log[0]!.description = `feature/${long}`
        Object.assign(status.peers[0]!, { name: long, group: long })
      })
    )
    await page.setViewportSize({ width: 360, height: 700 })
    await page.getByRole('button', { name: long }).click()
    const findOverflow = async () =>
      (await page.evaluate('document.documentElement.scrollWidth - innerWidth')) as number
    // The charts follow a new width only after their next frame.
    await until('the page fits', async () => (await findOverflow()) <= 0, 20_000)
    const labels = await page.evaluate(
      "[...document.querySelectorAll('.peers tbody:first-of-type td[data-label]:not(:empty)')].map((one) => getComputedStyle(one, '::before').content)"
    )
    assert.deepEqual(labels, ['"group "', '"version "'])
    peer.disconnect('drops')
    await announces(/^No contact/)
    assert.ok((await findOverflow()) <= 0)
  })
})
