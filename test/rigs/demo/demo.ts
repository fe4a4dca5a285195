/** The demo from its first key to its last check: a fleet of processes upgrades itself under load. */

import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import type { AnsweredCount } from '../../../node/peer/status/report/status.ts'
import { Generator } from '../../../src/prng.ts'
import { Audit, runs } from '../../harness/audit.ts'
import { type DaemonInit, Daemons } from '../../harness/daemons.ts'
import { Faults, KILLS } from '../../harness/faults.ts'
import { Worker } from '../../harness/worker.ts'
import { groupsOfThree } from '../chaos/upgrade-loop.ts'
import { IDLE, type Progress } from './clients.ts'
import { fsyncMs, nodeStartMs } from './measure.ts'
import { Operator } from './operator.ts'
import type { ChaosOptions } from './options.ts'
import { type Findings, since } from './report.ts'
import { sentence } from './sentence.ts'
import { count, createScreen, type Scene, type Screen } from './view.ts'

export interface DemonstrationInit {
  directory: string
  peers: number
  keys: number
  json: boolean
  /** Null: no peer is killed. */
  chaos: ChaosOptions | null
}

const STEPS = ['keys', 'peers', 'v1', 'writes', 'v2 under load', 'check'] as const
type Step = (typeof STEPS)[number] | 'done'

/** The load runs for a while before and after the roll-out, for comparison. */
const CALM_MS = 1_500
const PROGRESS_MS = 200

/** Further groups keep their letters. */
const GROUPS: Readonly<Record<string, string>> = { a: 'shop', b: 'mail' }

/** shop-1, shop-2, shop-3, mail-1 … */
const namedPeers = (peers: number): DaemonInit[] =>
  groupsOfThree(peers).map(({ group: letter }, index) => {
    const group = GROUPS[letter] ?? letter
    return { group, name: `${group}-${(index % 3) + 1}` }
  })

export class Demonstration {
  readonly screen: Screen
  readonly operator: Operator
  readonly daemons: Daemons
  readonly #init: DemonstrationInit
  readonly #begunMs = performance.now()
  readonly #clients: Worker<typeof import('./clients.ts')>
  readonly #failed = Promise.withResolvers<never>()
  readonly #commands: string[] = []
  #audit: Audit | undefined
  #progress: Progress = IDLE
  #timer: NodeJS.Timeout | undefined
  #step: Step = 'keys'
  #detail: () => string = () => ''
  #sinceMs = 0

