/**
 * Implements `restart` (SPEC X22). The command signs one order after the other, as `restart-plan.ts` decides, and shows the
 * progress. The orders spread like any statement, so the command needs a connection to only one peer. Only a forced
 * order goes to its member directly (X23).
 */

import { setTimeout as delay } from 'node:timers/promises'
import { Refusal, UsageRefusal } from '../../../src/errors.ts'
import { formatCount, formatSome } from '../../../src/format.ts'
import { advise, formatOption, option, step, upstart } from '../../../src/remedy.ts'
import { formatDuration, formatElapsed } from '../../../src/schedule/duration.ts'
import { encodeRestartOrder } from '../../../src/statements/restart-order.ts'
import { statementBodySchema } from '../../../src/statements/statement.ts'
import { signForcedRestart } from '../../../src/trust/forced-restart.ts'
import type { Signer } from '../../../src/trust/keys.ts'
import { signStatement } from '../../../src/trust/signed-metadata.ts'
import { describeForcedStops } from '../../peer/status/applications/forced-stops.ts'
import { listUnusableVolumes } from '../../peer/status/applications/unusable-volumes.ts'
import { findMembers } from '../../peer/status/remedies/server-rollback.ts'
import { nameIn, nameOf } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus, Status } from '../../peer/status/report/status.ts'
import { type Answer, askYesOrNo, EXIT_CODES, printMessage, type Terminal } from '../command-output.ts'
import {
  askDirectly,
  type Connect,
  type Connection,
  type ConnectionOptions,
  checkDocument,
  toUnreachable,
  withConnection
} from '../connection.ts'
import { findPeer } from '../named-peer.ts'
import { readSigners, type SigningOptions } from '../options.ts'
import { openPeerProgress } from '../peer-progress.ts'
import { type PlannedOrder, type PlanStep, RestartPlan } from './restart-plan.ts'
import { describeUncheckedStops } from './server-summary.ts'
import { sequenceAt } from './statement.ts'

export interface RestartOptions extends ConnectionOptions, SigningOptions {
  reload?: boolean
  again?: boolean
  force?: boolean
  host?: string
  /** For other commands: the id of the only member to restart, and the keys that they have already read. */
  member?: { peer: string; signers: readonly Signer[] }
  /** For other commands: runs before an order is sent. If it fails, the order is not sent. */
  beforeOrder?: ((order: PlannedOrder) => Promise<void>) | undefined
  note?: string
  for: number
  interval: number
}

/** A member refuses an order that reaches it later than this. */
const ORDER_MS = 10 * 60_000
const MAX_NOTE = 200

type Ending =
  NonNullable<PlanStep['end']> | { outcome: 'time is over'; reason: string; peer?: undefined; remedy?: undefined }
type Sign = (order: PlannedOrder, now: number) => Uint8Array

export async function restart(
  connect: Connect,
  name: string,
  options: RestartOptions,
  terminal: Terminal
): Promise<Answer> {
  const { note = '' } = options
  if (note.length > MAX_NOTE)
    throw new Refusal('Usage', `--note has more than ${MAX_NOTE} characters`, { fix: 'shorten it' })
  if (options.host !== undefined && options.force !== true)
    throw new Refusal('Usage', '--host limits only a forced restart', { fix: 'add --force, or omit --host' })
  const signers = options.member?.signers ?? (await readSigners(options))
  if (signers.length === 0)
    throw new Refusal('Unsigned', 'a restart needs the operator key', { fix: 'pass --sign KEYFILE' })
  return await withConnection(connect, options, async (connection) => {
    const trust = await connection.trust()
    const status = await connection.status()
    const only = options.host === undefined ? options.member?.peer : await findPeer(options.host, async () => status)
    const plan = new RestartPlan(status, {
      name,
      isReload: options.reload === true,
      isAgain: options.again === true,
      isForced: options.force === true,
      only
    })
    if (plan.isContinued) {
      const age = formatElapsed(Math.max(0, Date.parse(status.at) - plan.run))
      printMessage(terminal, `continuing the procedure that began ${age} ago; to start from the beginning, add --again`)
    }
    const affected = findMembers(status, plan.object).filter(({ peer }) => peer === (only ?? peer))
    if (options.force !== true) refuseWithoutVolume(plan.object, affected)
    if (options.reload !== true) await confirmRepair(terminal, describeUncheckedStops(status, plan.object, affected))
    const sign: Sign = (order, now) => {
      const { peer, sequence, run, incarnation } = order
      const common = { fleet: trust.fleet, peer, sequence, note }
      if (order.isForced)
        return signForcedRestart({ ...common, incarnation, object: plan.object, run }, now + ORDER_MS, signers)
      const target = encodeRestartOrder(plan.object, order)
      const body = statementBodySchema.parse({ format: 1, ...common, what: 'retry', target })
      const bytes = signStatement(body, now + ORDER_MS, signers)
      // These checks mirror the peer's checks, so that an invalid order is never sent.
      checkDocument(trust, 'statement', bytes)
      return bytes
    }
    return describeEnding(plan, await drive({ plan, connection, status, sign, options, terminal }), options)
  })
}

