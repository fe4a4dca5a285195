/** Suggests commands for a peer that is waiting or has failed. Both the CLI and the dashboard show them. */
import { shortPeer } from '../../src/format.ts'
import type { ObjectRecord } from '../../src/overlay/protocol/record.ts'
import { endOfPause, isHold } from '../../src/statements/describe.ts'
import { propertiesOf } from '../../src/wait-kinds.ts'
import { describeFault, healthOfVersion } from './fleet-health.ts'
import { isDown } from './peer-status.ts'
import { canUndo, fixForFinding, isHaltedByRehearsal } from './rehearsal-status.ts'
import type { PauseStatus, PeerStatus, Status } from './status.ts'

export const REPLACE_IT = 'inject a version that replaces it: upstart init --running'

/** Returns the fix for an object that fails on one host when the peer there does not know the cause. */
export const fixForHost = (object: string, peerName: string): string =>
  `look for the cause on the host of ${peerName} with "upstart logs ${object} --data DIR" and "upstart doctor --data DIR". If the object does not recover after you fix the cause, restart that peer, or the server's own systemd unit if it has one`

/** Returns the fix for a server that was killed at the stop for a version. The time limit that counts is that of the running version. */
export const fixForKill = (version: number, next = `run: upstart retry ${version}`): string =>
  `check that member's data, because it may have lost what it had not saved. The other members have the same time limit, so make them save their data before they stop. Raise "stop.within" in the next version, or TimeoutStopSec if the server has its own unit. To continue, ${next}`

/**
 * Returns the first step for a peer that cannot be reached. Only a refused connection proves that the peer is not running. If
 * packets get no response, the host or the network is just as likely at fault.
 * @param cause why the last dial failed, or undefined if that is unknown
 */
export function fixForUnreached(cause: string | undefined, it = 'it'): string {
  if (cause === 'refused') return `start ${it} again`
  if (cause === 'no-peer') return `restart ${it}, because the port accepts connections but no peer responds there`
  if (cause === 'unknown-name') return 'correct the host name, or its entry in DNS'
  return 'check that the host is up, that the peer is running, and that no firewall drops its packets in either direction'
}

/** A peer that others cannot reach, with cause and fix. */
export interface Unreachable {
  peer: string
  /** The cause, worded to follow the peer's name. */
  text: string
  fix: string
}

/** The next version of an object, if that version is faulty on some peer. */
export interface FaultyNext {
  version: number
  /** The evidence that the version is faulty, as a clause. */
  fault: string
  /** The newest version, which the faulty version may be blocking. */
  newest: number
  /** Whether the fault most likely lies with the hosts on which the version failed. */
  isOfHost: boolean
  /** Whether `upstart undo` would roll the version back. */
  isUndoable: boolean
  /** Whether a finding of a rehearsal halts the version. */
  hasFinding: boolean
}

/** Returns the object's next version if it has proved faulty on any peer, and undefined otherwise. */
export function faultyNext(
  { health = [], log, peers }: Status,
  object: string,
  record: ObjectRecord
): FaultyNext | undefined {
  // Earlier releases do not report health.
  if (health.length === 0) return undefined
  const { version: current } = record
  const next = log.find(
    ({ version, aborted, classes }) => version > current && !aborted && classes.some((one) => one.object === object)
  )
  const known = next && healthOfVersion(health, object, next.version)
  const fault = known && describeFault(known)
  if (known === undefined || fault === undefined) return undefined
  const { version, origin } = known
  return {
    version,
    fault,
    newest: log.at(-1)!.version,
    isOfHost: origin === 'host',
    isUndoable: canUndo({ log }, version),
    hasFinding: peers.some((peer) => isHaltedByRehearsal(peer, object, version))
  }
}

/**
 * Never suggests `upstart hasten`, which would spread the fault. The faulty version blocks later versions, and aborting the
 * faulty version also aborts the later versions.
 */
function fixForFaultyNext({ version, fault, newest, isOfHost, isUndoable, hasFinding }: FaultyNext): string {
  if (hasFinding) return fixForFinding(version, isUndoable)
  if (isOfHost)
    return `the roll-out of version ${version} is blocked by a problem on a host (${fault}); for the fix, run: upstart status`
  const behind = newest > version ? `, and version ${newest} is waiting behind it` : ''
  const all = newest > version ? `${version} to ${newest}` : `${version}`
  return `version ${version} is faulty (${fault})${behind}. Stop it with "upstart abort ${version}", and then write an upgrade that replaces ${all}: upstart init --running`
}

