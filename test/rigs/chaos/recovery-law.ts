/**
 * Judges laws 3 and 4, once the faults have stopped. The status must report a problem whenever something is stuck, and none whose
 * cause is over. Its remedies alone must lead to a healthy fleet.
 */
import type { DescribedProblem } from '../../../node/peer/status/problems/problem.ts'
import type { Breach } from './breach.ts'

/** The number of looks for which the operator awaits progress, and that number if the status says that the fleet is moving. */
const SETTLING_LOOKS = 3
const MOVING_LOOKS = 12
/** A fleet is stuck after this long without progress. That is fifteen minutes of the product's waiting times. */
const STUCK_MS = 90_000
const MAX_REMEDIES = 15
/** These problems never end by themselves, so the operator does not wait for that. */
const LASTING = new Set(['unreachable', 'pause', 'restored', 'deleted', 'displaced', 'no-majority'])

export interface Look {
  /** Why the clients do not find the fleet healthy, or undefined if they do. */
  ailment: string | undefined
  /** The builds that clients have seen on each host. A new one is progress. */
  builds: string[]
  /** The problems in the status, divided by whether the clients and the hosts contradict them. */
  current: DescribedProblem[]
  outdated: DescribedProblem[]
  continuesByItself: boolean
}

export interface Recovery {
  /** Waits for a moment, and then looks at the fleet. */
  look(): Promise<Look>
  /** Follows a remedy of one of the problems. Returns false if none is left. */
  follow(problems: readonly DescribedProblem[]): Promise<boolean>
  now(): number
}

/** Follows remedies until the fleet is healthy and its status has no problem. */
export async function heal(fleet: Recovery): Promise<Breach | undefined> {
  const seen = new Set<string>()
  let progressMs = fleet.now()
  let looks = 0
  let followed = 0
  for (;;) {
    const look = await fleet.look()
    const { ailment, builds, current, outdated } = look
    if (ailment === undefined && current.length + outdated.length === 0) return undefined
    if (builds.some((one) => !seen.has(one))) [progressMs, looks] = [fleet.now(), 0]
    for (const one of builds) seen.add(one)
    const quietMs = fleet.now() - progressMs
    looks += 1
    const isSettled = looks >= (look.continuesByItself ? MOVING_LOOKS : SETTLING_LOOKS)
    const due = current.filter(({ kind }) => isSettled || (looks > 1 && LASTING.has(kind)))
    // A remedy for an outdated problem could hide that the problem does not end by itself.
    if (followed < MAX_REMEDIES && (await fleet.follow(due)))
      [progressMs, looks, followed] = [fleet.now(), 0, followed + 1]
    else if (isSettled && quietMs >= STUCK_MS) return describeFailure(look)
  }
}

function describeFailure({ ailment, current, outdated }: Look): Breach {
  const kind = [...new Set((current.length > 0 ? current : outdated).map((one) => one.kind))].sort().join(', ')
  if (current.length > 0)
    return { law: 4, kind, text: `the remedies do not end [${kind}], and ${ailment ?? 'all members serve'}` }
  if (outdated.length > 0) return { law: 3, kind, text: `the status reports [${kind}], but the cause is over` }
  return { law: 3, kind: 'silence', text: `${ailment}, but the status reports no problem` }
}