/** @throws Refusal HostNotPrepared if a process that still serves could not start again (SPEC Y61) */
function refuseWithoutVolume(object: string, members: readonly PeerStatus[]): void {
  for (const member of members.filter(({ objects }) => objects[object]?.serving === true)) {
    const fault = listUnusableVolumes(member).find(({ fields }) => fields?.['object'] === object)
    if (fault === undefined) continue
    throw new Refusal(
      'HostNotPrepared',
      `nothing was stopped, because ${object} could not start on ${nameOf(member)}: ${fault.text}`,
      {
        fix: advise('inspect', 'see the fix', upstart`status`)
      }
    )
  }
}

/** A script cannot be asked, and has asked for the restart. @throws Refusal if the operator does not agree */
async function confirmRepair(terminal: Terminal, [warning]: readonly string[]): Promise<void> {
  if (warning === undefined) return
  printMessage(terminal, `warning: ${warning}. If only the "ready" hook is wrong, correct that hook instead`)
  if ((await askYesOrNo(terminal, 'Restart anyway?')) !== false) return
  throw new UsageRefusal('NotConfirmed', 'nothing was stopped', {
    fix: advise('inspect', 'see why the members are not ready', upstart`status`)
  })
}

interface Drive {
  plan: RestartPlan
  connection: Connection
  status: Status
  sign: Sign
  options: RestartOptions
  terminal: Terminal
}

/** Polls the status until the plan has ended. A peer that stops responding is asked again, because it may be restarting. */
async function drive({ plan, connection, status: first, sign, options, terminal }: Drive): Promise<Ending> {
  const progress = await openPeerProgress(terminal)
  const unsent: Uint8Array[] = []
  const send = async (): Promise<void> => {
    for (; unsent.length > 0; unsent.shift()) await connection.injectStatement(unsent[0]!)
  }
  let status = first
  let note = ''
  let done = 0
  let advancedAt = performance.now()
  try {
    for (;;) {
      const now = Date.parse(status.at)
      const { orders, lines, end } = plan.step(status, sequenceAt(now))
      const title = `${plan.object}: ${plan.done.length} of ${plan.size} ${options.reload === true ? 'reloaded' : 'restarted'}`
      for (const order of orders) await options.beforeOrder?.(order)
      unsent.push(...orders.flatMap((order) => (order.isForced ? [] : [sign(order, now)])))
      const forced = orders.filter(({ isForced }) => isForced)
      const missed = await Promise.all(
        forced.map((order) => sendDirectly(status, order.peer, sign(order, now), options))
      )
      const failure = missed.find((one) => one !== undefined)
      if (failure !== undefined) return await send().then(() => failure)
      progress.show({ title, lines, note: note || undefined })
      if (end !== undefined) return end
      if (plan.done.length > done) [done, advancedAt] = [plan.done.length, performance.now()]
      if (performance.now() - advancedAt >= options.for) {
        const { name, text } =
          lines.find(({ state }) => state === 'active') ?? lines.find(({ state }) => state === 'waiting')!
        return {
          outcome: 'time is over',
          reason: `after ${formatDuration(options.for)}, ${note || `${name}: ${text}`}`
        }
      }
      const next = await send()
        .then(() => delay(options.interval))
        .then(() => connection.status())
        .catch(toUnreachable)
      note = next instanceof Refusal ? `no peer responds: ${next.message}` : ''
      if (next instanceof Refusal) await delay(options.interval)
      else status = next
    }
  } finally {
    progress.close()
    for (const warning of describeForcedStops(first, status, plan.object)) printMessage(terminal, `warning: ${warning}`)
  }
}

/** Gives a member its forced order. Returns the end of the procedure if the member cannot be reached from here. */
async function sendDirectly(
  status: Status,
  peer: string,
  order: Uint8Array,
  options: RestartOptions
): Promise<Ending | undefined> {
  try {
    await askDirectly(status, peer, options, (control) => control.forceRestart(order))
    return undefined
  } catch (error) {
    const reason = `a forced order needs a direct connection to ${nameIn(status, peer)}: ${toUnreachable(error).message}`
    return {
      outcome: 'waits for you',
      reason,
      peer,
      remedy: [option('repair', null, step('pass an address of that peer with --peer'))]
    }
  }
}

function describeEnding(
  plan: RestartPlan,
  { outcome, reason, peer, remedy: ofCause = [] }: Ending,
  { reload, force, host }: RestartOptions
): Answer {
  const { object, done, size: of, isContinued: continued } = plan
  const json = {
    outcome,
    object,
    done: done.length,
    of,
    members: done,
    continued,
    ...(outcome === 'done' ? {} : { reason, peer })
  }
  const share = `${object} was ${reload === true ? 'reloaded' : 'restarted'} on ${done.length} of ${formatCount(of, 'member')}`
  if (outcome === 'done') return { json, text: share }
  const forcing = force === true ? ['--force', ...(host === undefined ? [] : ['--host', host])] : []
  const again = step('run', upstart`restart ${object} ${reload === true ? ['--reload'] : forcing}`)
  const remedy = [
    ...ofCause,
    option('retry', outcome === 'time is over' ? 'to continue' : 'once the cause is corrected', again)
  ]
  const { ordered } = plan
  const open = ordered.length === 0 ? '' : `; ${formatSome(ordered)} may still carry out an order that was already sent`
  const code = outcome === 'failed' ? 1 : EXIT_CODES[outcome]
  return {
    json: { ...json, remedy },
    text: `${outcome}: ${reason}\n${share}${open}`,
    next: remedy.map(formatOption),
    code
  }
}
