/**
 * Simulates a night with four incidents on real peer processes: a canary label that no peer has, a version that leaks memory
 * after its commit, a full disk and a dead peer. Each incident is diagnosed on another peer's dashboard and fixed with the
 * commands that the dashboard suggests. The quick suite covers the same texts in the tests of concerns, steps and alert rules.
 */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdir, mkdtemp, readFile, rm, statfs, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, join, resolve } from 'node:path'
import type { Browser, Page } from 'playwright-core'
import { createClient } from '../../../../node/index.ts'
import { shell } from '../../../docs/pages.ts'
import { assertFiring, hasPromtool } from '../../../harness/alerts.ts'
import { openBrowser } from '../../../harness/browser.ts'
import { type DaemonInit, Daemons } from '../../../harness/daemons.ts'
import { until } from '../../../harness/fleet.ts'
import { removeDirectory } from '../../../harness/removal.ts'

const PROGRAMS = resolve(import.meta.dirname, '../../../../node_modules/.bin')
const NAMES = ['web-1', 'web-2', 'web-3', 'web-4', 'web-5', 'web-6']
/** The peer with a small disk. */
const SMALL = 'web-5'
const BOUND_MS = 120_000

/** This class leaks 16 MiB on every call of `get`. */
const LEAKING = `import { nextForm } from 'upstart-peer/forms'
import Former from '../v1/cart.ts'

const kept: Uint8Array[] = []

export default class Cart extends Former {
  static form = nextForm(Former, {})
  static override methods = { ...Former.methods } as const
  override get(name: string): string | null {
    kept.push(new Uint8Array(2 ** 24).fill(1))
    return super.get(name)
  }
}
`

