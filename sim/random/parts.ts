/**
 * Removes actions, faults or groups from a scenario, in order to shrink a failing scenario. Anything that refers to
 * a removed part is removed as well, so that the result is still a valid scenario.
 */

import { type Condition, conditionsOf } from '../../src/schedule/schedule.ts'
import type { Action, Fault, Scenario, UpgradeAction } from '../scenario.ts'

/**
 * Returns the scenario with only the `kept` actions, minus any actions that depend on a removed action. Every group keeps its
 * first roster, because a group without a roster would wait forever.
 * @param gone a group that is being removed, whose roster is not kept
 */
export function withActions(from: Scenario, kept: readonly Action[], gone = -1): Scenario {
  const isNeeded = (one: Action) => one.what === 'roster' && one.number === 1 && one.group !== gone
  let actions = from.actions.filter((one) => isNeeded(one) || kept.includes(one))
  for (let before = -1; before !== actions.length;) {
    before = actions.length
    actions = actions.filter((action) => isComplete(action, actions, from.actions))
  }
  const place = (index: number) => actions.indexOf(from.actions[index]!)
  const moved = actions.map((action) => withReferences(withRemainingMembers(action, actions), place))
  // If a member's exclusion was removed, remove its departure too. Otherwise the group would wait for the member forever.
  const isExcluded = (node: number, all: readonly Action[]) =>
    all.some((one) => one.what === 'exclude' && one.node === node)
  const faults = from.faults.filter(
    (one) => one.what !== 'depart' || isExcluded(one.node, actions) || !isExcluded(one.node, from.actions)
  )
  return { ...from, faults, actions: renumbered(moved) }
}

/** Resets a roster to the whole group if the action that removed one of its members is no longer in the scenario. */
function withRemainingMembers(action: Action, kept: readonly Action[]): Action {
  if (action.what !== 'roster' || action.members === undefined) return action
  const { members, ...whole } = action
  const goes = kept.some((one) => (one.what === 'leave' || one.what === 'exclude') && !members.includes(one.node))
  return goes ? action : whole
}

/** Returns whether all actions that this action depends on are kept. */
function isComplete(action: Action, kept: readonly Action[], all: readonly Action[]): boolean {
  const at = all.indexOf(action)
  const has = (index: number) => kept.includes(all[index]!)
  const isReplaced = () => kept.some((one) => one.what === 'upgrade' && one.replaces === at)
  const upgrades = kept.filter((one) => one.what === 'upgrade')
  switch (action.what) {
    case 'upgrade':
      if (action === all[0]) return true
      if (action.broken !== undefined || action.rival === true || action.server?.fault !== undefined)
        return isReplaced()
      return !isManual(action.schedule.when) || kept.some((one) => one.what === 'approve' && one.upgrade === at)
    case 'abort':
      return has(action.upgrade) && kept.some((one) => one.what === 'upgrade' && one.replaces === action.upgrade)
    case 'approve':
    case 'hasten':
    case 'finish':
    case 'retry':
    case 'forget':
      return has(action.upgrade)
    case 'resume':
      return has(action.pause)
    case 'pause':
    case 'retire':
      return (action.version ?? 1) <= upgrades.length
    case 'leave':
    case 'exclude':
      return kept.some((one) => one.what === 'roster' && isWithout(one, action.node))
    case 'roster':
    case 'rotate':
    case 'revoke':
      return true
  }
}

const isWithout = ({ members }: { members?: number[] }, node: number): boolean => members?.includes(node) === false

const isManual = (when: Condition): boolean => [...conditionsOf(when)].some(({ kind }) => kind === 'manual')

/** Updates an action's references to other actions to their new indexes. */
function withReferences(action: Action, place: (index: number) => number): Action {
  if ('upgrade' in action) return { ...action, upgrade: place(action.upgrade) }
  if ('pause' in action) return { ...action, pause: place(action.pause) }
  if (action.what !== 'upgrade' || action.replaces === undefined) return action
  const { replaces, ...rest }: UpgradeAction = action
  return place(replaces) < 0 ? rest : { ...rest, replaces: place(replaces) }
}

/** Renumbers the rosters of each group, because their numbers must have no gaps (T9). */
function renumbered(actions: readonly Action[]): Action[] {
  return actions.map((action) => {
    if (action.what !== 'roster') return action
    const numbers = actions.flatMap((one) => (one.what === 'roster' && one.group === action.group ? [one.number] : []))
    return { ...action, number: new Set(numbers.filter((one) => one <= action.number)).size }
  })
}

/** Returns false for the faults that the rest of a scenario depends on: the end of all faults, departures and new tickets. */
export const isRemovable = ({ what }: Fault): boolean => what !== 'stop' && what !== 'depart' && what !== 'ticket'

/** Returns the scenario without a group and without everything that refers to the group. Returns undefined if no other group remains. */
export function withoutGroup(from: Scenario, group: number): Scenario | undefined {
  const { groupSize, peers } = from
  const size = groupSize > 0 ? groupSize : 1
  const first = group * size
  const left = peers - size
  if (left < 1) return undefined
  const isGone = (node: number) => node >= first && node < first + size
  const place = (node: number) => (node < first ? node : node - size)
  const faults = from.faults.flatMap((fault): Fault[] => {
    if (fault.what === 'partition') return [{ ...fault, cells: fault.cells.filter((_, node) => !isGone(node)) }]
    if (!('node' in fault)) return [fault]
    if (isGone(fault.node)) return []
    const node = place(fault.node)
    return [{ ...fault, node, ...('from' in fault ? { from: isGone(fault.from) ? node : place(fault.from) } : {}) }]
  })
  const kept = from.actions.filter(
    (action) =>
      !('node' in action && isGone(action.node)) &&
      !('peer' in action && action.peer !== null && isGone(action.peer)) &&
      !('group' in action && groupSize > 0 && action.group === group)
  )
  const { actions } = withActions(from, kept, group)
  const moved = actions.map((action): Action => {
    const own = 'node' in action ? { node: place(action.node) } : {}
    const addressed = 'peer' in action && action.peer !== null ? { peer: place(action.peer) } : {}
    const beyond = 'group' in action && action.group > group ? { group: action.group - 1 } : {}
    const members = 'members' in action && action.members !== undefined ? { members: action.members.map(place) } : {}
    return { ...action, ...own, ...addressed, ...beyond, ...members } as Action
  })
  return { ...from, peers: left, faults, actions: moved }
}
