/** The commands of an application's operator. Each gives one running peer what the real command would sign. */

import { parseArgs } from 'node:util'
import { orderRun, orderStop } from '../../../../node/cli/applications/migration-orders.ts'
import { acceptAll } from '../../../../node/cli/rollout/accept.ts'
import { predictEffect } from '../../../../node/cli/rollout/command-effect.ts'
import { RestartPlan } from '../../../../node/cli/rollout/restart-plan.ts'
import type { Content, Making, Settled } from '../../../../node/cli/rollout/statement.ts'
import type { Said } from '../../../../sim/fleet/operator.ts'
import type { Machine } from '../../../../sim/machine/machine.ts'
import { hash64 } from '../../../../sim/names.ts'
import type { RecoveryAmbush, ReleasePlan } from '../../../../sim/swarm/application-episode.ts'
import { Refusal } from '../../../../src/errors.ts'
import type { Remedy, RemedyOption } from '../../../../src/remedy.ts'
import { NO_END } from '../../../../src/statements/describe.ts'
import { encodeRestartOrder } from '../../../../src/statements/restart-order.ts'
import {
  type DirectiveBody,
  type RunOrder,
  type Statement,
  stoppedRunOf
} from '../../../../src/statements/statement.ts'
import { runIdOf } from '../../../../src/upgrade/application/migrate-once.ts'
import { uncomparedDataId } from '../../../../src/upgrade/peer-rehearsal.ts'
import { LINEAGE, OBJECT, type ShippedRelease, SIDE_LINEAGE, SIDE_OBJECT } from './chronicle.ts'
import { UNREHEARSED } from './database-law.ts'
import { ACCEPTING_MS, Releases } from './releases.ts'
import type { ApplicationSite } from './site.ts'

const RESTART_MS = 120_000
const RESTART_POLL_MS = 5000
const TEXT = { type: 'string' } as const
const FLAG = { type: 'boolean' } as const
const OPTIONS = {
  host: TEXT,
  service: TEXT,
  'migrate-on': TEXT,
  to: TEXT,
  'migrate-without': { type: 'string', multiple: true } as const,
  canary: TEXT,
  append: FLAG,
  force: FLAG,
  'skip-database-rehearsal': FLAG,
  'skip-data-comparison': FLAG
}

/** Whether an option leads to the rollback that a command was refused. After another service's version, that may take an abort. */
const rollsBack = ({ action, steps }: RemedyOption, refused: string): boolean =>
  refused === 'undo' &&
  action === 'roll-back' &&
  steps.at(-1)?.command?.argv.some((word) => word === '--append' || word === '--to') === true

export class ApplicationCommands {
  readonly releases: Releases
  /** What the working directory holds, and the next `deploy` ships. */
  plan: ReleasePlan = { schedule: 'default' }
  readonly #site: ApplicationSite
  #sequence = 0

  constructor(site: ApplicationSite) {
    this.#site = site
    this.releases = new Releases(site)
  }

