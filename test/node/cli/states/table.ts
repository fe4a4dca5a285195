/**
 * The table of states in which a roll-out is stuck. A test brings real peers into one or two of these states, and then
 * follows only the remedies that `upstart status --json` offers.
 */

import assert from 'node:assert/strict'
import { cpSync } from 'node:fs'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import { CallError } from '../../../../src/errors.ts'
import type { RemedyOption } from '../../../../src/remedy.ts'
import { freePort } from '../../../harness/free-port.ts'
import { loadPageText } from '../../peer/dashboard/page-text.ts'
import { assertOneVerdict, assertWordingIsIgnored } from '../../peer/status/one-verdict.ts'
import { findOption } from '../follow-remedy.ts'
import { CLASS, correctSources, type Fault, PROGRAM, RELEASE, SERVER, type Service } from './services.ts'
import { StuckFleet } from './stuck-fleet.ts'

/** The states, with the fault of version 2 that leads to each. In `rolled back`, the peer has returned to version 1 by itself. */
const FAULTS = {
  paused: undefined,
  held: undefined,
  'halted by a guard': 'service',
  'halted by a rehearsal': 'migration',
  aborted: undefined,
  'rolled back': 'start',
  'rollback aborted': undefined,
  'rollback failed': 'reverse',
  forked: undefined
} as const satisfies Record<string, Fault | undefined>
type State = keyof typeof FAULTS

const STATES = Object.keys(FAULTS) as State[]
export const SINGLES = STATES.map((state) => [state])
export const PAIRS = STATES.flatMap((first, at) => STATES.slice(at + 1).map((second) => [first, second]))

const isHttp = (service: Service): boolean => service === PROGRAM || service === RELEASE

/** A server is never rehearsed. A version that fails before its commit cannot show a second fault on the same data. */
function canOccur(service: Service, states: readonly State[]): boolean {
  const faults = states.flatMap((state) => FAULTS[state] ?? [])
  if (service === SERVER && faults.includes('migration')) return false
  return faults.length < 2 || !faults.some((one) => one === 'start' || one === 'migration')
}

/** One row of the table. Peer `a` meets the fault. Peer `b` exists only to be halted by the guard, or to run the other branch. */
class Row {
  readonly #fleet: StuckFleet
  readonly #service: Service
  readonly #states: readonly State[]
  #port = 0

  constructor(fleet: StuckFleet, service: Service, states: readonly State[]) {
    this.#fleet = fleet
    this.#service = service
    this.#states = states
  }

  #has = (...states: State[]): boolean => states.some((state) => this.#states.includes(state))
  #record = () => this.#fleet.status().objects[this.#service.name]!
  #untilFailed = (version: number) =>
    this.#fleet.until(`version ${version} fails`, () => this.#record().failed.some((one) => one.version === version))

  async enter(): Promise<void> {
    const fleet = this.#fleet
    const service = this.#service
    const has = this.#has
    const isProxied = isHttp(service) && has('halted by a guard')
    if (isProxied) this.#port = await freePort()
    await fleet.start('a', {
      ...(isProxied && { proxy: [`Web@2=127.0.0.1:${this.#port}`] }),
      // Without a sandbox, a peer rehearses only forms.
      ...(isHttp(service) && has('halted by a rehearsal') && { sandbox: undefined })
    })
    if (has('forked', 'halted by a guard')) await fleet.start('b', has('forked') ? { bootstrap: [] } : {})
    const first = await fleet.install(service)
    const faults = this.#states.flatMap((state) => FAULTS[state] ?? [])
    const second = await this.#prepare(service.directory, service.second(2, 1, faults, 'text'), first)
    if (faults.length === 0 && has('paused', 'held', 'aborted')) await this.#whilePaused(() => this.#decide(second))
    else {
      await this.#rollOut(second)
      if (has('rollback failed')) await this.#failRollback()
      await this.#whilePaused(() => this.#decide())
    }
    if (has('forked')) await this.#fork(first)
    if (!has('rollback aborted', 'rollback failed')) return
    const { remedy } = (await fleet.run(['undo'])).error
    assert.deepEqual(
      remedy.map(({ action }: { action: string }) => action),
      // An application can be rolled back without "revert", and its host has kept the data from before the release.
      this.#service === RELEASE ? ['roll-back', 'replace', 'roll-back'] : ['replace'],
      'a second undo'
    )
  }

