/** Sets up the check of a group inside the child process (SPEC Q44). */

import { placementOf } from '../../../src/schedule/placement.ts'
import type { GroupCheckInit } from '../../../src/spec/group/group-check.ts'
import type { GroupService, GroupSetup } from '../../../src/spec/group/group-histories.ts'
import type { CreateFunctions } from '../../../src/spec/stages/stand-in.ts'
import type { Hosts } from '../../../src/upgrade/define.ts'
import { ChainCode } from './chain-code.ts'
import type { GroupClass } from './chain-input.ts'
import { CheckedGroup, type CheckedLineage } from './checked-group.ts'
import { type GroupPeer, isHostedOn } from './memory-group.ts'
import type { Watchdog } from './watchdog.ts'

/** Three peers are a quorum with one to spare, and enough for a message to be passed on. */
const PEERS = 3
/** Two peers of each label can run different versions. */
const PEERS_PER_LABEL = 2

/** Peers that exchange many messages, as voters do, get fewer histories. Unlike a time limit, this gives the same result on every machine. */
const CALLS_PER_HISTORY = 500

function hostsOf({ versions, target }: GroupClass): Hosts {
  const [entry] = Object.entries(placementOf(versions[target]!.upgrade.schedule)?.labels ?? {})
  return entry === undefined ? 'each' : { label: `${entry[0]}=${entry[1][0]}` }
}

function createPeers(lineages: readonly CheckedLineage[]): GroupPeer[] {
  const labels = [...new Set(lineages.flatMap(({ hosts }) => (hosts === 'each' ? [] : [hosts.label])))]
  const count = labels.length > 1 ? labels.length * PEERS_PER_LABEL : PEERS
  return Array.from({ length: count }, (_, at) => {
    const label = labels[Math.floor((at * labels.length) / count)]?.split('=')
    const name = `${label?.[1] ?? 'host'}-${at + 1}`
    return { peer: `peer${at + 1}`, name, labels: label === undefined ? {} : { [label[0]!]: label[1]! } }
  })
}

/** A version that neither extends the previous class nor names any invariants still has those whose observers it has kept. */
function readInvariants(code: ChainCode, levels: GroupService['levels']): GroupService['invariants'] {
  const observersAt = (level: number, names: readonly string[]): string[] =>
    names.filter((name) => code.versions[level]!.methods.some((one) => one.name === name && one.kind === 'observer'))
  const old = observersAt(levels.old, code.invariantsAt(levels.old) ?? [])
  const own = code.invariantsAt(levels.new)
  return { old, new: observersAt(levels.new, own ?? old), isRepeated: own !== undefined }
}

/** Operators are clients, so a method that only they may call is not reserved. */
const listReserved = ({ versions }: GroupClass): string[] =>
  versions
    .flatMap(({ upgrade }) => Object.entries(upgrade.access ?? {}))
    .flatMap(([method, { classes, peers }]) => ((classes ?? peers) === undefined ? [] : [method]))

async function loadLineage(plan: GroupClass, watchdog: Watchdog): Promise<CheckedLineage> {
  const { className, target, role } = plan
  const code = new ChainCode(plan)
  await watchdog.watchImport(() => code.load())
  const isUpgraded = role === 'upgraded'
  const levels = { old: isUpgraded ? target - 1 : target, new: target, undone: plan.versions.length - 1 }
  const service: GroupService = {
    name: className,
    titles: plan.versions.map(({ upgrade }) => upgrade.to),
    versions: code.versions,
    levels,
    isAdded: role === 'added',
    changes: new Set(isUpgraded ? [...plan.changes, ...code.through] : []),
    invariants: readInvariants(code, levels),
    reserved: new Set(listReserved(plan)),
    known: code.known
  }
  const names = [...new Set(plan.versions.map(({ upgrade }) => upgrade.to))]
  const versions = plan.versions.map(({ version }) => version)
  return { service, code, codes: code.codesFrom(0), names, versions, hosts: hostsOf(plan) }
}

/** Loads the classes. @returns a function that runs the check, with or without a directory for the peers' files */
export async function prepareGroup<Report>(
  classes: readonly GroupClass[],
  watchdog: Watchdog,
  check: (init: GroupCheckInit) => Promise<Report>,
  standIn?: CreateFunctions
): Promise<(directory: string | undefined, init: Omit<GroupCheckInit, 'setup'>) => Promise<Report>> {
  const lineages: CheckedLineage[] = []
  for (const plan of classes) lineages.push(await loadLineage(plan, watchdog))
  const peers = createPeers(lineages)
  const placed = peers.flatMap((one) =>
    lineages.filter(({ hosts }) => isHostedOn(hosts, one)).map(({ service }) => ({ peer: one.peer, service }))
  )
  const addresses = peers.flatMap(({ peer, name, labels }) => [peer, name, ...Object.values(labels)])
  const findBrokenLaw: GroupSetup['findBrokenLaw'] = (service, level, entries) => {
    const { code } = lineages.find((one) => one.service === service)!
    return watchdog.watch('the form', async () => code.findBrokenLaw(level, entries))
  }
  return (directory, init) => {
    const work = { calls: 0 }
    const open = (isFresh = false) =>
      new CheckedGroup({ peers, lineages, placed, watchdog, directory, work, standIn }, isFresh)
    const usedBudget = (): number => Math.max(init.usedBudget(), work.calls / (init.histories * CALLS_PER_HISTORY))
    return check({ ...init, usedBudget, setup: { objects: placed, addresses, open, findBrokenLaw } })
  }
}