  /**
   * Runs an `upstart` command. If it refuses and offers a way to proceed, the operator takes that way.
   * @throws Error if the simulator does not know the command or one of its options
   */
  async run(...args: string[]): Promise<void> {
    if (this.#site.contacted === undefined) return
    const refusal = await this.#attempt(args)
    const way = refusal?.remedy?.find((one) => one.action === 'proceed' || rollsBack(one, args[0]!))
    for (const { command } of way?.steps ?? []) if (command !== null) await this.#attempt(command.argv.slice(1))
  }

  /** Runs an `upstart` command, and returns the advice of its refusal. */
  async readAdvice(args: string[]): Promise<Remedy> {
    return (await this.#attempt(args))?.remedy ?? []
  }

  /** Signs the order of `upstart recover`, and gives it to the host itself, as that command does. */
  recover(machine: Machine, back: number, ambush?: RecoveryAmbush): void {
    const { retention, fleet } = this.#site
    const order = retention.describeOrder(machine, back)
    if (order === undefined) return
    const body = { ...this.#nextHeader(), what: 'recover', role: 'targets', ...order } as const
    retention.onOrdered(machine, body, ambush)
    machine.step({ type: 'inject', request: -1, topic: 'directive', bytes: fleet.world.makeDocument(body) })
    if (ambush !== undefined) retention.awaitAmbush()
  }

  async #attempt(args: string[]): Promise<Refusal | undefined> {
    try {
      await this.#perform(args)
      return undefined
    } catch (error) {
      if (!(error instanceof Refusal)) throw error
      this.#site.note(`${args[0]} refuses: ${error.message}`)
      return error
    }
  }

  async #perform(args: string[]): Promise<void> {
    const { positionals, values: flags } = parseArgs({ args, options: OPTIONS, allowPositionals: true })
    const [what, argument] = positionals
    const site = this.#site
    const ask = async () => site.status()
    const target = site.fleet.world.entries.slice(0, site.contacted!.knownVersion)[Number(argument) - 1]?.hash
    switch (what) {
      case 'deploy':
        if (flags.service === SIDE_OBJECT) return await this.releases.deploy(SIDE_LINEAGE, { schedule: 'immediate' })
        return await this.releases.deploy(LINEAGE, this.plan, flags['migrate-on'], {
          canary: flags.canary,
          passed: flags['migrate-without']
        })
      case 'undo':
        return this.releases.undo(flags)
      case 'approve':
      case 'abort':
        return target === undefined ? undefined : this.#sign({ what, target })
      case 'hasten':
        return target === undefined ? undefined : this.#hasten(target, flags)
      case 'accept':
        return target === undefined ? undefined : this.#accept(target)
      case 'retry':
        return target === undefined ? undefined : this.#sign({ what, target, peer: flags.host ?? null })
      case 'pause':
        return this.#sign({ what, target: target ?? null })
      case 'hold':
        return this.#sign({ what: 'pause', target: null, of: { peer: argument! } })
      case 'resume':
        for (const { hash } of site.status().pauses)
          if (hash.startsWith(argument ?? '')) this.#sign({ what, lifts: hash })
        return
      case 'leave':
        return this.#sign({ what, peer: argument! })
      case 'restart':
        return this.#restart(argument!, flags.host)
      case 'migrate-again':
        return this.#direct(await orderRun(argument!, flags.host, ask, this.#making))
      case 'stop-migration':
        return this.#direct(await orderStop(argument!, ask, this.#making))
      default:
        throw new Error(`the simulated operator does not know the command "${args.join(' ')}"`)
    }
  }

  /** Returns the version of an entry if the status says that its database is rehearsed. */
  #findRehearsed(target: string): number | undefined {
    return this.#site.status().log.find(({ hash, rehearsesDatabase }) => hash === target && rehearsesDatabase)?.version
  }

