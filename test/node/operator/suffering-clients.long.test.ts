/**
 * Whenever the clients of one peer out of three suffer, no tool at another peer says that all is well, and the printed advice ends the
 * problem (SPEC C50). The rows share one fleet. Each row leaves it healthy, so any row can run alone.
 */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { rmSync, statfsSync, writeFileSync } from 'node:fs'
import { createServer, type Server } from 'node:net'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { Browser, Page } from 'playwright-core'
import { trySandbox } from '../../../node/host/sandbox.ts'
import type { Concern } from '../../../node/operator/status.ts'
import { assertFiring, hasPromtool } from '../../harness/alerts.ts'
import { openBrowser } from '../../harness/browser.ts'
import { until } from '../../harness/fleet.ts'
import { type Defect, type Host, PATIENCE_MS, ShopHosts } from './shop-hosts.ts'

const BOUND_MS = 300_000
/** Calls are compared with at least 100 earlier ones. This is the next number that peers publish. */
const BASELINE_CALLS = 128

interface Row {
  what: string
  /** The index of the host whose clients suffer. */
  host: 1 | 2
  begin(shop: ShopHosts, host: Host): unknown
  /** The advice that `status` must print. `follow` gets its groups, so it can only use what was printed. */
  advice: RegExp
  follow(shop: ShopHosts, host: Host, printed: string[]): unknown
  /** The alerts that fire on the metrics of the two other peers. */
  alerts: string[]
  undecided?: string[]
  /** Whether the advice may concern the whole fleet. @default false */
  isOfVersion?: boolean
  /** Whether the clients of the host give up after two seconds. @default false */
  isImpatient?: boolean
}

/** Something on one host makes the service misbehave. Only the output of the service says what it is. */
const troubleOfHost = (what: string, defect: Defect, host: Row['host'], alerts: string[]): Row => ({
  what,
  host,
  begin: (_, { etc }) => writeFileSync(join(etc, 'trouble'), defect),
  advice: /host of (web-\d) \S+ with "upstart (logs Shop) --data DIR"/,
  async follow(shop, _, [name, command]) {
    const { data, etc } = shop.hosts.find((one) => one.name === name)!
    const output = await shop.succeed(...command!.split(' '), '--data', data, '--no-follow')
    const [, path] = /cannot work while (\S+) exists/.exec(output) ?? assert.fail(output)
    rmSync(path!.replace(shop.etc, etc))
  },
  alerts
})

const defectOfVersion = (what: string, defect: Defect, alerts: string[]): Row => ({
  what,
  host: 1,
  begin: (shop, canary) => shop.release(defect, canary),
  advice: /^roll back: upstart (undo)$/,
  follow: (shop, _, [command]) => shop.succeed(command!, ...shop.signed, '-o', join(shop.directory, 'undo.upgrade')),
  alerts,
  isOfVersion: true
})

const listenAt = (shop: ShopHosts, host: Host, pinned: string): void =>
  shop.configure(host, { proxy: [`${pinned}=127.0.0.1:${host.port}`] })

/** The program that has taken a port. */
let squatter: Server | undefined
/** The program that fills a disk. */
let filler: NodeJS.Timeout | undefined

