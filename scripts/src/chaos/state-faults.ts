/** The steps that destroy state behind the back of the product. Clients notice nothing at first, so each step judges law 3 by itself. */
import { existsSync, readdirSync, renameSync, rmSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { openFilesBelow } from '../../../node/os/open-files.ts'
import { isEnding, runProgram } from '../../../node/os/processes.ts'
import { isGoodVersion } from '../../../sim/toy/quirks.ts'
import { type Host, isUp } from './hosts.ts'
import { holdsWithin, slowdown } from './patience.ts'
import type { Site } from './site.ts'

const [NOTICE_MS, POLL_MS] = [60_000, 1_000]
/** Within three report intervals, a peer has seen the open files of its objects and the marks of its neighbours. */
const SEEN_MS = 6_000
/** The program keeps no file open, so only these two services can lose one unnoticed. */
const OPEN_FILES = { Notes: 'state.sqlite', Toy: 'files/object/writes' }

export class StateFaults {
  readonly #site: Site
  readonly #copies = new Map<Host, { path: string; atMs: number }>()

  constructor(site: Site) {
    this.#site = site
  }

  async deleteFiles(host: Host, service: keyof typeof OPEN_FILES): Promise<void> {
    const { author, trace } = this.#site
    const client = this.#site.clientsOf(host).find((one) => one.service === service)!
    // A process that crashes before the peer has looked takes its deleted files with it.
    const code = author.versions.get(Number(await client.call('build')))?.[service]
    if (code === undefined || !isGoodVersion(code) || !(await client.write())) return trace.note('nothing is deleted')
    const directory = resolve(host.name, 'objects', service)
    const [attempt = ''] = readdirSync(directory)
    const file = join(directory, attempt, OPEN_FILES[service])
    const [holder] = openFilesBelow([file], true)
    await delay(SEEN_MS * slowdown())
    if (holder === undefined || isEnding(holder.pid) || readdirSync(directory).length > 1)
      return trace.note('nothing is deleted')
    for (const ending of ['', '-wal', '-shm']) rmSync(file + ending, { force: true })
    trace.note(`${file} is deleted`)
    // A stop that was already under way puts the file back, which law 1 verifies.
    const isBack = (): boolean => isEnding(holder.pid) && (existsSync(file) || !existsSync(dirname(file)))
    await this.#expect(host, 'deleted', isBack, service)
  }

  async copyData(host: Host): Promise<void> {
    const { hosts } = this.#site
    await hosts.stop(host, 'SIGTERM')
    const copy = { path: `copy-${host.name}-${Date.now()}`, atMs: Date.now() }
    await runProgram('cp', ['-a', host.name, copy.path])
    this.#copies.set(host, copy)
    await hosts.start(host)
  }

  async bringBackCopy(host: Host): Promise<void> {
    const { hosts, commands, trace } = this.#site
    if (!this.#copies.has(host)) await this.copyData(host)
    await hosts.start(host)
    const running = hosts.members.filter(isUp)
    const areConnected = async (): Promise<boolean> => {
      const { peers = [] } = (await commands.status()) ?? {}
      return running.every(({ peer }) => peers.some((one) => one.peer === peer && (one.self || one.connected)))
    }
    if (running.length < 2 || !(await holdsWithin(NOTICE_MS, areConnected, POLL_MS)))
      return trace.note('no other peer could notice an older copy')
    await delay(SEEN_MS * slowdown())
    await hosts.stop(host, 'SIGTERM')
    const { path, atMs } = this.#copies.get(host)!
    this.#copies.delete(host)
    rmSync(host.name, { recursive: true })
    renameSync(path, host.name)
    trace.note(`${host.name} is replaced by ${path}`)
    for (const client of this.#site.clientsOf(host)) client.forget((_, acknowledgedAtMs) => acknowledgedAtMs >= atMs)
    await hosts.start(host)
    await this.#expect(host, 'restored', () => false)
  }

  async #expect({ name, peer }: Host, kind: string, isOver: () => boolean, object?: string): Promise<void> {
    const { commands, trace } = this.#site
    const isReported = async (): Promise<boolean> =>
      ((await commands.status())?.fleetProblems ?? []).some(
        (one) => one.kind === kind && one.subject.peer === peer && one.subject.object === object
      )
    if (!(await holdsWithin(NOTICE_MS, async () => isOver() || (await isReported()), POLL_MS)))
      trace.report({
        law: 3,
        kind: 'silence',
        text: `${name} has lost state, but the status does not report [${kind}]`
      })
  }
}
