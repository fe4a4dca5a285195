/**
 * Implements `host remove`, which removes a peer from its group and fleet, revokes its ticket, and disables it. Its
 * data is kept.
 */

import { Refusal, toRefusal } from '../../../src/errors.ts'
import { formatRemedy, option, step, upstart } from '../../../src/remedy.ts'
import { warnOfLastHost } from '../../peer/status/applications/unplaced-workers.ts'
import {
  describeLostMajority,
  predictLostMajority,
  remedyForLostMajority
} from '../../peer/status/health/lost-majority.ts'
import { isGone } from '../../peer/status/report/peer-status.ts'
import type { Status } from '../../peer/status/report/status.ts'
import { findLastingHalts } from '../../peer/status/rollout/lasting-halts.ts'
import type { Invocation } from '../command.ts'
import { type Answer, withNotes } from '../command-output.ts'
import { type FleetHost, peerOfHost } from '../context/context-file.ts'
import { sendLeave } from '../members/leave.ts'
import { excludeMember, revoke } from '../members/membership.ts'
import { changeMembers } from '../members/roster-change.ts'
import { readTrust } from '../options.ts'
import { type HostOptions, HostSetup, remoteOf } from './host-setup.ts'
import { awaitGroup } from './host-turns.ts'

export interface RemoveOptions extends HostOptions {
  failed?: boolean
}

export async function removeHost(invocation: Invocation, name: string, options: RemoveOptions): Promise<Answer> {
  const setup = await HostSetup.create(invocation, options)
  const { steps, context, notes } = setup
  const host = setup.findHost(name)
  const id = peerOfHost(host)
  const json = { name: host.name, peer: id, notes }
  if (host.removed === true) return { json, text: `${host.name} was already removed from the fleet ${context.name}` }
  const peer = setup.addressesWithout(id)
  if (peer.length === 0)
    throw new Refusal('StillNeeded', `${host.name} is the last host in the fleet`, {
      fix: [
        option(
          'remove-peer',
          'to shut the fleet down',
          step('export its data (see docs/tasks/installing.md#uninstall)', upstart`leave --export DIR`, {
            at: 'host',
            peer: id,
            name: host.name
          })
        )
      ]
    })
  const { isPrivate } = await readTrust(options.root)
  const admission = isPrivate ? steps.statementFor('admission', peer) : undefined
  const status = await steps.connected(peer, (connection) => connection.status())
  const record = status.peers.find((one) => one.peer === id)
  if (options.failed === true && options.force !== true)
    requireMajority(status, id, host.name, await findSilent(setup, host))
  const halts = findLastingHalts(status, id).map(({ text, remedy }) => `${text}; ${formatRemedy(remedy)}`)
  const warnings = [...warnOfLastHost(status, id), ...halts]
  for (const warning of warnings) steps.say(`warning: ${warning}`)
  const isRunning = record?.left !== true && (await setup.isResponding(host))
  if (isRunning && options.failed !== true) await letLeave(setup, host, status, options.force === true)
  else await exclude(setup, host, status, options.failed === true)
  if (admission !== undefined) {
    setup.say(host, 'revoking its ticket')
    await revoke(steps.connect, id, admission)
  }

  setup.say(host, 'disabling the peer and its backups')
  const refusal = await remoteOf(host).disable().catch(toRefusal)
  if (refusal !== undefined && options.failed !== true) throw refusal
  if (refusal !== undefined) notes.push(`the peer was not disabled on its host: ${refusal.problem}`)
  await context.saveHosts({ ...host, removed: true })
  await setup.updateBootstrap([])
  const text = `${host.name} was removed from the fleet ${context.name}; its data and backups stay on the host`
  return withNotes({ json: { ...json, notes: warnings }, text }, notes)
}

/** The connections of a host that has lost its power stay open for a while, so each other member has to respond by itself. */
async function findSilent(setup: HostSetup, { name, group }: FleetHost): Promise<string[]> {
  const others = setup.context.hosts.filter((one) => one.group === group && one.name !== name)
  const statuses = await Promise.all(others.map((one) => setup.statusOf(one)))
  return others.filter((_, at) => statuses[at] instanceof Refusal).map(peerOfHost)
}

