/** The steps that destroy state behind the back of the product. Clients notice nothing at first, so each step judges law 3 by itself. */
import { copyFileSync, existsSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { openFilesBelow } from '../../../node/base/os/open-files.ts'
import { isEnding, runProgram } from '../../../node/base/os/processes.ts'
import type { DescribedProblem } from '../../../node/peer/status/problems/problem.ts'
import { readStoredPeer } from '../../../node/peer/store/stored-peer.ts'
import { readAbout } from '../../../node/platform/backups/contents.ts'
import { isGoodVersion } from '../../../sim/toy/quirks.ts'
import type { Removal } from './episode.ts'
import { type Host, isUp } from './hosts.ts'
import { holdsWithin, slowdown } from './patience.ts'
import type { Site } from './site.ts'

const NOTICE_MS = 60_000
const POLL_MS = 1_000
/** Within three report intervals, a peer has seen the open files of its objects and the marks of its neighbours. */
const SEEN_MS = 6_000
/** The program keeps no file open, so only these two services can lose one unnoticed. */
const OPEN_FILES = { Notes: 'state.sqlite', Toy: 'files/object/writes' }

const SQLITE_HEADER_BYTES = 100

function remove(file: string, how: Removal): void {
  const elsewhere = `elsewhere-${Date.now()}`
  if (how === 'delete') for (const ending of ['', '-wal', '-shm']) rmSync(file + ending, { force: true })
  else if (how === 'move') renameSync(file, elsewhere)
  else {
    copyFileSync(file, elsewhere)
    renameSync(elsewhere, file)
  }
}

export class StateFaults {
  readonly #site: Site
  readonly #copies = new Map<Host, { path: string; atMs: number }>()

  constructor(site: Site) {
    this.#site = site
  }

  async deleteFiles(host: Host, service: keyof typeof OPEN_FILES, how: Removal): Promise<void> {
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
    // The peer could not protect later writes to a replaced file from a crash in the next step.
    if (!(await client.write()) || holder === undefined || isEnding(holder.pid) || readdirSync(directory).length > 1)
      return trace.note('nothing is deleted')
    remove(file, how)
    trace.note(`${file} has left its path (${how})`)
    // A replacement loses nothing until the service writes to the old file.
    if (how === 'replace' && !(await client.write())) return trace.note('the old file may not have been written')
    // A stop that was already under way puts the file back, which law 1 verifies.
    const isBack = (): boolean => isEnding(holder.pid) && (existsSync(file) || !existsSync(dirname(file)))
    await this.#expect(host, 'deleted', isBack, service)
  }

  /** Law 1 then shows that the other services have kept the writes that they acknowledged after the backup. */
  async damageFiles(host: Host): Promise<void> {
    const { hosts, commands, trace } = this.#site
    const backUp = (name: string) => commands.run('backup', `${name}-${host.name}-${Date.now()}`, '--data', host.name)
    await hosts.start(host)
    const good = await backUp('good')
    if (good.code !== 0 || good.json?.['shortfall'] !== undefined) return trace.note('nothing is damaged')
    for (const client of this.#site.clientsOf(host)) await client.write()
    await hosts.stop(host, 'SIGTERM')
    const notes = (await readStoredPeer(host.name)).installed.find(({ object }) => object === 'Notes')
    if (notes === undefined || !('Notes' in Object(good.json?.['objects']))) return await hosts.start(host)
    const file = resolve(host.name, 'objects/Notes', String(notes.current.attempt), OPEN_FILES.Notes)
    writeFileSync(file, readFileSync(file).fill(0xff, SQLITE_HEADER_BYTES))
    rmSync(`${file}-wal`, { force: true })
    trace.note(`${file} is damaged`)
    await backUp('damaged')
    await hosts.start(host)
    const problem = await this.#expect(host, 'backup-damaged', () => false, 'Notes')
    if (problem === undefined) return
    const [, ...restore] = problem.remedy![0]!.steps[0]!.command!.argv
    await hosts.stop(host, 'SIGTERM')
    if ((await commands.run(...restore, '--data', host.name)).code !== 0)
      return trace.report({ law: 4, kind: problem.kind, text: `the remedy does not restore Notes on ${host.name}` })
    const savedAtMs = Date.parse(readAbout(restore[1]!).at)
    for (const client of this.#site.clientsOf(host))
      if (client.service === 'Notes') client.forget((_, acknowledgedAtMs) => acknowledgedAtMs >= savedAtMs)
    await hosts.start(host)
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

  /** Returns the problem, if the status has reported it. */
  async #expect(
    { name, peer }: Host,
    kind: string,
    isOver: () => boolean,
    object?: string
  ): Promise<DescribedProblem | undefined> {
    const { commands, trace } = this.#site
    let problem: DescribedProblem | undefined
    const isReported = async (): Promise<boolean> => {
      problem = (await commands.status())?.fleetProblems?.find(
        (one) => one.kind === kind && one.subject.peer === peer && one.subject.object === object
      )
      return problem !== undefined
    }
    if (!(await holdsWithin(NOTICE_MS, async () => isOver() || (await isReported()), POLL_MS)))
      trace.report({
        law: 3,
        kind: 'silence',
        text: `${name} has lost state, but the status does not report [${kind}]`
      })
    return problem
  }
}
