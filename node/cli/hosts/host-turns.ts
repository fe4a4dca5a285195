/**
 * Stops running peers for the `host` commands, each in its group's turn (SPEC C64). The turn is taken on the host, by `upstart
 * maintain`, so it uses the same permit as an upgrade and is completed even if this command is interrupted.
 */

import { setTimeout as delay } from 'node:timers/promises'
import { Refusal, toRefusal } from '../../../src/errors.ts'
import { advise, option, step, upstart } from '../../../src/remedy.ts'
import { exactDuration } from '../../../src/schedule/duration.ts'
import { isGone, isSwitching, nameOf } from '../../peer/status/report/peer-status.ts'
import type { Status } from '../../peer/status/report/status.ts'
import { describeTurn } from '../../peer/status/report/turns.ts'
import type { HostState, TurnAction, TurnResult } from '../../platform/hosts/remote-host.ts'
import type { FleetHost } from '../context/context-file.ts'
import { forEachConcurrently } from '../fleet/ticket-survey.ts'
import { type HostSetup, remoteOf } from './host-setup.ts'

const PROGRESS_MS = 3_000
/** The leader may change while it waits, so a host is postponed only this many times. */
const MAX_POSTPONEMENTS = 2

interface Queued {
  host: FleetHost
  postponed: number
  /** What the host was found to have, such as "the leader of Redis". */
  leader?: string
  /** Whether another member has stopped since then. */
  mayHaveMoved?: boolean
}

export interface TurnRequest {
  /** What the turn is for, as the status shows it. */
  reason: string
  /** Whether to do nothing if the host runs a leader. */
  mayPostpone?: boolean
  /** The peers that need no further turn, to which a leader can hand over. */
  done?: readonly string[]
}

export const isDown = (status: Status | Refusal): boolean =>
  status instanceof Refusal || Object.values(status.objects).some((one) => one.version > 0 && !one.serving)

/** @throws Refusal if the peer would take its group's permit into a reboot from which it does not return. */
export function checkEnabled(host: FleetHost, { isActive, isEnabled }: HostState): void {
  if (isActive && !isEnabled)
    throw new Refusal('Usage', `the peer of ${host.name} would not start after a reboot, so no host was changed`, {
      fix: advise('repair', 'enable it', remoteOf(host).ssh.commandFor('systemctl enable upstart-peer'))
    })
}

/** True if a host has had its turn. Otherwise it was postponed, because it has a leader. */
export type Visit = boolean | { leaderOf: string | undefined }

/**
 * Visits hosts one at a time. Hosts that are down come first, because the others cannot get a turn before these hosts are back. Hosts
 * with a leader come last, so that each leader has to move only once.
 */
export async function visitInOrder(
  setup: HostSetup,
  hosts: readonly FleetHost[],
  visit: (host: FleetHost, mayPostpone: boolean) => Promise<Visit>
): Promise<void> {
  const down = new Set<FleetHost>()
  if (hosts.length > 1)
    for (const host of hosts) if (isDown(await setup.statusOf(host).catch(toRefusal))) down.add(host)
  const queue: Queued[] = [...down, ...hosts.filter((host) => !down.has(host))].map((host) => ({ host, postponed: 0 }))
  for (let next = queue.shift(); next !== undefined; next = queue.shift()) {
    const { host, postponed, leader, mayHaveMoved = true } = next
    const rest = queue.filter((one) => one.host.group === host.group)
    const hasMembers = hosts.some((one) => one !== host && one.group === host.group)
    const isWorthAsking = postponed === 0 ? hasMembers : rest.length > 0 && mayHaveMoved
    const mayPostpone = isWorthAsking && !down.has(host) && postponed < MAX_POSTPONEMENTS
    if (leader !== undefined && !mayPostpone && rest.length > 0)
      setup.say(host, `goes next although it has ${leader}, because each remaining host has a leader too`)
    const result = await visit(host, mayPostpone)
    if (result === true) {
      for (const one of rest) one.mayHaveMoved = true
      continue
    }
    const found = result === false || result.leaderOf === undefined ? 'a leader' : `the leader of ${result.leaderOf}`
    setup.say(host, `postponed, because it has ${found}`)
    queue.push({ host, postponed: postponed + 1, leader: found, mayHaveMoved: false })
  }
}

/** Does work that stops no service on several hosts at once. After a failure it starts on no further host, and lets the others finish. */
export async function onAllHosts<Host, Result>(
  hosts: readonly Host[],
  work: (host: Host) => Promise<Result>
): Promise<Result[]> {
  const results = [] as Result[]
  const errors = [] as unknown[]
  await forEachConcurrently([...hosts.entries()], async ([index, host]) => {
    try {
      if (errors.length === 0) results[index] = await work(host)
    } catch (error) {
      errors.push(error)
    }
  })
  if (errors.length > 0) throw errors[0]
  return results
}

/** Restarts a peer, and waits until its turn is over. @returns `postponed`, or `down` if its services had not been running. */
export async function restartPeer(
  setup: HostSetup,
  host: FleetHost,
  state: HostState,
  request: TurnRequest
): Promise<'restarted' | 'down' | 'postponed'> {
  if (prepareStop(setup, host, state, 'restarting the peer')) {
    const { outcome, basis } = await takeTurn(setup, host, 'restart', request)
    if (outcome === 'leader') return 'postponed'
    if (basis === 'down') return 'down'
    await takeTurn(setup, host, 'wait')
    return 'restarted'
  }
  await remoteOf(host).start()
  return state.isActive ? 'restarted' : 'down'
}

