/** The tester's side of the toy server. It stands in for the members' network, and keeps the journal of what they see. */
import { once } from 'node:events'
import { mkdirSync } from 'node:fs'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { resolve } from 'node:path'
import { createInterface } from 'node:readline'
import type { RosterStatus } from '../../../node/peer/status/report/status.ts'
import type { ClusterQuirks, WrongHook } from '../../../sim/toy/quirks.ts'
import { type Code, MINUTE_MS } from './episode.ts'
import { slowdown } from './patience.ts'
import { listWrongHooks, type Sighting, ToyFiles, type ToyMember, type ToySettings } from './services/toy-files.ts'
import { type Exemption, judgeStops } from './stop-law.ts'
import type { Trace } from './trace.ts'

const NOTICE_MS = 5_000

export class ToyCluster {
  readonly files = new ToyFiles(resolve('toy'))
  readonly #settings: ToySettings
  readonly #trace: Trace
  readonly #journal: Sighting[] = []
  readonly #exemptions: Exemption[] = []
  /** The connection of each member's process. */
  readonly #processes = new Map<string, Socket>()
  readonly #builds = new Map<number, Code>()
  /** The members that law 2 does not count, because the operator has removed them and no roster has listed them since. */
  readonly #removed = new Set<string>()
  #senders = 0
  /** The greatest slowdown so far, because the whole journal is judged again at each look. */
  #slowdown = 1
  #lookedAtMs = 0

  constructor(quirks: ClusterQuirks, trace: Trace) {
    this.#settings = { quirks, members: [], hasStoppedEntirely: false, journalPort: 0 }
    this.#trace = trace
    mkdirSync(this.files.directory)
  }

  get journalPort(): number {
    return this.#settings.journalPort
  }

  async listen(): Promise<void> {
    const server = createServer((socket) => this.#accept(socket)).listen(0, '127.0.0.1')
    await once(server, 'listening')
    this.#settings.journalPort = (server.address() as AddressInfo).port
  }

  kill(name: string): void {
    this.#processes.get(name)?.end()
  }

  hang(name: string): void {
    const { process } = this.#find(name)
    if (process !== undefined) process.isHung = true
    this.#publish()
  }

  add(name: string, peer: string, port: number): void {
    this.#settings.members.push({ name, peer, port, isListed: true, wrongHooks: [] })
    this.files.write(`${peer}.port`, port)
    this.#publish()
    this.#publishChecks()
  }

  addBuild(build: number, code: Code): void {
    this.#builds.set(build, code)
    this.files.write(`${build}.code`, code)
    this.#publishChecks()
  }

  remove(name: string): void {
    this.#record({ atMs: Date.now(), member: name, what: 'removed' })
    this.#removed.add(name)
    this.#find(name).isListed = false
    this.#publish()
  }

  relist(name: string): void {
    this.#find(name).isListed = true
    this.#publish()
  }

  /** Lets law 2 count the members that have come back, once the operator has signed a roster that lists them. */
  onRoster({ members, excluded = [] }: RosterStatus): void {
    for (const { name, peer, isListed } of this.#settings.members)
      if (isListed && members.includes(peer) && !excluded.includes(peer) && this.#removed.delete(name))
        this.#record({ atMs: Date.now(), member: name, what: 'added' })
  }

  wrongHooksOf(name: string): readonly WrongHook[] {
    return this.#find(name).wrongHooks
  }

  setWrongHooks(name: string, wrongHooks: WrongHook[]): void {
    this.#find(name).wrongHooks = wrongHooks
    this.#publishChecks()
    this.#publish()
  }

  /** Exempts the stops of a member from law 2, until the returned function is called. */
  exempt(member: string): () => void {
    const exemption = { member, fromMs: Date.now(), untilMs: Number.POSITIVE_INFINITY }
    this.#exemptions.push(exemption)
    return () => {
      exemption.untilMs = Date.now()
    }
  }

  bootstrap(): void {
    if (!this.#settings.quirks.needsBootstrap || !this.#settings.hasStoppedEntirely) return
    this.#trace.note('the operator bootstraps the toy server')
    this.#settings.hasStoppedEntirely = false
    this.#publish()
  }

  /** Judges the journal up to the previous look. Later sightings of other members may still be waiting in their sockets. */
  look(): void {
    const untilMs = this.#lookedAtMs
    const journal = this.#journal.filter(({ atMs }) => atMs <= untilMs).sort((a, b) => a.atMs - b.atMs)
    this.#lookedAtMs = Date.now()
    this.#slowdown = Math.max(this.#slowdown, slowdown())
    const times = { noticeMs: NOTICE_MS * this.#slowdown, minuteMs: MINUTE_MS * this.#slowdown }
    const { needsBootstrap, hooks } = this.#settings.quirks
    const limits = { ...times, needsBootstrap, canReverse: hooks.includes('afterAbort') }
    this.#trace.report(judgeStops({ journal, untilMs, exemptions: this.#exemptions, ...limits }))
  }

  #accept(socket: Socket): void {
    const sender = ++this.#senders
    const receive = (seen: Sighting): void => {
      const { member, what, start } = seen
      const own = this.#find(member)
      this.#record({ ...seen, process: sender, isListed: own.isListed })
      if (what === 'stop' && this.#processes.get(member) === socket) {
        own.process!.isStopping = own.last!.isClean = true
        this.#publish()
      }
      if (start === undefined) return
      this.#processes.set(member, socket)
      own.process = start.state
      own.last = { build: start.build, isClean: false }
      this.#publish()
      socket.on('close', () => {
        this.#record({ atMs: Date.now(), member, what: 'exited', process: sender })
        if (this.#processes.get(member) === socket && this.#processes.delete(member)) own.process = undefined
        this.#settings.hasStoppedEntirely ||= this.#processes.size === 0
        this.#publish()
      })
    }
    createInterface({ input: socket })
      .on('line', (line) => receive(JSON.parse(line)))
      .on('error', () => socket.destroy())
    socket.on('error', ({ message }) => this.#trace.note(`toy: a process has gone: ${message}`)).write('\n')
  }

  #record(seen: Sighting): void {
    this.#journal.push(seen)
    this.#trace.note(`toy: ${seen.member} ${seen.what} ${seen.note ?? ''}`, seen.atMs)
  }

  #publish(): void {
    this.files.write('settings', this.#settings)
  }

  /** Writes the outcome of the `check` hook of each build on each member. */
  #publishChecks(): void {
    for (const [index, { peer, wrongHooks }] of this.#settings.members.entries())
      for (const [build, code] of this.#builds) {
        const mistake = listWrongHooks(code, wrongHooks).find(
          ({ hook, member }) => hook === 'check' && (member ?? index) === index
        )
        this.files.write(`${peer}.${build}.check`, mistake?.how ?? 'succeeds')
      }
  }

  #find(name: string): ToyMember {
    return this.#settings.members.find((one) => one.name === name)!
  }
}
