/**
 * Plans the rosters that lead from a group's present members to the wanted ones (SPEC E1). The plan is made one step at a time from
 * what the members report, so a sequence that was interrupted continues from wherever it has stopped.
 */

/**
 * What a peer can do for one replicated class:
 * - `down`: it cannot be reached, or does not serve the class. It may have state.
 * - `uninstalled`: it has not installed the class.
 * - `empty`: it serves the class, and has no state.
 * - `recovering`: it has state, but does not vote yet.
 * - `voting`: it votes.
 * - `caught-up`: it votes, and has caught up under the newest roster.
 * - `unreported`: it serves the class, but does not say more, as with a bundle that 0.4.0 has packed.
 */
export type VoterState = 'down' | 'uninstalled' | 'empty' | 'recovering' | 'voting' | 'caught-up' | 'unreported'

export interface ReplicatedClass {
  readonly name: string
  stateOf(peer: string): VoterState
}

export interface CurrentRoster {
  readonly number: number
  readonly members: readonly string[]
}

export interface RosterStep {
  readonly members: string[]
  readonly isLast: boolean
  /** Whether members with `unreported` code leave it unknown if the group has caught up under its present roster. */
  readonly isUnconfirmed: boolean
}

export interface RosterObstacle {
  /** The class lacks a voting majority now, would lack one afterwards, or has not caught up under the present roster. */
  readonly cause: 'no-voters' | 'too-few-voters' | 'catching-up'
  readonly className: string
  /** The peers that are in the way. */
  readonly peers: string[]
  /** Whether the obstacle may end without an operator. */
  readonly mayPass: boolean
}

export const VOTES: readonly VoterState[] = ['voting', 'caught-up', 'unreported']
export const STATELESS: readonly VoterState[] = ['uninstalled', 'empty']
const JOINS: readonly VoterState[] = ['empty', 'recovering']
const SERVES: readonly VoterState[] = [...VOTES, ...JOINS]

export const majorityOf = (members: readonly string[]): number => Math.floor(members.length / 2) + 1

export const select = (one: ReplicatedClass, peers: readonly string[], states: readonly VoterState[]): string[] =>
  peers.filter((peer) => states.includes(one.stateOf(peer)))

const without = (peers: readonly string[], others: readonly string[]): string[] =>
  peers.filter((peer) => !others.includes(peer))

/** Counts the members that join or leave. */
export const countChanges = (from: readonly string[], to: readonly string[]): number =>
  without(from, to).length + without(to, from).length

const isMajority = (one: ReplicatedClass, members: readonly string[], states: readonly VoterState[]): boolean =>
  select(one, members, states).length >= majorityOf(members)

/** Whether a majority of these members votes, or will vote once it has recovered (E5). */
function willServe(one: ReplicatedClass, members: readonly string[]): boolean {
  const hasHelpers = select(one, members, VOTES).length > members.length - majorityOf(members)
  return isMajority(one, members, hasHelpers ? SERVES : [...VOTES, 'recovering'])
}

/**
 * Returns the next roster on the way to the wanted members, or why none may be signed now. A group without a replicated class gets
 * there in one step.
 */
export function planRosterStep(
  current: CurrentRoster,
  wanted: readonly string[],
  classes: readonly ReplicatedClass[]
): RosterStep | RosterObstacle {
  const { members } = current
  // A class whose members have no state yet has nothing to lose.
  const inUse = classes.filter((one) => select(one, members, STATELESS).length < members.length)
  if (inUse.length === 0 || countChanges(members, wanted) === 0)
    return { members: [...wanted], isLast: true, isUnconfirmed: false }

  const obstacles: RosterObstacle[] = []
  for (const next of listCandidates(members, wanted, inUse)) {
    const found = inUse.flatMap((one) => findObstacle(one, current, next, wanted) ?? [])
    obstacles.push(...found)
    if (found.length > 0) continue
    const isLast = countChanges(next, wanted) === 0
    const isUnconfirmed = inUse.some((one) => isMajority(one, members, VOTES) && !hasCaughtUp(one, current))
    return { members: isLast ? [...wanted] : next.toSorted(), isLast, isUnconfirmed }
  }
  return obstacles[0]!
}

/** Lists the possible next rosters, best first. Members that vote leave last, so that the group has as many voters as it can. */
function listCandidates(
  members: readonly string[],
  wanted: readonly string[],
  classes: readonly ReplicatedClass[]
): string[][] {
  const inAll = (peers: readonly string[], states: readonly VoterState[]): string[] =>
    peers.filter((peer) => classes.every((one) => states.includes(one.stateOf(peer))))
  const leaving = without(members, wanted)
  const joining = without(wanted, members)
  const stateless = inAll(leaving, STATELESS)
  const voters = inAll(leaving, VOTES)
  const ready = inAll(joining, SERVES)
  const isStuck = classes.some((one) => !isMajority(one, members, VOTES))
  const drop = (peer: string): string[] => without(members, [peer])
  return [
    ...(isStuck && stateless.length > 0 ? [without(members, stateless)] : []),
    ...without(leaving, voters).map(drop),
    ...[...ready, ...without(joining, ready)].map((peer) => [...members, peer]),
    ...(joining.length === 0 ? voters.map(drop) : [])
  ].filter((next) => next.length > 0)
}

/** The first roster has no predecessor whose writes could be missing. */
const hasCaughtUp = (one: ReplicatedClass, { number, members }: CurrentRoster): boolean =>
  number === 1 || isMajority(one, members, ['caught-up'])

function findObstacle(
  one: ReplicatedClass,
  current: CurrentRoster,
  next: readonly string[],
  wanted: readonly string[]
): RosterObstacle | undefined {
  const { members } = current
  const className = one.name
  const except = (peers: readonly string[], states: readonly VoterState[]): string[] =>
    without(peers, select(one, peers, states))
  if (!isMajority(one, members, VOTES)) {
    // Any other member may have the only copy of an acknowledged write.
    const losesNothing = next.length < members.length && except(without(members, next), STATELESS).length === 0
    if (losesNothing) return undefined
    return { cause: 'no-voters', className, peers: except(members, VOTES), mayPass: willServe(one, members) }
  }
  // The goal is checked before every step, so that the group does not set out for members that cannot serve.
  const short = isMajority(one, wanted, SERVES) ? (willServe(one, next) ? undefined : next) : wanted
  if (short !== undefined) {
    const mayPass = isMajority(one, short, [...SERVES, 'uninstalled'])
    return { cause: 'too-few-voters', className, peers: except(short, short === wanted ? SERVES : VOTES), mayPass }
  }
  const canTell = isMajority(one, members, ['voting', 'caught-up'])
  if (!canTell || hasCaughtUp(one, current)) return undefined
  return { cause: 'catching-up', className, peers: select(one, members, ['voting']), mayPass: true }
}
