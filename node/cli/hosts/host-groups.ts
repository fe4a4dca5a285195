/** Chooses the groups of new hosts, so that a fleet of independent hosts can outgrow one roster without any planning. */
import { MAX_GROUP_MEMBERS } from '../../../src/names.ts'

/** Leaves room for a suffix within the length of a group's name. */
const MAX_STEM_LENGTH = 58

/**
 * Returns the group of a host for which the operator has named none. That is the group with the fleet's name, and then NAME-2,
 * NAME-3 and so on as each group fills up.
 * @param taken the group of each other host
 */
function chooseGroup(fleet: string, taken: readonly string[]): string {
  const hasRoom = (group: string): boolean => taken.filter((one) => one === group).length < MAX_GROUP_MEMBERS
  let group = fleet
  for (let number = 2; !hasRoom(group); number++) group = `${fleet.slice(0, MAX_STEM_LENGTH)}-${number}`
  return group
}

/** Gives a group to each host that has none. The hosts that have one count first, wherever they are in the list. */
export function assignGroups<Host extends { group: string | undefined }>(
  fleet: string,
  hosts: readonly Host[],
  others: readonly { group: string }[]
): (Omit<Host, 'group'> & { group: string })[] {
  const taken = [...others, ...hosts].flatMap(({ group }) => group ?? [])
  return hosts.map((host) => {
    const group = host.group ?? chooseGroup(fleet, taken)
    if (host.group === undefined) taken.push(group)
    return { ...host, group }
  })
}