  #hasten(target: string, flags: { 'skip-database-rehearsal'?: boolean; 'skip-data-comparison'?: boolean }): void {
    if (flags['skip-database-rehearsal']) {
      const version = this.#findRehearsed(target)
      if (version === undefined) throw new Refusal('Usage', 'the version rehearses no database')
      this.#signAcceptance(version, [UNREHEARSED.id])
    }
    const release = this.#findRelease(target)
    if (flags['skip-data-comparison'] && release) this.#signAcceptance(release.version, [uncomparedDataId(OBJECT)])
    this.#sign({ what: 'hasten', target })
  }

  #findRelease(target: string): ShippedRelease | undefined {
    return this.#site.chronicle.releases.find(({ entry }) => entry.hash === target)
  }

  #accept(hash: string): void {
    const site = this.#site
    const version = this.#findRelease(hash)?.version
    if (version === undefined) return
    const content = acceptAll({ status: site.status(), hash, version }, this.#making)
    if ('settled' in content) site.note(`nothing is signed: ${content.settled.text}`)
    else if (content.what === 'accept') this.#signAcceptance(version, content.ids)
    else site.journal.report('law 19', `"accept" covers more than the findings about version ${version}`)
  }

  #signAcceptance(version: number, ids: readonly string[]): void {
    const { chronicle, fleet } = this.#site
    const { entry, accepted } = chronicle.get(version)!
    for (const id of ids) accepted.add(id)
    const body = { ...this.#nextHeader(), what: 'accept' as const, target: entry.hash, ids: [...ids] }
    this.#send('acceptance', fleet.world.makeDocument(body))
  }

  /** Follows the product's own plan until it ends, or the operator loses patience. */
  #restart(name: string, only: string | undefined): void {
    const site = this.#site
    const plan = new RestartPlan(site.status(), { name, only, isReload: false, isAgain: false, isForced: false })
    for (const untilMs = site.now + RESTART_MS; site.now < untilMs; site.wait(RESTART_POLL_MS)) {
      const { orders = [], end } = plan.step(site.status(), this.#sequence)
      for (const order of orders) {
        this.#sequence = order.sequence - 1
        const said = { what: 'retry', target: encodeRestartOrder(name, order), peer: order.peer } as const
        const expires = site.contacted!.clockMs + RESTART_MS
        this.#send('statement', site.fleet.world.makeStatement({ ...this.#nextHeader(), ...said }, expires).bytes)
      }
      if (end !== undefined) return site.note(`restart ends: ${end.outcome}`)
    }
  }

  get #making(): Making {
    const note = (text: string): void => this.#site.note(text)
    return { keys: [], now: this.#site.contacted!.clockMs, note, follows: note, describe: () => undefined }
  }

  #nextHeader(): { format: 1; fleet: string; sequence: number; note: string } {
    return { format: 1, fleet: this.#site.fleet.world.fleet, sequence: ++this.#sequence, note: '' }
  }

  #direct(content: Content | Settled): void {
    if ('settled' in content) return this.#site.note(`nothing is signed: ${content.settled.text}`)
    const { world, checkers } = this.#site.fleet
    const body = { ...this.#nextHeader(), ...content } as DirectiveBody
    const run = runIdOf({ hash: hash64(JSON.stringify(body)) })
    if (body.what === 'migrate-again') {
      const order = body as DirectiveBody & RunOrder
      checkers.migrations!.onOrder(run, order)
      for (const id of order.overrides) this.#site.chronicle.overridden.add(id)
    }
    const stopped = stoppedRunOf(body)
    if (stopped !== undefined) this.#site.chronicle.stopped.add(stopped)
    this.#send('directive', world.makeDocument(body))
  }

  #sign(said: Said): void {
    const { fleet, chronicle } = this.#site
    const body = { ...this.#nextHeader(), ...said }
    const { already, none = already } = predictEffect(body, this.#site.status())
    if (none !== undefined) return this.#site.note(`nothing is signed: ${none}`)
    const statement = fleet.world.makeStatement(body, Date.parse(NO_END))
    chronicle.statements.push(statement)
    if (said.what === 'retry' && said.peer === null) this.#forgive(said.target, statement)
    this.#send('statement', statement.bytes)
  }

  #forgive(target: string, retry: Statement): void {
    const { chronicle, journal } = this.#site
    const release = chronicle.releases.find(({ entry }) => entry.hash === target)
    if (release === undefined || release.triedBy.size === 0) return
    if (![...release.triedBy].every(({ departed }) => departed)) return
    release.forgivenBy = retry
    journal.meet('law 2: a release is retried without its reporter')
  }

  #send(topic: 'statement' | 'directive' | 'acceptance', bytes: Uint8Array): void {
    this.#site.contacted!.step({ type: 'inject', request: -1, topic, bytes })
    this.#site.wait(ACCEPTING_MS)
  }
}
