/** Unpacks the code of every version that a peer may serve after an upgrade, and the code of the rollback (SPEC Q39). */

import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Signature } from '../../../src/spec/invisibility/value-types.ts'
import type { CallExamples } from '../../../src/upgrade/define.ts'
import type { ClassUpgrade, Manifest } from '../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { signaturesIn } from '../../base/types/method-types.ts'
import { typesFile } from '../../base/types/types-file.ts'
import { unpackBundle } from '../../peer/bundles/archive.ts'
import type { Hashed } from '../../peer/bundles/rollback.ts'
import { readRollback } from '../../peer/bundles/rollback-code.ts'
import { sourceParts } from '../../peer/bundles/source-parts.ts'
import { hasBundle } from '../../peer/bundles/upgrade-file.ts'
import { readParents, unpackUpgrade } from '../pack/parent-files.ts'
import { isInternal } from '../pack/rollback/former-code.ts'
import { findRestored } from '../pack/rollback/restored-class.ts'
import { methodsForClients } from '../types/client-plan.ts'
import { type CodeConstants, findConstants } from './code-constants.ts'

/** An upgrade that has been packed but not yet written to a file. */
export interface ChainInput {
  upgrade: Hashed
  bundle: Uint8Array
  /** The upgrade files of earlier versions. */
  parents: readonly string[]
  /** The methods whose behaviour is meant to change, keyed by the class's name in the new version. */
  changes: Readonly<Record<string, readonly string[]>>
  /** The examples of valid calls, keyed in the same way. @default none */
  examples?: Readonly<Record<string, CallExamples>>
  /** The source of the stand-in for provided functions. @default none */
  standIn?: string | undefined
  /** The newest version that the fleet has retired. */
  retired: number
}

export interface PlannedVersion {
  version: number
  upgrade: ClassUpgrade
  /** The directory of the unpacked bundle. */
  directory: string
  /** The methods that callers use, with their types if the bundle has them. */
  methods: Record<string, Signature | null>
  /**
   * The transform functions for peers that skip versions. Each pair consists of the version that the peer runs and the module
   * that converts the peer's state.
   */
  ways: [version: number, transform: string | null][]
  isReplaced: boolean
  constants: CodeConstants
}

export interface ChainPlan {
  className: string
  version: number
  /** The versions in ascending order. The list is empty if the check cannot run the class. */
  versions: PlannedVersion[]
  /** The index of the new version in `versions`. */
  target: number
  changes: readonly string[]
  examples: CallExamples
  /** Descriptions of what the check does not cover, each with the reason. */
  gaps: string[]
}

/** A class that takes part in the check of a group. For a class that the upgrade does not replace, `target` is its newest version. */
export interface GroupClass extends ChainPlan {
  role: 'upgraded' | 'added' | 'unchanged'
}

export interface CheckPlan {
  /** One plan for each class that replaces an earlier class. */
  chains: ChainPlan[]
  /** The classes that calls connect with one of those, or with an added class that calls an existing one. It may be empty. */
  group: GroupClass[]
  /** The classes that may have invariants which the upgrade can break, and those that calls connect with them. */
  invariants: GroupClass[]
}

/** An upgrade whose bundle is unpacked only if some class needs it. */
interface Source extends Hashed {
  unpacked(): Promise<string>
  lacksCode?: boolean
}

interface Link {
  source: Source
  upgrade: ClassUpgrade
}

function createSource(entry: Hashed, directory: string, unpack: (into: string) => Promise<unknown>): Source {
  const into = join(directory, entry.hash.slice(0, 16))
  let unpacking: Promise<string> | undefined
  return { hash: entry.hash, content: entry.content, unpacked: () => (unpacking ??= unpack(into).then(() => into)) }
}

async function openRollback(own: Source, directory: string): Promise<Source | undefined> {
  const found = await readRollback(await own.unpacked(), own)
  if (found === undefined) return undefined
  const { manifest: content, code } = found
  return createSource({ hash: 'rollback', content }, directory, (into) => unpackBundle(code, into, content.bundle))
}

/** @param directory the directory into which the code is unpacked */
export async function planCheck(input: ChainInput, directory: string): Promise<CheckPlan> {
  const { upgrade: entry, bundle, changes, examples = {}, retired } = input
  const parents = (await readParents(input.parents)).map((one) => ({
    ...createSource(one, directory, (into) => unpackUpgrade(one.path, into)),
    lacksCode: !hasBundle(one.path)
  }))
  const own = createSource(entry, directory, (into) => unpackBundle(bundle, into, entry.content.bundle))
  const plans: ChainPlan[] = []
  let rollback: Source | undefined
  for (const upgrade of entry.content.classes) {
    if (upgrade.from === null) continue
    const { links, gaps } = listServedVersions({ source: own, upgrade }, parents, retired)
    const plan = {
      className: upgrade.to,
      version: entry.content.version,
      changes: changes[upgrade.to] ?? [],
      examples: examples[upgrade.to] ?? {}
    }
    const obstacle = findObstacle(links)
    if (obstacle !== undefined) {
      plans.push({ ...plan, versions: [], target: 0, gaps: [`all methods, because ${obstacle}`] })
      continue
    }
    const target = links.length - 1
    rollback ??= await openRollback(own, directory)
    const back = rollback?.content.classes.find(({ from }) => from === upgrade.to)
    if (rollback !== undefined && back !== undefined) links.push({ source: rollback, upgrade: back })
    else gaps.push('the rollback, because the upgrade has none')
    const versions: PlannedVersion[] = []
    for (const link of links) versions.push(await planVersion(link, links))
    plans.push({ ...plan, versions, target, gaps })
  }
  return { chains: plans, ...(await planGroups(plans, own, parents, input)) }
}

