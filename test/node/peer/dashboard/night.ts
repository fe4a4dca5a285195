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
import { untilLasting } from '../../../harness/fleet.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { inProcess } from '../../cli/in-process.ts'

const PROGRAMS = resolve(import.meta.dirname, '../../../../node_modules/.bin')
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

/** @param count the number of peers. Four are needed for a canary, the peer with the dashboard, and two peers that crash. */
export function defineNight(count: number): void {
  const names = Array.from({ length: count }, (_, at) => `web-${at + 1}`)
  const smallName = names.at(-2)!
  const deadName = names.at(-1)!
  let directory: string
  let environment: NodeJS.ProcessEnv
  let daemons: Daemons
  let browser: Browser | undefined
  let page: Page

  const upstart = async (command: string): Promise<void> => {
    const { code, out, error } = await inProcess(directory, command.split(' '), 'upstart')
    assert.equal(code, 0, `upstart ${command}\n${error}${out}`)
  }
  const send = (command: string): Promise<void> =>
    upstart(`${command} --root root.json --peer ${environment['UPSTART_PEER']}`)
  /** Runs a suggested command in a shell, as an operator who has copied it would. */
  const paste = async (command: string): Promise<void> => {
    const { code, text } = await shell(command, directory, environment)
    assert.equal(code, 0, `${command}\n${text}`)
  }
  const read = async (): Promise<string> => await page.innerText('main')
  const shows = async (...patterns: RegExp[]): Promise<string> => {
    let text = ''
    const isShown = async () => {
      text = await read()
      return patterns.every((one) => one.test(text))
    }
    await untilLasting(patterns.join(' and '), isShown, BOUND_MS, () => text)
    return text
  }
  const showsAllWell = (peers: number, version: number): Promise<string> =>
    shows(new RegExp(`^All ${peers} peers run version ${version}\\s+Nothing needs you`))
  /** Returns the suggested command that matches the pattern, exactly as the dashboard shows it. */
  const offered = async (pattern: RegExp): Promise<string> => {
    const commands = await page.locator('.fix code').allInnerTexts()
    const found = commands.find((one) => pattern.test(one))
    assert.ok(found !== undefined, `${pattern} is not among: ${commands.join(' | ')}`)
    return found
  }
  /** Asserts which alerts fire for the current metrics of all peers. */
  const alerts = async (...firing: string[]): Promise<void> => {
    if (!hasPromtool()) return console.log('      not compared with the alert rules: no promtool on the PATH')
    const metrics: Record<string, string | null> = {}
    for (const { name, http } of daemons.all)
      metrics[name] = await fetch(new URL('/metrics', http)).then(
        (answer) => answer.text(),
        () => null
      )
    assertFiring({ metrics, firing })
  }
  const initOf = (name: string, ...flags: string[]): DaemonInit => ({
    name: name === smallName ? join(smallName, 'data') : name,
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
    await mkdir(join(directory, smallName))
    const mounted = spawnSync('mount', ['-t', 'tmpfs', '-o', 'size=512m', 'tmpfs', join(directory, smallName)])
    if (mounted.status !== 0) this.skip() // lacks: the right to mount a small disk
    daemons = new Daemons(directory, environment['UPSTART_ROOT']!)
    for (const name of ['root', 'alice', 'operator']) await upstart(`keygen ${name}`)
    await upstart('root new --open --root root.pub --release alice.pub --operator operator.pub --sign root')
    await daemons.spawnAll(names.map((name) => initOf(name)))
    environment['UPSTART_PEER'] = daemons.all[1]!.addresses[0]
    page = await browser.newPage()
    await page.goto(daemons.all[1]!.http)
    await shows(/No upgrade yet/, new RegExp(`${count} peers in 1 group`))
    await send('roster --group shop --sign operator')
    await upstart('init shop --service Cart')
    await upstart('pack shop/v1 --root root.json --sign alice -o v1.upgrade')
    await send('inject v1.upgrade')
    await showsAllWell(count, 1)
  })
  after(async () => {
    await browser?.close()
    await daemons?.end('SIGTERM')
    if (directory === undefined) return
    spawnSync('umount', ['-l', join(directory, smallName)])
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
      .replace("object: './cart.ts',", `object: './cart.ts',\n${schedule},\nrehearse: 'none',`)
    assert.ok(scheduled.includes('rolling }') && scheduled.includes(schedule), text)
    await writeFile(file, scheduled)
    await upstart('pack shop/v2 --parent v1.upgrade --no-check --root root.json --sign alice -o v2.upgrade')
    await send('inject v2.upgrade')
    await shows(
      new RegExp(
        `^Version 2 is held at ${count} peers\\s+1 thing needs you · waits for domain ring=erly: no peer with this label`
      ),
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
    await showsAllWell(count, 2)
  })

  it("a version that leaks after its commit shows on a healthy peer's dashboard, and the suggested command undoes it", async () => {
    const client = await createClient({
      root: await readFile(environment['UPSTART_ROOT']!),
      peers: [environment['UPSTART_PEER']!]
    })
    const victims = daemons.all.filter(({ name }) => /^web-[34]\b/.test(name))
    let isOver = false
    const calling = victims.map(async ({ peer }) => {
      while (!isOver)
        await client.call({ class: 'Cart', version: 2, method: 'get', args: ['a'], to: { peer } }).catch(lost)
    })
    try {
      await shows(
        new RegExp(
          `^Cart 2 has a fault on 2 of the ${count} peers that run it\\s+1 thing needs you · web-[34] …\\S+ (?:crashed \\d+ times in a row|does not serve): it used \\d+ MiB of memory`
        ),
        new RegExp(`health by version[\\s\\S]+Version\\s+2\\s+Peers\\s+${count}\\s[\\s\\S]+Unhealthy peers\\s+2\\s`)
      )
      // A single crash ends with the restart. After five restarts on two peers, one of them stays unhealthy between its crashes.
      await shows(/Restarts in the last day\s+(?:[5-9]|\d{2,})\s/)
      await alerts('UpstartVersionUnwell')
      const undo = await offered(/undo/)
      // After the rollback the class of version 2 still serves its own callers, with its leak (SPEC V16).
      isOver = true
      await paste(`${undo} --sign alice`)
      await showsAllWell(count, 3)
    } finally {
      isOver = true
      await Promise.all(calling)
      await client.close()
    }
  })

  it('the dashboard names the host with a full disk and the fix, and recovers once space is freed', async () => {
    const disk = join(directory, smallName)
    const { bavail, bsize } = await statfs(disk)
    await writeFile(join(disk, 'rubbish'), Buffer.alloc(bavail * bsize - 2 ** 20))
    await shows(
      new RegExp(
        `^${smallName} …\\S+: the disk is low on space or unreadable\\s+1 thing needs you · the disk that holds \\S+ is full`
      ),
      /To fix[\s\S]+free up disk space/
    )
    await alerts('UpstartDisk')
    await rm(join(disk, 'rubbish'))
    await showsAllWell(count, 3)
  })

  it('the dashboard shows why a peer is unreachable, and the command that excludes it', async () => {
    const dead = daemons.all.find(({ name }) => name === deadName)!
    await daemons.stop(dead)
    await shows(new RegExp(`^${deadName} …\\S+ cannot be reached\\s+1 thing needs you · .* refuses connections`))
    await alerts('UpstartPeerDown', 'UpstartPeerUnreachable')
    await paste(`${await offered(/exclude/)} --sign operator`)
    await showsAllWell(count - 1, 3)
  })
}

/** Ignores the errors of calls that failed because the object crashed or was down. */
function lost(error: Error): void {
  if (!['OutcomeUnknown', 'Unavailable', 'DeadlineExceeded'].includes(error.name)) throw error
}