  /** Writes a second version, and returns the command that sends it. */
  async #prepare(directory: string, sources: Record<string, string>, first: string) {
    if (this.#service !== RELEASE) return `inject ${await this.#fleet.pack(directory, sources, [first])}`
    this.#fleet.write(directory, sources)
    return `deploy ${directory} --for 1s`
  }

  async #whilePaused(action: () => Promise<void>): Promise<void> {
    await this.#fleet.upstart('pause')
    await action()
    if (this.#has('held')) await this.#fleet.upstart('hold a')
    if (!this.#has('paused')) await this.#fleet.upstart('resume')
  }

  async #decide(...lines: string[]): Promise<void> {
    const has = this.#has
    if (has('aborted') && !has('rollback failed')) lines.push('abort 2')
    if (has('rollback aborted')) lines.push(...(has('rollback failed') ? [] : ['undo']), 'abort 3')
    for (const line of lines) await this.#fleet.upstart(line)
  }

  async #failRollback(): Promise<void> {
    if (this.#has('aborted')) await this.#fleet.upstart('abort 2')
    await this.#fleet.upstart('undo')
    await this.#untilFailed(3)
  }

  async #rollOut(command: string): Promise<void> {
    const fleet = this.#fleet
    const has = this.#has
    const hasFollower = has('halted by a guard') && !has('forked')
    if (hasFollower) {
      await fleet.upstart('hold b', 'b')
      await fleet.until('a knows b', () => fleet.status().peers.length === 2)
    }
    await fleet.upstart(command)
    if (has('rolled back', 'halted by a rehearsal')) await this.#untilFailed(2)
    else await fleet.until('a commits version 2', () => this.#record().version === 2)
    if (has('halted by a rehearsal'))
      await fleet.until('the finding is known', () =>
        fleet.status().fleetProblems!.some(({ kind }) => kind === 'rehearsal-finding')
      )
    if (!has('halted by a guard')) return
    await fleet.until('the fault is known', async () => {
      await this.#request()
      const { halts = [], concerns = [] } = fleet.status(hasFollower ? 'b' : 'a')
      return (
        halts.length > 0 ||
        ((this.#service === SERVER || !hasFollower) && concerns.some(({ kind }) => kind === 'version'))
      )
    })
    if (!hasFollower) return
    await fleet.upstart('unhold b')
    await fleet.until('the guard stops b', () => fleet.status('b').objects[this.#service.name]!.why?.kind === 'guard')
  }

  async #request(): Promise<void> {
    if (isHttp(this.#service)) await (await fetch(`http://127.0.0.1:${this.#port}/note`)).arrayBuffer()
    if (this.#service === CLASS)
      await CLASS.read(this.#fleet.peers.get('a')!, '').catch((error: unknown) => assert.ok(error instanceof CallError))
  }

  /** A colleague, whose sources are elsewhere, deploys another version 2 while the peers cannot reach each other. */
  async #fork(first: string): Promise<void> {
    const fleet = this.#fleet
    const service = this.#service
    await fleet.upstart(await this.#prepare('.colleague', this.#writeRival(), first), 'b')
    await fleet.until('b runs the other branch', () => fleet.runs('b', service, 2))
    await fleet.start('b')
    await fleet.until('both know the fork', () => ['a', 'b'].every((name) => fleet.status(name).fork.length === 2))
  }

  #writeRival(): Record<string, string> {
    const fleet = this.#fleet
    const service = this.#service
    if (service === RELEASE) return service.second(2, 1, [], 'words')
    cpSync(fleet.path(service.directory, 'v1'), fleet.path('.colleague/v1'), { recursive: true })
    // The reverse migration of a form is in its bundle. That of a command would have to be chained by hand, so there is none.
    const sources = service === CLASS ? service.second(2, 1, [], 'words') : service.first(2)
    const schedule = 'schedule: { when: immediately(), constraints: [] }, '
    return { ...sources, 'upgrade.ts': sources['upgrade.ts']!.replace('new: true, ', schedule) }
  }

  /**
   * Checks that the only way on from a faulty release is to correct it and deploy again, and corrects it. Where a peer runs the
   * newest release, its rollback may be offered as a relief, and a rollback that has stopped may be sent again.
   */
  #correctRelease({ fleetProblems = [], peers, head, log }: Status, chosen: RemedyOption): void {
    if (this.#service !== RELEASE || chosen.action !== 'replace') return
    const isRunning = peers.some(({ objects }) => objects[RELEASE.name]?.version === head.version)
    const ways = fleetProblems
      .flatMap(({ remedy = [] }) => remedy)
      .filter(({ action }) => action === 'replace' || action === 'abort' || (action === 'roll-back' && !isRunning))
    const { restores } = log.at(-1)!
    for (const { action, steps } of ways)
      assert.deepEqual(
        steps.map(({ command }) => command?.argv.join(' ')),
        [action === 'roll-back' && restores !== undefined ? `upstart undo --to ${restores}` : 'upstart deploy']
      )
    correctSources(this.#fleet.path(this.#service.directory))
  }

  /** Follows remedies until every peer runs the newest version. Each state may take one remedy. */
  async leave(page: (status: Status) => string): Promise<void> {
    const fleet = this.#fleet
    const service = this.#service
    const actions = ['proceed', 'replace'] as const
    const isStuck = (status = fleet.status()) =>
      status.continuesByItself === false && findOption(status, actions) !== undefined
    const isOver = () => {
      const status = fleet.status()
      return (
        findOption(status, actions) === undefined &&
        [...fleet.peers.keys()].every((name) => fleet.runs(name, service, status.head.version))
      )
    }
    for (let taken = 0; ; taken++) {
      let status: ReturnType<StuckFleet['status']> | undefined
      await fleet.until('the fleet is done, or waits for the operator', async () => {
        status = isStuck() ? await fleet.upstart('status') : undefined
        return status === undefined ? taken > 0 && isOver() : isStuck(status)
      })
      const seen = status ?? fleet.status()
      await assertOneVerdict(seen, page)
      assertWordingIsIgnored(seen)
      if (status === undefined) return
      assert.equal(status.forecast!.state, 'needs-operator', JSON.stringify(status.forecast))
      assert.ok(
        taken < this.#states.length,
        `the remedies did not help: ${JSON.stringify(status.concerns!.map(({ text, cause }) => [text, cause]))}`
      )
      const chosen = findOption(status, actions)!
      this.#correctRelease(status, chosen)
      await fleet.follow(chosen)
    }
  }

  async checkRollback(): Promise<void> {
    const fleet = this.#fleet
    const service = this.#service
    const has = this.#has
    const { version } = fleet.status().head
    await fleet.untilAllRun(service, version)
    // The version that resolves a fork extends the form of one branch, and its rollback would have to reverse two forms at once.
    if (service === CLASS && has('forked') && !has('rollback aborted', 'rollback failed'))
      return assert.equal(fleet.status().log.at(-1)!.rollback, false)
    await fleet.upstart('undo')
    await fleet.untilAllRun(service, version + 1)
  }
}

export function describeStates(service: Service, rows: readonly State[][]): void {
  describe(`the remedies for ${service.kind}`, function () {
    this.timeout(900_000)
    const fleet = new StuckFleet()
    let page: (status: Status) => string
    before(async () => {
      page = await loadPageText()
    })
    for (const states of rows.filter((one) => canOccur(service, one)))
      it(`lead out of: ${states.join(' + ')}`, async function () {
        const needsSandbox = isHttp(service) && states.includes('halted by a rehearsal')
        if (needsSandbox && (await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
        const row = new Row(fleet, service, states)
        await row.enter()
        await row.leave(page)
        await row.checkRollback()
      })
  })
}