/** Returns the fix for a server whose wait needs an operator, or undefined for any other wait. */
export function fixForServer({ why, version }: Pick<ObjectRecord, 'why' | 'version'>): string | undefined {
  if (why?.kind === 'unfinished') return `give up the rollback and finish the upgrade: upstart finish ${version}`
  if (why?.kind === 'downgrade') return `keep the newer server, and ${REPLACE_IT}`
  if (why?.kind !== 'hook') return undefined
  return `the peer retries the hook every 30 s, and "upstart logs" shows its output; if the hook is wrong, ${REPLACE_IT}`
}

/**
 * Returns the suggested fixes for one object.
 * @param unreachable the unreachable peers according to several peers, or undefined if only one peer was queried
 */
export function remediesOf(
  { peer, group, missed, unreached, turn, rehearsals = {} }: PeerStatus,
  about: Pick<ObjectRecord, 'version' | 'target' | 'phase' | 'serving' | 'why'> & {
    failed: { version: number }[]
    statement: PauseStatus | null
    faulty?: FaultyNext | undefined
    /** The fix that the status already suggests for this object's fault on this peer. */
    faultFix?: string | undefined
  },
  unreachable?: readonly Unreachable[]
): string[] {
  const { version: current, phase, target, failed, statement, faulty, faultFix } = about
  const kind = about.why?.kind
  const why = `upstart explain ${peer.slice(-8)}`
  // A single peer cannot tell whether a member is down or is reachable only by others.
  const remedies =
    missed && unreachable === undefined && turn?.stage !== 'working'
      ? [`${fixForUnreached(unreached?.cause)}; to see whether other peers reach it: ${why}`]
      : []
  for (const one of unreachable ?? [])
    if (one.peer === peer) remedies.push(`it ${one.text}; ${one.fix}`)
    else if (about.why?.peers.includes(one.peer)) remedies.push(`${shortPeer(one.peer)} ${one.text}; ${one.fix}`)
  // The first version has no predecessor to return to.
  const undo = current > 1 ? 'run "upstart undo", or ' : ''
  if (faultFix !== undefined) remedies.push(faultFix)
  else if (isDown(about))
    remedies.push(
      `the peer restarts the object whenever it exits, and the object's log shows the cause. If version ${current} is faulty, ${undo}stop it with "upstart abort ${current}" and replace it with "upstart init --running"`
    )
  for (const { version } of failed) {
    const hasFinding = Object.values(rehearsals).some((one) => one.version === version && one.level !== undefined)
    if (hasFinding && faulty?.version !== version) remedies.push(fixForFinding(version))
    remedies.push(`retry: upstart retry ${version} --node ${peer.slice(-8)}`)
    if (faulty === undefined) remedies.push(`if the version is faulty, stop it everywhere: upstart abort ${version}`)
  }
  if (faulty !== undefined) remedies.push(fixForFaultyNext(faulty))
  // A migration has no time limit, because the state may be large.
  if (phase === 'transforming' && !missed) remedies.push(`if it does not finish, roll back: upstart abort ${target}`)
  if (statement !== null)
    remedies.push(`${isHold(statement) ? 'end the hold' : 'lift the pause'}: ${endOfPause(statement)}`)
  if (kind === 'manual' && faulty === undefined) remedies.push(`approve it: upstart approve ${target}`)
  if (kind === 'leader')
    remedies.push('to let the leader upgrade before a member that cannot upgrade: upstart hold MEMBER')
  if (kind === 'killed') remedies.push(fixForKill(current))
  const serverFix = fixForServer(about)
  if (serverFix !== undefined) remedies.push(serverFix)
  if (kind === 'permit') {
    if (unreachable === undefined) remedies.push(`see why the other member is down: ${why}`)
    if (group !== null) remedies.push(`if the roster does not match the group: upstart roster --group ${group}`)
  } else if (faulty === undefined && kind !== undefined && propertiesOf(about.why).isFirm !== true)
    remedies.push(`in an emergency, skip the conditions: upstart hasten ${target}`)
  return remedies
}