describe('a night of incidents, handled with only the dashboard and the commands', function () {
  this.timeout(1_200_000)
  let directory: string
  let environment: NodeJS.ProcessEnv
  let daemons: Daemons
  let browser: Browser | undefined
  let page: Page

  const upstart = async (command: string, code = 0): Promise<string> => {
    const ended = await shell(`upstart ${command}`, directory, environment)
    assert.equal(ended.code, code, `upstart ${command}\n${ended.text}`)
    return ended.text
  }
  const read = async (): Promise<string> => await page.innerText('main')
  const shows = async (...patterns: RegExp[]): Promise<string> => {
    let text = ''
    const isShown = async () => {
      text = await read()
      return patterns.every((one) => one.test(text))
    }
    await until(patterns.join(' and '), isShown, BOUND_MS, () => text)
    return text
  }
  /** Returns the suggested command that matches the pattern, exactly as the dashboard shows it. */
  const offered = async (pattern: RegExp): Promise<string> => {
    const commands = await page.locator('.fix code').allInnerTexts()
    const found = commands.find((one) => pattern.test(one))
    assert.ok(found !== undefined, `${pattern} is not among: ${commands.join(' | ')}`)
    return found.replace(/^upstart /, '')
  }
  /** Asserts which alerts fire for the current metrics of all peers. */
  const alerts = async (...names: string[]): Promise<void> => {
    if (!hasPromtool()) return console.log('      not compared with the alert rules: no promtool on the PATH')
    const metrics: Record<string, string | null> = {}
    for (const { name, http } of daemons.all)
      metrics[name] = await fetch(new URL('/metrics', http)).then(
        (answer) => answer.text(),
        () => null
      )
    assertFiring({ metrics, firing: names })
  }
  const initOf = (name: string, ...flags: string[]): DaemonInit => ({
    name: name === SMALL ? join(SMALL, 'data') : name,
    group: 'shop',
    environment,
    flags: ['--name', name, '--sandbox', 'none', '--memory-limit', '256', '--report-interval', '1s', ...flags]
  })

  before(async function () {
    browser = await openBrowser()
    if (browser === undefined) this.skip() // lacks: chromium
    directory = await mkdtemp(join(tmpdir(), 'upstart-night-'))
    const path = [PROGRAMS, process.env['PATH']].join(delimiter)
    environment = { ...process.env, PATH: path, NO_COLOR: '1', UPSTART_ROOT: join(directory, 'root.json') }
    await mkdir(join(directory, SMALL))
    const mounted = spawnSync('mount', ['-t', 'tmpfs', '-o', 'size=512m', 'tmpfs', join(directory, SMALL)])
    if (mounted.status !== 0) this.skip() // lacks: the right to mount a small disk
    daemons = new Daemons(directory, environment['UPSTART_ROOT']!)
    for (const name of ['root', 'alice', 'operator']) await upstart(`keygen ${name}`)
    await upstart('root new --open --root root.pub --release alice.pub --operator operator.pub --sign root')
    await daemons.spawnAll(NAMES.map((name) => initOf(name)))
    environment['UPSTART_PEER'] = daemons.all[1]!.addresses[0]
    page = await browser.newPage()
    await page.goto(daemons.all[1]!.http)
    await shows(/No upgrade yet/, /6 peers in 1 group/)
    await upstart('roster --group shop --sign operator')
    await upstart('init shop --service Cart')
    await upstart('pack shop/v1 --sign alice -o v1.upgrade')
    await upstart('inject v1.upgrade')
    await shows(/^All 6 peers run version 1\s+Nothing needs you/)
  })
  after(async () => {
    await browser?.close()
    await daemons?.end('SIGTERM')
    if (directory === undefined) return
    spawnSync('umount', ['-l', join(directory, SMALL)])
    removeDirectory(directory)
  })

  it('a misspelt label holds up the upgrade, and the dashboard names the label', async () => {
    await upstart('init shop --parent v1.upgrade')
    await writeFile(join(directory, 'shop/v2/cart.ts'), LEAKING)
    const file = join(directory, 'shop/v2/upgrade.ts')
    const text = await readFile(file, 'utf8')
    const schedule = `schedule: { when: canary({ where: { ring: 'erly' }, soak: '5s' }), constraints: [rolling({ by: 'group', unavailable: 1 })] }`
    const scheduled = text
      .replace('import { defineUpgrade', 'import { canary, defineUpgrade, rolling')
      .replace("object: './cart.ts',", `object: './cart.ts',\n${schedule},`)
    assert.ok(scheduled.includes('rolling }') && scheduled.includes(schedule), text)
    await writeFile(file, scheduled)
    await upstart('pack shop/v2 --parent v1.upgrade --no-check --sign alice -o v2.upgrade')
    await upstart('inject v2.upgrade')
    await shows(
      /^Version 2 is held at 6 peers\s+1 thing needs you · waits for domain ring=erly: no peer with this label/,
      /To decide[\s\S]+\(upstart-peer --label\)/,
      /Steps to version 2[\s\S]+Halted\s+Peers with ring=erly\s+0 of 0 run it[\s\S]+Not started\s+All other peers/
    )
    await alerts('UpstartWaitsForOperator')
    // No peer has the misspelt label, so give it to the intended canary.
    const [first] = daemons.all
    await daemons.stop(first!, 'SIGTERM')
    daemons.all.shift()
    const listen = ['--listen', first!.addresses[0]!.replace(/\/p2p\/.*/, ''), '--label', 'ring=erly']
    await daemons.spawn({ ...initOf('web-1', ...listen), bootstrap: [environment['UPSTART_PEER']!] })
    await shows(/Done\s+Peers with ring=erly\s+1 of 1 run it/)
    await shows(/^All 6 peers run version 2\s+Nothing needs you/)
  })

  it("a version that leaks after its commit shows on a healthy peer's dashboard, and the suggested command undoes it", async () => {
    const client = await createClient({
      root: await readFile(environment['UPSTART_ROOT']!),
      peers: [environment['UPSTART_PEER']!]
    })
    const victims = daemons.all.filter(({ name }) => name === 'web-3' || name === 'web-4')
    let isOver = false
    const calling = victims.map(async ({ peer }) => {
      while (!isOver)
        await client.call({ class: 'Cart', version: 2, method: 'get', args: ['a'], to: { peer } }).catch(lost)
    })
    try {
      await shows(
        /^Cart 2 has a fault on 2 of the 6 peers that run it\s+1 thing needs you · web-[34] …\S+ (?:crashed \d+ times in a row|does not serve): it used \d+ MiB of memory/,
        /health by version[\s\S]+Version\s+2\s+Peers\s+6\s[\s\S]+Unhealthy peers\s+2\s/
      )
      // A single crash ends with the restart. After five restarts on two peers, one of them stays unhealthy between its crashes.
      await shows(/Restarts in the last day\s+(?:[5-9]|\d{2,})\s/)
      await alerts('UpstartVersionUnwell')
      const undo = await offered(/undo/)
      // After the rollback the class of version 2 still serves its own callers, with its leak (SPEC V16).
      isOver = true
      await upstart(`${undo} --sign alice`)
      await shows(/^All 6 peers run version 3\s+Nothing needs you/)
    } finally {
      isOver = true
      await Promise.all(calling)
      await client.close()
    }
  })

  it('the dashboard names the host with a full disk and the fix, and recovers once space is freed', async () => {
    const disk = join(directory, SMALL)
    const { bavail, bsize } = await statfs(disk)
    await writeFile(join(disk, 'rubbish'), Buffer.alloc(bavail * bsize - 2 ** 20))
    await shows(
      /^web-5 …\S+: the disk is low on space or unreadable\s+1 thing needs you · the disk that holds \S+ is full/,
      /To fix[\s\S]+free up disk space/
    )
    await alerts('UpstartDisk')
    await rm(join(disk, 'rubbish'))
    await shows(/^All 6 peers run version 3\s+Nothing needs you/)
  })

  it('the dashboard shows why a peer is unreachable, and the command that excludes it', async () => {
    const dead = daemons.all.find(({ name }) => name === 'web-6')!
    await daemons.stop(dead)
    await shows(/^web-6 …\S+ cannot be reached\s+1 thing needs you · .* refuses connections/)
    await alerts('UpstartPeerDown', 'UpstartPeerUnreachable')
    await upstart(`${await offered(/exclude/)} --sign operator`)
    await shows(/^All 5 peers run version 3\s+Nothing needs you/)
  })
})

/** Ignores the errors of calls that failed because the object crashed or was down. */
function lost(error: Error): void {
  if (!['OutcomeUnknown', 'Unavailable', 'DeadlineExceeded'].includes(error.name)) throw error
}
