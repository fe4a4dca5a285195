/** Presents recorded statuses to the real commands, the real dashboard and the real alert rules, without any peer. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pino } from 'pino'
import type { Browser, Page } from 'playwright-core'
import type { Connect } from '../../../../../node/cli/connection.ts'
import { keepConcernsFile } from '../../../../../node/peer/daemon/reports/concerns-file.ts'
import { Metrics } from '../../../../../node/peer/dashboard/metrics.ts'
import { pageFiles } from '../../../../../node/peer/dashboard/page-files.ts'
import type { Status } from '../../../../../node/peer/status/report/status.ts'
import { readConcerns } from '../../../../../node/peer/status/report-files/local-reports.ts'
import { openStore, type Store } from '../../../../../node/peer/store/store.ts'
import { Refusal } from '../../../../../src/errors.ts'
import { assertFiring, hasPromtool } from '../../../../harness/alerts.ts'
import { openBrowser } from '../../../../harness/browser.ts'
import { until } from '../../../../harness/fleet.ts'
import { removeDirectory } from '../../../../harness/removal.ts'
import { testFleet } from '../../../../src/upgrade/fleet.ts'
import { FakeFleet } from '../../../cli/fake-fleet.ts'
import { runUpstart } from '../../../cli/run-upstart.ts'
import { NAMES } from '../shop-hosts.ts'
import { assertAdvice, assertCommandsAreCalm, assertCommandsObject, type Commands } from './suffering-checks.ts'
import { type Moment, movedToPresent, withConclusions } from './suffering-recording.ts'
import type { Row } from './suffering-rows.ts'

export class Replay implements Commands {
  readonly #directory = mkdtempSync(join(tmpdir(), 'upstart-replay-'))
  readonly asked = { data: join(this.#directory, 'data') }
  readonly #metrics = new Metrics()
  readonly #server: Server = createServer()
  #store: Store | undefined
  #browser: Browser | undefined
  #page!: Page
  #moment: Moment = []

  /** Returns a replay that the tests of a suite share. The suite is skipped if a program is missing. */
  static ofSuite(): () => Replay {
    let replay: Replay | undefined
    before(async function () {
      if (!hasPromtool()) this.skip() // lacks: promtool
      const browser = await openBrowser()
      if (browser === undefined) return this.skip() // lacks: chromium
      replay = new Replay()
      await replay.#start(browser)
    })
    after(async () => {
      if (replay !== undefined) await replay.#close()
    })
    return () => replay!
  }

  async #start(browser: Browser): Promise<void> {
    this.#browser = browser
    writeFileSync(join(this.#directory, 'root.json'), testFleet().rootBytes)
    // `doctor --data` concludes from the lock of the store that a peer is running.
    this.#store = openStore(this.asked.data)
    const files = await pageFiles()
    this.#server.on('request', ({ url }, response) => {
      const file = files.get(url!)
      if (file !== undefined) response.writeHead(200, { 'content-type': file.type }).end(file.bytes)
      else if (url !== '/api/events/abridged') response.writeHead(404).end()
      else {
        response.writeHead(200, { 'content-type': 'text/event-stream' })
        response.write(`event: status\ndata: ${JSON.stringify(this.#statusOf(0))}\n\n`)
      }
    })
    await once(this.#server.listen(0, '127.0.0.1'), 'listening')
    this.#page = await browser.newPage()
  }

  async #close(): Promise<void> {
    await this.#browser?.close()
    this.#server.close()
    this.#server.closeAllConnections()
    this.#store?.close()
    removeDirectory(this.#directory)
  }

  get #port(): number {
    return (this.#server.address() as AddressInfo).port
  }

  /** `doctor` connects to the addresses in a status, so they are replaced by the address of this object's server. */
  #statusOf(host: number): Status {
    const status = withConclusions(movedToPresent(this.#moment[host]!))
    return { ...status, addresses: [`/ip4/127.0.0.1/tcp/${this.#port}/p2p/${status.peer}`] }
  }

  get fleet(): string[] {
    return ['--root', join(this.#directory, 'root.json'), '--peer', this.#statusOf(0).addresses[0]!]
  }

  async upstart(...args: string[]): Promise<{ code: number; text: string }> {
    const connect: Connect = async (_, [address]) => {
      const host = this.#moment.findIndex((status) => status !== null && address!.endsWith(status.peer))
      const status = async (): Promise<Status> => {
        if (host < 0) throw new Refusal('Unreachable', 'the peer did not respond during the recording')
        return this.#statusOf(host)
      }
      return { ...(await new FakeFleet().connect()), status }
    }
    const { code, out, error } = await runUpstart(args, connect)
    return { code, text: out + error }
  }

  async #show(moment: Moment): Promise<void> {
    this.#moment = moment
    const { data } = this.asked
    rmSync(join(data, 'concerns.json'), { force: true })
    const stop = keepConcernsFile(data, pino({ level: 'silent' }), 10_000, () => this.#statusOf(0))
    await until('the report for doctor is written', async () => (await readConcerns(data)) !== undefined).finally(stop)
  }

  async #readDashboard(): Promise<string> {
    await this.#page.goto(`http://127.0.0.1:${this.#port}/`, { timeout: 0 })
    await this.#page.getByText(NAMES[2]!).first().waitFor({ state: 'attached', timeout: 120_000 })
    return await this.#page.innerText('main')
  }

  async #scrape(names: readonly string[]): Promise<Record<string, string>> {
    const metrics: Record<string, string> = {}
    for (const name of names) metrics[name] = (await this.#metrics.text(this.#statusOf(NAMES.indexOf(name)))).text
    return metrics
  }

  async assertToolsObject(moment: Moment, row: Row): Promise<void> {
    await this.#show(moment)
    const name = NAMES[row.host]!
    // On a busy machine any host can really be slow.
    const undecided = [...(row.undecided ?? []), 'UpstartVersionSlow'].filter((one) => !row.alerts.includes(one))
    assertFiring({ metrics: await this.#scrape(NAMES.filter((one) => one !== name)), firing: row.alerts, undecided })
    await assertCommandsObject(this, row, assertAdvice(this.#statusOf(0), row))
    const shown = await this.#readDashboard()
    assert.doesNotMatch(shown, /Nothing needs you|No problem is known/)
    assert.match(shown, new RegExp(`To fix[\\s\\S]*${name}`))
  }

  async assertToolsAreCalm(moment: Moment): Promise<void> {
    await this.#show(moment)
    assertFiring({ metrics: await this.#scrape(NAMES), firing: [] })
    await assertCommandsAreCalm(this)
    assert.match(await this.#readDashboard(), /Nothing needs you/)
  }
}