const listCalls = ({ interface: declared, future, past }: ClassUpgrade): [string, number][] =>
  [declared, future?.interface, past === 'subtype' ? undefined : past?.interface].flatMap((one) =>
    Object.entries(one?.calls ?? {})
  )

/** A class in force that the check can run. */
interface Candidate {
  newest: Link
  chain: ChainPlan | undefined
  links: Link[]
  names: string[]
  calls: [className: string, version: number][]
}

/** Only a child may load the code. This spares the classes without invariants the start of one. */
async function mayHaveInvariants({ links, chain }: Candidate): Promise<boolean> {
  for (const { source, upgrade } of links.slice(chain === undefined ? -1 : -2))
    if (/\binvariants\b/.test(await readFile(join(await source.unpacked(), upgrade.object), 'utf8'))) return true
  return false
}

/** Selects the classes that run together. */
async function planGroups(
  chains: readonly ChainPlan[],
  own: Source,
  parents: readonly Source[],
  { examples = {}, retired }: ChainInput
): Promise<Omit<CheckPlan, 'chains'>> {
  const inForce = new Map<string, Link>()
  for (const source of [...parents, own]) {
    for (const { from } of source.content.classes) if (from !== null) inForce.delete(from)
    for (const upgrade of source.content.classes) inForce.set(upgrade.to, { source, upgrade })
  }
  const candidates = [...inForce.values()].flatMap((newest): Candidate[] => {
    const chain = chains.find(({ className }) => className === newest.upgrade.to)
    const { links } = listServedVersions(newest, parents, retired)
    const running = chain === undefined ? [newest] : links.slice(-2)
    const isRunnable = running.every(({ source, upgrade }) => source.lacksCode !== true && canRun(upgrade))
    if (!isRunnable || chain?.versions.length === 0) return []
    const names = links.map(({ upgrade }) => upgrade.to)
    return [{ newest, chain, links, names, calls: running.flatMap(({ upgrade }) => listCalls(upgrade)) }]
  })
  const calls = (one: Candidate, other: Candidate): boolean => one.calls.some(([name]) => other.names.includes(name))
  const listNeighbours = (one: Candidate) => candidates.filter((other) => calls(one, other) || calls(other, one))
  const existing = candidates.filter(({ newest }) => newest.source !== own)
  const meetsOtherVersion = (one: Candidate): boolean => {
    if (one.chain !== undefined) return listNeighbours(one).length > 0
    return one.newest.source === own && existing.some((other) => calls(one, other))
  }
  const connect = (first: readonly Candidate[]): Candidate[] => {
    const members = new Set(first)
    for (const member of members) for (const neighbour of listNeighbours(member)) members.add(neighbour)
    return [...members]
  }
  const asking: Candidate[] = []
  for (const one of connect(candidates.filter(({ newest }) => newest.source === own)))
    if (await mayHaveInvariants(one)) asking.push(one)
  return {
    group: await planGroup(connect(candidates.filter(meetsOtherVersion)), own, examples),
    invariants: await planGroup(connect(asking), own, examples)
  }
}

/** Plans each member from the oldest version that one of them calls. */
async function planGroup(
  members: readonly Candidate[],
  own: Source,
  examples: NonNullable<ChainInput['examples']>
): Promise<GroupClass[]> {
  const allCalls = members.flatMap((one) => one.calls)
  const classes: GroupClass[] = []
  for (const { newest, chain, links, names } of members) {
    const oldest = Math.min(...allCalls.filter(([name]) => names.includes(name)).map(([, version]) => version))
    const isNeeded = ({ source, upgrade }: Link): boolean =>
      source.content.version >= oldest && source.lacksCode !== true && canRun(upgrade)
    const first = Math.min(links.findLastIndex((one) => !isNeeded(one)) + 1, links.length - (chain ? 2 : 1))
    const target = links.length - 1 - first
    if (chain !== undefined) {
      classes.push({ ...chain, versions: chain.versions.slice(first), target, role: 'upgraded' })
      continue
    }
    const versions: PlannedVersion[] = []
    for (const link of links.slice(first)) versions.push(await planVersion(link, links))
    const { to: className } = newest.upgrade
    const role = newest.source === own ? 'added' : 'unchanged'
    const declared = { changes: [], examples: examples[className] ?? {}, gaps: [] }
    classes.push({ className, version: own.content.version, versions, target, role, ...declared })
  }
  return classes
}

