/**
 * The liveness mode, which judges laws 3 and 4. No new fault occurs, and no fault ends unless a remedy ends it. The
 * operator follows the remedies in the status until the fleet is healthy, and then ships one more version, because a group that
 * looks healthy may still be locked. Whether the fleet is healthy is read from the toy server, and never from the status.
 *
 * A stuck fleet breaks law 3 if its status has no problem, or only problems that the hosts contradict. Otherwise it breaks law 4.
 */
import type { DescribedProblem } from '../../../node/peer/status/problems/problem.ts'
import type { Status } from '../../../node/peer/status/report/status.ts'
import { indexOfPeer, peerName } from '../../../sim/names.ts'
import { MINUTE_MS } from '../../../sim/swarm/toy-cluster.ts'
import { OBJECT } from '../../../sim/swarm/toy-runner.ts'
import type { Commands } from './commands.ts'
import { ForecastLaw } from './forecast-law.ts'
import { RemedyFollower } from './remedy-follower.ts'
import type { Site } from './site.ts'

/** The interval at which the operator reads the status. It is prime, so that it does not keep step with a server that flaps. */
const LOOK_MS = 47_000
/** How long the operator lets a step or a remedy take effect, and how long if the status says that the fleet is still moving. */
const SETTLE_MS = 3 * MINUTE_MS
const MOVING_MS = 12 * MINUTE_MS
/** A fleet is stuck after this long without progress. The default schedule may wait for 40 minutes. */
const STUCK_MS = 45 * MINUTE_MS
const MAX_REMEDIES = 20

export function recover(site: Site, commands: Commands): void {
  const { journal, cluster, side } = site
  const follower = new RemedyFollower(site, commands)
  journal.note('THE FAULTS STOP')
  site.wait(SETTLE_MS)
  if (!heal(site, commands, follower)) return
  do commands.deploy({ isCorrected: true })
  while (heal(site, commands, follower) && !cluster.codes.get(site.newest)!.isCorrected)
  if (side === undefined || journal.breaches.length > 0) return
  const aborts = commands.status()!.fleetProblems!.filter((one) => side.isPostponed(one))
  if (aborts.length === 0) commands.deploySide()
  else follower.followOne(aborts)
  if (side.versions.length === 1)
    journal.report('law 4', 'the remedy for the abort of the other service does not release it')
  else heal(site, commands, follower)
}

/** Returns whether the fleet has become healthy. Otherwise it reports a breach. */
function heal(site: Site, commands: Commands, follower: RemedyFollower): boolean {
  const { cluster, hosts } = site
  const forecasts = new ForecastLaw(site)
  let actedMs = site.now
  /** The last status that had a problem, since the operator last acted. */
  let alarming: Status | undefined
  while (site.journal.breaches.length === 0) {
    // A command that reaches no peer advises starting one. The cluster itself reports a bootstrap that is the product's fault.
    if (commands.contacted === undefined) for (const { node } of cluster.listed) hosts.start(node)
    cluster.bootstrap()
    commands.repeatInterrupted()
    site.wait(LOOK_MS)
    const status = commands.status()
    forecasts.judge(status, follower.followed)
    const ailment = findAilment(site)
    const quietMs = site.now - Math.max(actedMs, cluster.progressMs)
    if (commands.isBusy || hosts.isBusy || (ailment !== undefined && quietMs < SETTLE_MS)) continue
    if (status === undefined) throw new Error('no peer can be started')
    const problems = status.fleetProblems!.filter((one) => site.side?.isPostponed(one) !== true)
    if (ailment === undefined && problems.length === 0) return true
    if (quietMs < SETTLE_MS) continue
    if (problems.length > 0) alarming = status
    if (status.continuesByItself === true && quietMs < MOVING_MS) continue
    // A remedy could hide a problem that should have ended by itself.
    const current = problems.filter((one) => !isOver(site, one))
    if (follower.followed < MAX_REMEDIES && follower.followOne(current)) [actedMs, alarming] = [site.now, undefined]
    else if (quietMs >= STUCK_MS) reportFailure(site, alarming ?? status, ailment)
  }
  return false
}

/** Returns why the fleet is not healthy, or undefined if every member serves the newest version. */
function findAilment({ cluster, fleet, leavers, newest, side }: Site): string | undefined {
  for (const { node, version, isServing } of cluster.listed) {
    if (!fleet.machines[node]!.up) return `the peer of ${peerName(node)} is down`
    if (version !== newest) return `${peerName(node)} has version ${version} instead of ${newest}`
    if (!isServing) return `${peerName(node)} does not serve`
  }
  const outsider = cluster.members.find(
    ({ node, isListed }) => !isListed && fleet.machines[node]!.up && !leavers.has(node)
  )
  return outsider === undefined ? side?.findAilment() : `${peerName(outsider.node)} is not in the group`
}

/** Whether the host or the toy server contradicts a problem. */
function isOver({ cluster, fleet, runner, now }: Site, { kind, subject }: DescribedProblem): boolean {
  const member = cluster.members[indexOfPeer(subject.peer ?? '')]
  if (member === undefined || !fleet.machines[member.node]!.up) return false
  const { node, process, version, isServing } = member
  if (kind === 'unreachable') return true
  if (kind === 'unit-stopped') return !runner.isUnitStopped(node)
  if (kind !== 'unhealthy' || !isServing || process!.defect?.kind === 'flaps') return false
  return now - process!.startedAtMs >= SETTLE_MS && cluster.predict(node, 'ready', version).outcome === 'succeeds'
}

function reportFailure(site: Site, { fleetProblems: problems = [], peers }: Status, ailment: string | undefined): void {
  const { journal } = site
  for (const { peer, objects, turn } of peers) {
    const { version, phase, reason } = objects[OBJECT] ?? {}
    journal.note(`status: ${peer} is ${phase} at version ${version}: ${reason} ${JSON.stringify(turn) ?? ''}`)
  }
  for (const { text, cause, fix } of problems) journal.note(`status: ${text} (${cause}); fix: ${fix}`)
  const list = (words: string[]): string => [...new Set(words)].sort().join(', ')
  const kinds = list(problems.map(({ kind }) => kind))
  if (problems.length === 0) {
    const waits = list(peers.flatMap(({ objects }) => objects[OBJECT]?.why?.kind ?? []))
    journal.report('law 3', `${ailment}, but the status reports no problem`, `no problem, and waits for [${waits}]`)
  } else if (problems.every((one) => isOver(site, one)))
    journal.report('law 3', `the status reports [${kinds}], but the cause is over`)
  else {
    const text = `the remedies do not end [${kinds}]`
    journal.report('law 4', `${text}, and ${ailment ?? 'all members serve'}`, text)
  }
}