/** The versions come first, because an incident of less than a minute becomes part of the baseline of its host. */
const ROWS: Row[] = [
  defectOfVersion('the canary of a new version responds with status 500', 'fail', ['UpstartVersionUnwell']),
  defectOfVersion('the canary of a new version is slow', 'slow', ['UpstartVersionSlow']),
  defectOfVersion('the canary of a new version crashes on every request', 'crash', ['UpstartVersionUnwell']),
  troubleOfHost('one host responds with status 500', 'fail', 1, ['UpstartVersionUnwell']),
  { ...troubleOfHost('one host does not respond', 'hang', 2, ['UpstartVersionUnwell']), isImpatient: true },
  troubleOfHost('one host is slow', 'slow', 1, ['UpstartVersionSlow']),
  troubleOfHost('the service is in a crash loop on one host', 'crash', 2, ['UpstartVersionUnwell']),
  {
    what: 'another program has the port of the clients',
    host: 1,
    begin: (shop, host) =>
      shop.restart(host, async () => {
        squatter = createServer((socket) => socket.destroy()).listen(host.port, '127.0.0.1')
        await once(squatter, 'listening')
      }),
    advice: /stop .* 127\.0\.0\.1:(\d+)/,
    follow(_, host, [port]) {
      assert.equal(Number(port), host.port)
      squatter!.close()
    },
    alerts: ['UpstartFault']
  },
  {
    what: 'a peer is restarted without the --allow that its service needs',
    host: 1,
    begin: (shop, host) => shop.restart(host, () => shop.configure(host, { allow: [] })),
    advice: /--allow (\S+),/,
    follow: (shop, host, [path]) => shop.restart(host, () => shop.configure(host, { allow: [path!] })),
    alerts: ['UpstartFault', 'UpstartVersionUnwell']
  },
  {
    what: 'a file that the service needs is missing on one host',
    host: 2,
    begin: (_, { etc }) => rmSync(join(etc, 'settings')),
    advice: /create ([^\s,]+).*restart the peer/,
    follow: (shop, host, [path]) => shop.restart(host, () => writeFileSync(path!.replace(shop.etc, host.etc), 'open')),
    alerts: ['UpstartFault', 'UpstartVersionUnwell']
  },
  {
    what: 'the disk of one host is full',
    host: 1,
    begin(_, { disk }) {
      const { bavail, bsize } = statfsSync(disk)
      const fill = (command: string) => spawnSync('sh', ['-c', command], { cwd: disk })
      fill(`fallocate -l ${bavail * bsize - 2 ** 20} rubbish`)
      // Like a runaway log it takes whatever becomes free, such as the reserve of the peer.
      filler = setInterval(() => fill('cat /dev/zero >> rubbish'), 1_000)
    },
    advice: /^free /,
    follow(_, { disk }) {
      clearInterval(filler)
      rmSync(join(disk, 'rubbish'))
    },
    alerts: ['UpstartDisk'],
    // The peer reports its failing calls only if it has not had to write since.
    undecided: ['UpstartVersionUnwell']
  },
  {
    what: 'a host is dead',
    host: 2,
    begin: (shop, { daemon }) => shop.daemons.stop(daemon),
    advice: /^start it again/,
    follow: (shop, { daemon }) => shop.daemons.restart(daemon),
    alerts: ['UpstartPeerUnreachable']
  },
  {
    what: 'a peer is frozen, and its ports stay open',
    host: 1,
    isImpatient: true,
    begin: (_, { daemon }) => daemon.process.kill('SIGSTOP'),
    advice: /^start it again/,
    async follow(shop, { daemon }) {
      await shop.daemons.stop(daemon)
      await shop.daemons.restart(daemon)
    },
    alerts: ['UpstartPeerUnreachable']
  },
  {
    what: 'a listener names a version that the fleet does not have',
    host: 2,
    begin: (shop, host) => listenAt(shop, host, 'Shop@99'),
    advice: /write (Shop@\d+) /,
    follow: (shop, host, [pinned]) => listenAt(shop, host, pinned!),
    alerts: ['UpstartFault']
  },
  {
    what: 'the version that the clients of one host call is retired by force',
    host: 2,
    async begin(shop, host) {
      const version = await shop.release(null)
      await shop.succeed('wait', `${version}`, ...shop.fleet)
      for (const other of shop.hosts.filter((one) => one !== host)) listenAt(shop, other, `Shop@${version}`)
      const retire = ['retire', `${version - 1}`, ...shop.signed]
      const isNeededThereOnly = async () =>
        new RegExp(`is still needed: --proxy Shop@\\d+ of ${host.name} \\S+ had clients`).test(
          await shop.succeed('status', ...shop.fleet)
        )
      await until('only one listener needs the old version', isNeededThereOnly, BOUND_MS)
      const refused = await shop.upstart(...retire, '--json')
      assert.match(refused.text, /StillNeeded/)
      assert.match(await shop.succeed(...retire, '--force'), /note: .*Shop@1[\s\S]*note: .*known caller/)
    },
    advice: /write (Shop@\d+) /,
    follow: (shop, host, [pinned]) => listenAt(shop, host, pinned!),
    alerts: ['UpstartFault']
  }
]