  constructor(init: DemonstrationInit) {
    this.#init = init
    this.screen = createScreen(() => this.scene(), init.json)
    this.operator = new Operator(join(init.directory, 'operator'), (command) => this.#show(command, '$ '))
    this.daemons = new Daemons(init.directory, this.operator.root)
    this.#clients = new Worker(new URL('./clients.ts', import.meta.url))
  }

  /** Rejects when something fails, or takes longer than the bound; the message says what each peer waits for. */
  async run(boundMs: number): Promise<Findings> {
    const timer = setTimeout(() => this.#failed.reject(new Error(this.#stuck(boundMs))), boundMs)
    try {
      return await this.daemons.guard(Promise.race([this.#run(), this.#failed.promise]))
    } finally {
      clearTimeout(timer)
    }
  }

  async end(): Promise<void> {
    clearInterval(this.#timer)
    await Promise.all([this.#clients.end(), this.#audit?.end()])
    await this.daemons.end('SIGTERM')
    await this.daemons.saveLogs()
  }

  async #run(): Promise<Findings> {
    const { directory, keys, chaos } = this.#init
    const { call } = this.#clients
    await this.operator.found()
    const audit = await this.#start()
    // Version 1 is installed by the same means as every other.
    this.#enter('v1', () => upgraded(audit, 1))
    this.#sinceMs = Date.now()
    await this.operator.release(1, this.daemons.all[1]!.addresses[0]!)
    await audit.until(runs(1))
    this.#enter('writes', () => `${count(this.#progress.written)} of ${count(keys)}`)
    const groups = [...new Set(this.daemons.all.map(({ group }) => group))]
    const peers = this.daemons.all.flatMap(({ addresses }) => addresses)
    await call.open({ root: this.operator.root, peers, groups, keys, patient: chaos !== null })
    const onProgress = (progress: Progress) => {
      this.#progress = progress
    }
    // If the clients have ended, the call that waits for them fails, too, and says why.
    this.#timer = setInterval(() => call.progress().then(onProgress, () => undefined), PROGRESS_MS)
    try {
      await call.fill()
      this.#enter('v2 under load', () => upgraded(audit, 2))
      await call.start([1])
      await pause(CALM_MS)
      const measured = { nodeStartMs: await nodeStartMs(), fsyncMs: await fsyncMs(directory) }
      const rollOut = await this.#upgrade(audit)
      await call.stop()
      const before = this.#progress.read
      this.#enter('check', () => `${count(this.#progress.read - before)} of ${count(this.#progress.written * 2)} reads`)
      const load = await call.check()
      this.#enter('done')
      const durationMs = performance.now() - this.#begunMs
      return { ...rollOut, load, groupDownMax: audit.groupDownMax(), durationMs, ...measured }
    } finally {
      clearInterval(this.#timer)
    }
  }

  async #start(): Promise<Audit> {
    const { peers, chaos } = this.#init
    let started = 0
    this.#enter('peers', () => `${started} of ${peers}`)
    const flags = chaos === null ? [] : ['--log-level', 'debug']
    await this.daemons.spawnAll(
      namedPeers(peers).map((one) => ({ ...one, flags: [...flags, '--sandbox', 'auto', '--name', one.name] })),
      () => {
        started += 1
      }
    )
    const members = this.daemons.all
    this.screen.line(`dashboard: ${members[0]!.http}`)
    this.#audit = new Audit({
      ...{ members, root: this.operator.root, object: 'KV', kills: chaos !== null },
      onChange: (seen) => this.screen.line(sentence(seen))
    })
    await this.#audit.start(this.#failed.reject)
    await this.operator.rosters(members)
    return this.#audit
  }

  async #upgrade(audit: Audit): Promise<Pick<Findings, 'peers' | 'rollOutMs' | 'chaos'>> {
    audit.countFromNow()
    this.#sinceMs = Date.now() - CALM_MS
    const before = audit.seen.map(({ status }) => status?.answered ?? [])
    const begunMs = performance.now()
    // At another peer than version 1: any will do.
    await this.operator.release(2, this.daemons.all.at(-1)!.addresses[0]!)
    const chaos = this.#kill(audit)
    await this.#clients.call.start([1, 2])
    await audit.until(runs(2))
    const kills = await chaos
    // The last kills may have come after the last poll.
    if (kills !== null) await pause(CALM_MS)
    await audit.until(runs(2))
    const rollOutMs = performance.now() - begunMs
    await pause(CALM_MS)
    const peers = audit.seen.map(({ member, object, status }, index) => ({
      name: member.name,
      version: object?.version ?? 0,
      serving: object?.serving ?? false,
      unavailableMs: object?.unavailableMs.at(-1) ?? null,
      answered: since(before[index]!, status?.answered ?? ([] as AnsweredCount[]))
    }))
    return { peers, rollOutMs, chaos: kills }
  }

  /** Kills peers at random moments until all run version 2. */
  async #kill(audit: Audit): Promise<Findings['chaos']> {
    const { chaos, directory } = this.#init
    if (chaos === null) return null
    const faults = new Faults({
      ...{ daemons: this.daemons, directory, random: new Generator(chaos.seed), faults: KILLS, most: chaos.mostKills },
      say: (line) => this.#show(line)
    })
    const isOver = (): boolean => audit.seen.every(runs(2))
    await Promise.all([faults.run(Math.ceil(this.#init.peers / 2), isOver), this.#retryFailures(audit, isOver)])
    return { seed: chaos.seed, kills: faults.happened }
  }

  /** A rehearsal whose process was killed has compared nothing, so its peer waits for the operator. */
  async #retryFailures(audit: Audit, isOver: () => boolean): Promise<void> {
    while (!isOver()) {
      await pause(CALM_MS)
      if (!audit.seen.some(({ object }) => object?.failed.some(({ version }) => version === 2))) continue
      // Any of the peers may be down.
      const [first, ...others] = this.daemons.all.map(({ addresses }) => addresses[0]!)
      await this.operator.state(first!, 'retry', '2', ...others.flatMap((other) => ['--peer', other]))
    }
  }

  /** @param prompt for a pipe; the picture on a terminal has its own */
  #show(line: string, prompt = ''): void {
    this.#commands.push(line)
    this.screen.line(prompt + line)
  }

  #enter(step: Step, detail: () => string = () => ''): void {
    this.#step = step
    this.#detail = detail
    this.screen.line(step)
  }

  /** Returns the current state of the demo, for drawing. */
  scene(): Scene {
    return {
      elapsedMs: performance.now() - this.#begunMs,
      page: this.daemons?.all[0]?.http ?? '',
      steps: STEPS,
      step: this.#step === 'done' ? STEPS.length : STEPS.indexOf(this.#step),
      detail: this.#detail(),
      peers: this.#audit?.seen ?? [],
      sinceMs: this.#sinceMs,
      load: this.#progress,
      commands: this.#commands
    }
  }

  #stuck(boundMs: number): string {
    const peers = (this.#audit?.seen ?? []).map((seen) => `  ${sentence(seen)}`)
    return [
      `the demo did not finish within ${boundMs / 1000} s; current step: ${this.#step} ${this.#detail()}`,
      ...peers
    ].join('\n')
  }
}

const upgraded = ({ seen }: Audit, version: number): string => `${seen.filter(runs(version)).length} of ${seen.length}`