const canRun = (upgrade: ClassUpgrade): boolean => decodeVersion(upgrade).isClass

/** Lists the versions of a class, starting with the oldest version that a peer may still serve. */
function listServedVersions(
  newest: Link,
  parents: readonly Source[],
  retired: number
): { links: Link[]; gaps: string[] } {
  const links = [newest]
  for (let source: Source | undefined = newest.source; ;) {
    const { from, past } = links[0]!.upgrade
    // The previous version is always included, even if its callers are no longer served, because peers upgrade from it.
    const isOlder = links.length > 1
    if (from === null || (isOlder && past === null)) return { links, gaps: [] }
    const { parent, version }: Manifest = source.content
    source = parents.find(({ hash }) => hash === parent)
    if (source === undefined) {
      const gap = `versions up to ${version - 1}, because their upgrade files were not given as --parent`
      return { links, gaps: version - 1 > retired ? [gap] : [] }
    }
    const upgrade = source.content.classes.find(({ to }) => to === from)
    if (upgrade === undefined) continue
    const old = source.content.version
    if (isOlder && old <= retired) return { links, gaps: [] }
    if (isOlder && !decodeVersion(upgrade).isClass) return { links, gaps: [`version ${old}, because it is a program`] }
    if (isOlder && source.lacksCode === true)
      return { links, gaps: [`versions up to ${old}, because the code of version ${old} is not at hand`] }
    links.unshift({ source, upgrade })
  }
}

function findObstacle(links: readonly Link[]): string | undefined {
  const upgrades = links.slice(-2).map(({ upgrade }) => upgrade)
  if (upgrades.length < 2) return "the previous version's upgrade file was not given as --parent"
  if (upgrades.some((one) => decodeVersion(one).unit !== undefined))
    return 'it is a server under its own systemd unit, and requests to it bypass the peer'
  if (upgrades.some((one) => decodeVersion(one).server !== undefined))
    return 'it is a server, and requests to a server bypass the peer ("upstart rehearse" tests its migration and its check hook)'
  if (upgrades.some((one) => decodeVersion(one).isProgram))
    return 'the check does not run programs ("upstart rehearse" runs them on real data)'
  if (upgrades.every((one) => methodsForClients(one.interface, undefined).length === 0))
    return 'the check does not generate HTTP requests ("upstart rehearse --requests" replays recorded ones)'
  return undefined
}

async function planVersion({ source, upgrade }: Link, links: readonly Link[]): Promise<PlannedVersion> {
  const directory = await source.unpacked()
  const types = join(directory, typesFile(upgrade.to))
  let signatures = existsSync(types) ? signaturesIn(await readFile(types, 'utf8'), upgrade.to) : undefined
  // A rollback has no type declarations of its own, so it uses the declarations of the version that it restores.
  const undone = links.findIndex((one) => source.content.replaces?.includes(one.source.hash))
  const original = findRestored(
    { upgrade, entry: source },
    links.map((one) => one.source)
  )?.entry
  const restored = links.find((one) => one.source === original) ?? links[undone - 1]
  if (signatures === undefined && restored !== undefined)
    signatures = (await planVersion(restored, links)).methods as Record<string, Signature>
  const names = methodsForClients(upgrade.interface, undefined).filter(({ name }) => !isInternal(upgrade, name))
  return {
    version: source.content.version,
    upgrade,
    directory,
    methods: Object.fromEntries(names.map(({ name }) => [name, signatures?.[name] ?? null])),
    ways: (upgrade.ways ?? []).flatMap(({ entry, transform }): PlannedVersion['ways'] => {
      const from = links.find((one) => one.source.hash === entry)
      return from === undefined ? [] : [[from.source.content.version, transform]]
    }),
    isReplaced: links.some((one) => one.source.content.replaces?.includes(source.hash)),
    constants: await readConstants(directory, upgrade)
  }
}

async function readConstants(
  directory: string,
  { object, future, past, transform }: ClassUpgrade
): Promise<CodeConstants> {
  const read = async (modules: readonly (string | null | undefined)[]): Promise<CodeConstants> => {
    const present = modules.filter((one) => typeof one === 'string')
    const texts = await Promise.all(present.map((module) => readFile(join(directory, module), 'utf8')))
    return findConstants(texts.flatMap((text) => [...sourceParts(text).values()]))
  }
  const { scalars, numbers } = await read([object, future?.module, past === 'subtype' ? undefined : past?.module])
  // A migration receives no arguments, but it may split or truncate values.
  return { scalars, numbers: [...numbers, ...(await read([transform])).numbers] }
}
