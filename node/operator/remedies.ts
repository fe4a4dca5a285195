/** What an operator can do about a peer that waits or has failed (SPEC C14): commands for the terminal and the page. */
import { shortPeer } from '../../src/format.ts'
import type { ObjectRecord } from '../../src/overlay/protocol/record.ts'
import { endOfPause, isHold } from '../../src/statements/describe.ts'
import { faultOf, healthOfVersion } from './fleet-health.ts'
import { isDown } from './peer-status.ts'
import type { PauseStatus, PeerStatus, Status } from './status.ts'

/** What `hasten` does not let nodes ignore. */
const CONSTRAINTS = new Set([
  ...['pause', 'permit', 'turn', 'guard', 'notWhile', 'rolling', 'bundle', 'allow'],
  ...['check', 'ready', 'leader', 'beforeStop', 'finish', 'hook', 'unfinished', 'downgrade']
])

export const REPLACE_IT = 'inject a version that replaces it: upstart init --running'

/** What to do about an object that fails on one host for a reason that its peer does not know. */
export const fixForHost = (object: string, peerName: string): string =>
  `look for the cause on the host of ${peerName}: upstart logs ${object} --data DIR, and: upstart doctor --data DIR; remove the cause, and restart that peer if the object does not recover`

/** A peer that others cannot reach, with cause and fix. */
export interface Unreachable {
  peer: string
  /** The cause, as a clause after the peer's name. */
  text: string
  fix: string
}

/** A version that is faulty on some peer, and is this one's next. */
export interface FaultyNext {
  version: number
  /** What is known against it, as a clause. */
  fault: string
  /** The newest version, which waits behind it. */
  newest: number
  /** Whether the fault most likely lies with the hosts on which the version failed. */
  isOfHost: boolean
}

/** The version that the object is to run next, if other peers or this one have shown that it is faulty. */
export function faultyNext({ health = [], log }: Status, object: string, record: ObjectRecord): FaultyNext | undefined {
  // Earlier releases do not tell it.
  if (health.length === 0) return undefined
  const { version: current } = record
  const next = log.find(
    ({ version, aborted, classes }) => version > current && !aborted && classes.some((one) => one.object === object)
  )
  const known = next && healthOfVersion(health, object, next.version)
  const fault = known && faultOf(known)
  if (known === undefined || fault === undefined) return undefined
  return { version: known.version, fault, newest: log.at(-1)!.version, isOfHost: known.origin === 'host' }
}

/** To install it faster would spread the fault; what comes after it is held up by it, and aborted with it. */
function fixForFaultyNext({ version, fault, newest, isOfHost }: FaultyNext): string {
  if (isOfHost)
    return `the roll-out of version ${version} is held up by a problem of a host (${fault}); see its fix: upstart status`
  const behind = newest > version ? `, and version ${newest} waits behind it` : ''
  const all = newest > version ? `${version} to ${newest}` : `${version}`
  return `version ${version} is faulty (${fault})${behind}: upstart abort ${version}; then make an upgrade that \`replaces\` ${all}: upstart init --running`
}

/** What ends a wait of a server that does not end by itself; undefined for all other waits. */
export function fixForServer({ why, version }: Pick<ObjectRecord, 'why' | 'version'>): [string] | undefined {
  if (why?.kind === 'unfinished') return [`give up the rollback and finish the upgrade: upstart finish ${version}`]
  if (why?.kind === 'downgrade') return [`keep the newer server, and ${REPLACE_IT}`]
  if (why?.kind !== 'hook') return undefined
  return [
    `the peer retries the hook every 30 s, and "upstart logs" has its output; if the hook is wrong, ${REPLACE_IT}`
  ]
}

/** @param unreachable the unreached peers according to several peers; undefined: only one was asked */
export function remediesOf(
  { peer, group, missed }: PeerStatus,
  about: Pick<ObjectRecord, 'version' | 'target' | 'phase' | 'serving' | 'why'> & {
    failed: { version: number }[]
    statement: PauseStatus | null
    faulty?: FaultyNext | undefined
    /** The fix that the status has for a fault of this object on this peer. */
    faultFix?: string | undefined
  },
  unreachable?: readonly Unreachable[]
): string[] {
  const { version: current, phase, target, failed, statement, faulty, faultFix } = about
  const kind = about.why?.kind
  const why = `upstart explain ${peer.slice(-8)}`
  // One peer cannot tell a member that is down from one that only others reach.
  const remedies = missed && unreachable === undefined ? [`start it again; if it runs, see the cause with: ${why}`] : []
  for (const one of unreachable ?? [])
    if (one.peer === peer) remedies.push(`it ${one.text}; ${one.fix}`)
    else if (about.why?.peers.includes(one.peer)) remedies.push(`${shortPeer(one.peer)} ${one.text}; ${one.fix}`)
  // The first version has no predecessor to return to.
  const undo = current > 1 ? 'upstart undo, or ' : ''
  if (faultFix !== undefined) remedies.push(faultFix)
  else if (isDown(about))
    remedies.push(
      `the peer restarts it whenever it exits, and its log has the cause; if version ${current} is faulty: ${undo}upstart abort ${current}, then replace it (upstart init --running)`
    )
  for (const { version } of failed) {
    remedies.push(`retry: upstart retry ${version} --node ${peer.slice(-8)}`)
    if (faulty === undefined) remedies.push(`if the version is faulty, stop it everywhere: upstart abort ${version}`)
  }
  if (faulty !== undefined) remedies.push(fixForFaultyNext(faulty))
  // A TF has no time limit, since it may have a large state.
  if (phase === 'transforming' && !missed) remedies.push(`if it does not end, roll back: upstart abort ${target}`)
  if (statement !== null)
    remedies.push(`${isHold(statement) ? 'end the hold' : 'lift the pause'}: ${endOfPause(statement)}`)
  if (kind === 'manual' && faulty === undefined) remedies.push(`approve it: upstart approve ${target}`)
  if (kind === 'leader') remedies.push('to let the leader go before a member that cannot upgrade: upstart hold MEMBER')
  remedies.push(...(fixForServer(about) ?? []))
  if (kind === 'permit') {
    if (unreachable === undefined) remedies.push(`see why the other member is down: ${why}`)
    if (group !== null) remedies.push(`if the roster does not match the group: upstart roster --group ${group}`)
  } else if (
    faulty === undefined &&
    kind !== undefined &&
    kind !== 'manual' &&
    kind !== 'adoption' &&
    !CONSTRAINTS.has(kind)
  )
    remedies.push(`in an emergency, skip the conditions: upstart hasten ${target}`)
  return remedies
}