/** @throws Refusal `StillNeeded` if the other members could never get a permit again without the peer (SPEC P13). */
export function requireMajority(status: Status, id: string, name: string, silent: readonly string[] = []): void {
  const { group, number } = status.rosters.find((roster) => roster.members.includes(id)) ?? {}
  const lost = group === undefined ? undefined : predictLostMajority(status, group, { failed: [id, ...silent] })
  if (lost === undefined) return
  const force = option(
    'force',
    'to give up the group',
    step('remove it anyway', upstart`host remove ${name} --failed --force`)
  )
  if (lost.roster !== number || lost.absent.length > 1) {
    const problem = `${name} was not removed, because ${describeLostMajority(group!, lost)}`
    throw new Refusal('StillNeeded', problem, { fix: [...remedyForLostMajority(status, group!, lost), force] })
  }
  const problem = `without ${name}, group ${group} could neither grant permits nor change its roster, because it needs ${lost.needed} members of roster ${lost.roster}`
  throw new Refusal('StillNeeded', problem, {
    fix: [
      option(
        'repair',
        null,
        step('restore its peer on any host', upstart`host replace ${name} DESTINATION --backup DIR`)
      ),
      force
    ]
  })
}

async function letLeave(setup: HostSetup, host: FleetHost, { peers }: Status, isForced: boolean): Promise<void> {
  const { steps } = setup
  const id = peerOfHost(host)
  const peer = setup.addressesWithout(id)
  const record = peers.find((one) => one.peer === id)
  if (record === undefined)
    throw new Refusal(
      'NotAdmitted',
      `${host.name} is running, but it cannot be told to leave, because the other peers do not know it`,
      {
        fix: [
          option('repair', null, step('renew its ticket', upstart`renew`)),
          option('remove-peer', 'if that fails', step('exclude it', upstart`host remove ${host.name} --failed`))
        ]
      }
    )
  if (record.leaving !== true) {
    if (!isForced) await awaitGroup(setup, host)
    setup.say(host, 'leaving the fleet')
    const { caution } = await sendLeave(steps.connect, { ...steps.statementFor('operator', peer), force: isForced }, id)
    if (caution !== undefined) setup.notes.push(caution)
  }
  const obstacle = await steps.waitUntilClear(setup.options.for, async () => {
    const own = await setup.statusOf(host)
    if (!(own instanceof Refusal)) return `${host.name} has not left yet${own.leaving ? `: ${own.leaving}` : ''}`
    const status = await steps.statusAt(peer)
    if (status instanceof Refusal) return status.problem
    return status.peers.some((one) => one.peer === id && !one.left)
      ? `the fleet has not seen ${host.name} leave`
      : undefined
  })
  if (obstacle !== undefined)
    throw new Refusal('StillNeeded', obstacle, { fix: 'run this command again, or pass --failed' })
}

/**
 * Removes a peer that cannot leave by itself. Excluding a member cancels its permit, which is safe only if the member never
 * serves again. The operator has to confirm that with `--failed`.
 */
async function exclude(
  setup: HostSetup,
  host: FleetHost,
  { peers, rosters }: Status,
  hasFailed: boolean
): Promise<void> {
  const { steps } = setup
  const id = peerOfHost(host)
  const record = peers.find((one) => one.peer === id)
  const roster = rosters.find(({ members }) => members.includes(id))
  const others = roster?.members.filter((member) => member !== id) ?? []
  // An earlier run of this command, or `upstart leave`, has already removed the peer.
  if (others.length === 0 && (record === undefined || record.left || (isGone(record) && record.excluded))) return
  if (!hasFailed && record?.left !== true)
    throw new Refusal('Unreachable', `${host.name} does not respond, so it cannot leave by itself`, {
      fix: 'start it, or pass --failed if it will never serve again'
    })
  const options = steps.statementFor('operator', setup.addressesWithout(id))
  setup.say(host, 'removing it from its group')
  // After an interrupted attempt, the newest roster may no longer list the peer, so the group is taken from the context file.
  const { group, number } = roster ?? rosters.find((one) => one.group === host.group) ?? {}
  if (others.length > 0) {
    const failed = hasFailed ? id : undefined
    const change = { group: group!, members: others, failed, keepsExclusions: true, force: setup.options.force }
    const waiting = { limitMs: setup.options.for, report: (text: string) => steps.report(text) }
    const { caution } = await changeMembers(steps.connect, options, { ...change, ...waiting })
    if (caution !== undefined) setup.notes.push(caution)
  } else if (group === undefined) await sendLeave(steps.connect, options, id)
  else if (hasFailed) await excludeMember(steps.connect, id, { ...options, group, roster: number! })
}