describe('clients that suffer on one peer out of three', function () {
  this.timeout(900_000)
  let shop: ShopHosts
  let browser: Browser | undefined
  let page: Page

  const dashboard = (): Promise<string> => page.innerText('main')
  const scrape = async (hosts: readonly Host[]): Promise<Record<string, string>> => {
    const metrics: Record<string, string> = {}
    for (const { name, daemon } of hosts) metrics[name] = await (await fetch(new URL('/metrics', daemon.http))).text()
    return metrics
  }
  const doctorOfAsked = () => shop.upstart('doctor', '--data', shop.asked.data)

  async function awaitHealth(): Promise<void> {
    let seen: unknown
    const isHealthy = async () => {
      const { concerns, unobserved, headline, peers } = await shop.status()
      const served = peers.map(({ traffic }) => traffic?.['Shop']?.served ?? 0)
      seen = { concerns, unobserved, headline, served, suffering: shop.hosts.map((one) => shop.suffering(one)) }
      const areClientsWell = shop.hosts.every((one) => shop.suffering(one) === 0)
      return areClientsWell && headline?.state === 'done' && served.every((calls) => calls >= BASELINE_CALLS)
    }
    await slowly('clients and status agree that all is well', isHealthy, () => seen)
  }

  /** The tools do say that all is well when it is, so the rows can fail. */
  async function assertCalm(): Promise<void> {
    assert.match(await shop.succeed('status', ...shop.fleet), /^nothing needs you: all 3 peers run version \d+/)
    await shop.succeed('wait', ...shop.fleet)
    await shop.succeed('doctor', ...shop.fleet)
    await slowly('the dashboard is calm', async () => /Nothing needs you/.test(await dashboard()), dashboard)
    await slowly('doctor on a host is calm', async () => (await doctorOfAsked()).code === 0, doctorOfAsked)
    assertFiring({ metrics: await scrape(shop.hosts), firing: [] })
  }

  async function awaitAdvice({ advice }: Row, host: Host): Promise<Concern> {
    let concerns: Concern[] = []
    const find = () => concerns.find(({ fix, peers }) => advice.test(fix) && peers.includes(host.daemon.peer))
    const isAdvised = async () => {
      concerns = (await shop.status()).concerns ?? []
      return find()?.affectsClients === true
    }
    await slowly(`the status advises ${advice}`, isAdvised, () => concerns)
    return find()!
  }

  before(async function () {
    if (!hasPromtool()) this.skip() // lacks: promtool
    if ((await trySandbox()).bwrap === null) this.skip() // lacks: bubblewrap
    browser = await openBrowser()
    if (browser === undefined) this.skip() // lacks: chromium
    shop = new ShopHosts()
    if (!(await shop.start())) this.skip() // lacks: the right to mount a small disk
    page = await browser.newPage()
    await page.goto(shop.asked.daemon.http)
    await awaitHealth()
    await assertCalm()
  })
  after(async () => {
    squatter?.close()
    clearInterval(filler)
    await browser?.close()
    await shop?.close()
  })

  for (const row of ROWS)
    it(`C50: ${row.what}`, async () => {
      const host = shop.hosts[row.host]!
      const others = shop.hosts.filter((one) => one !== host)
      if (row.isImpatient) host.patienceMs = 2_000
      await row.begin(shop, host)
      await slowly(
        'most clients of the host suffer',
        () => shop.suffering(host) > 0.5,
        () => host.outcomes
      )
      const { fix } = await awaitAdvice(row, host)

      const waited = await shop.upstart('wait', '--for', '2m', ...shop.fleet)
      assert.equal(
        waited.code,
        5,
        `${waited.text}${JSON.stringify((await shop.status()).peers.map((one) => one.traffic))}`
      )
      const status = await shop.succeed('status', ...shop.fleet)
      assert.match(status, /^(BAD |look) /)
      assert.ok(status.includes(`fix: ${fix}`), status)
      const doctor = await shop.upstart('doctor', ...shop.fleet)
      assert.equal(doctor.code, 1, doctor.text)
      await slowly('doctor on another host objects', async () => (await doctorOfAsked()).code === 1, doctorOfAsked)
      const shown = await dashboard()
      assert.doesNotMatch(shown, /Nothing needs you|No problem is known/)
      assert.match(shown, new RegExp(`To fix[\\s\\S]*${host.name}`))
      // On a busy machine any host can really be slow.
      const undecided = [...(row.undecided ?? []), 'UpstartVersionSlow'].filter((name) => !row.alerts.includes(name))
      assertFiring({ metrics: await scrape(others), firing: row.alerts, undecided })
      const explained = await shop.succeed('explain', host.name, ...shop.fleet)
      for (const text of row.isOfVersion ? [] : [status, waited.text, doctor.text, explained])
        assert.doesNotMatch(text, /upstart (undo|abort)/)

      host.patienceMs = PATIENCE_MS
      await row.follow(shop, host, row.advice.exec(fix)!.slice(1))
      await awaitHealth()
      await assertCalm()
    })

  it('J15: doctor reports an HTTP service that has no listener, also by the data directory alone', async () => {
    const { proxy } = shop.asked.settings
    shop.configure(shop.asked, { proxy: [] })
    await slowly('doctor objects', async () => (await doctorOfAsked()).code === 1, doctorOfAsked)
    const { code, text } = await shop.upstart('doctor', ...shop.fleet)
    assert.equal(code, 1)
    assert.match(text, /BAD +Shop +.*listener.*\n +fix: add Shop@\d+=HOST:PORT to "proxy"/)
    shop.configure(shop.asked, { proxy })
    await awaitHealth()
    await assertCalm()
  })
})

/** The conditions here take many seconds to come true, and asking for them costs CPU time. */
async function slowly(
  what: string,
  condition: () => boolean | Promise<boolean>,
  explain: () => unknown
): Promise<void> {
  const check = async () => (await condition()) || (await delay(1_000, false))
  await until(what, check, BOUND_MS, explain)
}