/** Stops and disables a peer. Its turn lasts until the peer serves again, on this host or on another. */
export async function disablePeer(setup: HostSetup, host: FleetHost, state: HostState, reason: string): Promise<void> {
  if (prepareStop(setup, host, state, 'stopping the peer')) await takeTurn(setup, host, 'disable', { reason })
  await remoteOf(host).disable()
}

/** Announces a stop. @returns Whether the stop has to take a turn. Otherwise the peer may be stopped now. */
function prepareStop(setup: HostSetup, host: FleetHost, state: HostState, step: string): boolean {
  const needsTurn = state.isActive && setup.options.force !== true
  setup.say(host, needsTurn ? `${step} when it is its turn` : step)
  return needsTurn
}

/** Runs `upstart maintain` on a host. @throws Refusal unless the action has succeeded or was postponed. */
export async function takeTurn(
  setup: HostSetup,
  host: FleetHost,
  action: TurnAction,
  request?: TurnRequest
): Promise<TurnResult> {
  const flags = [
    ...['--for', exactDuration(setup.options.for)],
    ...(request === undefined ? [] : ['--reason', request.reason]),
    ...(request?.mayPostpone === true ? ['--unless-leader'] : [])
  ]
  const result = await withProgress(setup, host, remoteOf(host).maintain(action, flags, request?.done))
  const { outcome = 'failed', reason, exitCode, error } = result
  if (['done', 'rebooting', 'leader'].includes(outcome)) return result
  const cause = error?.message ?? reason ?? `systemctl exited with ${exitCode}`
  if (outcome === 'failed' && exitCode === 0) throw lostTurn(host, cause)
  if (outcome !== 'time is over' && outcome !== 'waits for you')
    throw new Refusal('HostFailed', `${host.name} could not ${action}: ${cause}`, {
      fix: `look at "ssh ${host.ssh} journalctl -u upstart-peer", and run this command again`
    })
  if (action === 'wait')
    throw new Refusal('NotJoined', `${host.name} is not ready again, and keeps its turn until it is: ${cause}`, {
      fix: advise('inspect', 'find the cause', upstart`explain ${host.name}`)
    })
  throw notStopped(host, `its turn did not come: ${cause}`)
}

/** Shows what the host's turn is waiting for, until the work has settled. */
export async function withProgress<Result>(setup: HostSetup, host: FleetHost, work: Promise<Result>): Promise<Result> {
  const finished = new AbortController()
  const report = async (): Promise<void> => {
    while (await delay(PROGRESS_MS, true, { signal: finished.signal }).catch(() => false)) {
      const status = await setup.statusOf(host).catch(toRefusal)
      const own = status instanceof Refusal ? undefined : status.peers.find(({ self }) => self)
      if (own?.turn === undefined || finished.signal.aborted) continue
      const reason = own.turn.reason === undefined ? '' : `; ${own.turn.reason}`
      setup.steps.report(`${host.name} ${describeTurn(own.turn, own)}${reason}`)
    }
  }
  const [result] = await Promise.all([work.finally(() => finished.abort()), report()])
  return result
}

export const lostTurn = ({ name }: FleetHost, reason: string): Refusal =>
  new Refusal('HostFailed', `${name}: ${reason}`, { fix: advise('inspect', 'check its group', upstart`status`) })

const notStopped = ({ name }: FleetHost, obstacle: string): Refusal =>
  new Refusal('StillNeeded', `${name} was not stopped, because ${obstacle}`, {
    fix: [
      option('repair', null, step('find the cause', upstart`status`), step('run this command again')),
      option('force', 'to continue anyway', step('pass --force'))
    ]
  })

/**
 * Waits until all other members of a peer's group are serving and no member is upgrading. If the peer does not respond, it is
 * already down and there is nothing to wait for.
 */
export async function awaitGroup(setup: HostSetup, host: FleetHost): Promise<void> {
  const obstacle = await setup.steps.waitUntilClear(setup.options.for, async () => {
    const status = await setup.statusOf(host)
    return status instanceof Refusal ? undefined : findUnsettledMember(status, host.group)
  })
  if (obstacle !== undefined) throw notStopped(host, obstacle)
}

/** Returns the reason why the peer that reported this status must not stop now, or undefined if it may stop. */
export function findUnsettledMember({ peer: own, peers, rosters }: Status, group: string): string | undefined {
  const { members = [], excluded = [] } = rosters.find((roster) => roster.group === group) ?? {}
  for (const id of new Set([own, ...members.filter((member) => !excluded.includes(member))])) {
    const member = peers.find(({ peer }) => peer === id)
    if (member !== undefined && isGone(member)) continue
    if (member === undefined || member.missed) return `${nameOf(member ?? { peer: id })} cannot be reached`
    for (const [name, { version, serving, phase }] of Object.entries(member.objects)) {
      if (isSwitching({ phase })) return `${name} is being upgraded on ${nameOf(member)}`
      if (id !== own && version > 0 && !serving) return `${name} does not serve on ${nameOf(member)}`
    }
  }
  return undefined
}
