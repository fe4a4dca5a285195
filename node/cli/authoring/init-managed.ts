/** Implements `upstart init --manage`, which describes a server as it runs under its own systemd unit on the fleet's hosts. */

import { Refusal, toRefusal } from '../../../src/errors.ts'
import { advise, formatCommand, upstart } from '../../../src/remedy.ts'
import { PLACEHOLDER_HOOK } from '../../../src/upgrade/server-recipe.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { readParents } from '../../authoring/pack/parent-files.ts'
import { readPackedSources } from '../../authoring/scaffold/packed-sources.ts'
import { type DraftHooks, writeFirstUnit } from '../../authoring/scaffold/server-scaffold.ts'
import { describeLack, findLackingHooks, findRecipe } from '../../authoring/scaffold/unit-recipes.ts'
import { withScratchDirectory } from '../../base/files/temporary-directories.ts'
import type { Status } from '../../peer/status/report/status.ts'
import { parseGrants, parseUnitName } from '../../platform/hosts/managed-units.ts'
import { RemoteHost, type UnitFacts } from '../../platform/hosts/remote-host.ts'
import { findContext } from '../fleet-selection.ts'
import { historyOfFleet, type InitRun } from './init-history.ts'
import { classesAfter } from './previous-sources.ts'

export interface ManagingHost {
  name: string
  facts: UnitFacts
}

/** Turns `redis-server.service` into `Redis`, and `postgresql@15-main.service` into `Postgresql`. */
export function classNameOf(unit: string): string {
  const words = unit.replace(/(-server)?(@.*)?\.service$/, '').split(/[^A-Za-z0-9]+/)
  const name = words.map((word) => `${word.charAt(0).toUpperCase()}${word.slice(1)}`).join('')
  return /^[A-Z]/.test(name) ? name : `Server${name}`
}

/** Returns the hosts that let their peers manage a unit. @throws Refusal if there is none */
export function selectManaging<Host extends { name: string; facts: Pick<UnitFacts, 'grants'> }>(
  unit: string,
  all: readonly Host[]
): Host[] {
  const hosts = all.filter(({ facts, name }) => parseGrants(facts, name)[unit] !== undefined)
  if (hosts.length > 0) return hosts
  throw new Refusal('Usage', `no host in the context file lets its peer manage ${unit}`, {
    fix: advise('repair', 'add a host first', upstart`host add USER@HOST --manage ${unit}`)
  })
}

/** Reads the unit on every host of the context file. */
export async function inspectHosts(text: string, contextFile: string | undefined): Promise<[string, ManagingHost[]]> {
  const unit = parseUnitName(text)
  const hosts = ((await findContext(contextFile ?? 'none'))?.hosts ?? []).filter(({ ssh }) => ssh !== undefined)
  const inspected: ManagingHost[] = []
  for (const { name, ssh } of hosts) inspected.push({ name, facts: await new RemoteHost(ssh!).inspectUnit(unit) })
  return [unit, inspected]
}

/** Says which hooks of the tested recipe are missing from the fleet's services of this unit. */
export async function listLacks(run: InitRun, status: Status | undefined, unit: string): Promise<string[]> {
  if (status?.log.some(({ servers }) => servers.some((one) => one.unit === unit)) !== true) return []
  const lacks = await withScratchDirectory('init', async (directory) => {
    const { paths } = await historyOfFleet(run, directory)
    const removed = status.log.flatMap(({ classes }) => classes.filter((one) => one.removed).map(({ name }) => name))
    const found: string[] = []
    for (const [name, { entry, upgrade }] of classesAfter(await readParents(paths))) {
      if (decodeVersion(upgrade).unit?.name !== unit || removed.includes(name)) continue
      const recipe = (await readPackedSources(entry.path, upgrade))?.program
      const lacking = recipe?.role === 'unit' ? findLackingHooks(recipe) : undefined
      if (lacking !== undefined) found.push(describeLack(name, lacking))
    }
    return found
  }).catch(toRefusal)
  return lacks instanceof Refusal ? [`the fleet's hooks for ${unit} could not be read: ${lacks.problem}`] : lacks
}

const READY_COMMENT =
  'Exit with 0 only when this member has caught up with its cluster. The next member stops once this hook keeps succeeding.'

function draftHooks(unit: string, hosts: readonly ManagingHost[]): DraftHooks & { note: string } {
  const ports = hosts[0]!.facts.ports.filter((one) => hosts.every(({ facts }) => facts.ports.includes(one)))
  const libraries = hosts.flatMap(({ facts }) => facts.libraries)
  const recipe = findRecipe(unit, libraries)
  // A hook that always succeeds would let all members stop in quick succession.
  const unwritten = { hooks: { ready: PLACEHOLDER_HOOK }, comments: { ready: [READY_COMMENT] } }
  if (recipe !== undefined) {
    const { name, port, hooks, comments, note } = recipe
    if (port === undefined || ports.includes(port))
      return { hooks, comments, note: `the hooks come from the tested recipe for ${name}: ${note}` }
    // Another instance may listen on that port, and the hooks would then report the health of the wrong server.
    const lacking = hosts.filter(({ facts }) => !facts.ports.includes(port)).map((host) => host.name)
    return {
      ...unwritten,
      suggested: hooks,
      note: `the recipe for ${name} connects to port ${port}, but "ss" did not show ${unit} at 127.0.0.1:${port} on ${lacking.join(', ')}, so its hooks are only comments for you to adapt; ${note}`
    }
  }
  const [port] = ports
  if (port === undefined)
    return {
      ...unwritten,
      note: `"ss" did not show a port of ${unit} at 127.0.0.1 that all hosts share, so write the "ready" hook yourself`
    }
  return {
    ...unwritten,
    hooks: { ready: ['bash', '-c', `exec 3<>/dev/tcp/127.0.0.1/${port}`] },
    note: `the "ready" hook only tests whether port ${port} accepts connections; replace it with a test that the member has caught up`
  }
}

/** @throws Refusal if no host manages the unit, or if the hosts have different versions */
export function describeManaged(unit: string, all: readonly ManagingHost[], name: string, version: number) {
  const grantOf = ({ facts, name }: ManagingHost) => parseGrants(facts, name)[unit]
  const hosts = selectManaging(unit, all)
  const packages: Record<string, string> = {}
  // A package that some hosts lack is left out, because version 1 must not change any host.
  for (const one of grantOf(hosts[0]!)!.packages) {
    if (!hosts.every((host) => grantOf(host)!.packages.includes(one) && host.facts.installed.has(one))) continue
    const versions = hosts.map(({ facts }) => facts.installed.get(one)!)
    if (new Set(versions).size > 1)
      throw new Refusal(
        'Usage',
        `the hosts have different versions of ${one}: ${hosts.map((host, at) => `${versions[at]} on ${host.name}`).join(', ')}`,
        { fix: 'install the same version on all of them, one at a time with "upstart maintain"' }
      )
    packages[one] = versions[0]!
  }
  const others = all.filter((host) => !hosts.includes(host))
  const label = others.length === 0 ? undefined : `unit-${name.toLowerCase()}`
  const { note, ...hooks } = draftHooks(unit, hosts)
  // Root's list lacks a package if the server was down, or had not loaded that plugin, when its host was added.
  const omitted = [...new Set(hosts.flatMap(({ facts }) => facts.ownPackages))].filter(
    (one) => !Object.hasOwn(packages, one)
  )
  const flags = omitted.flatMap((one) => ['--package', one])
  const notes = [
    note,
    ...(omitted.length === 0
      ? []
      : [
          `the recipe omits ${omitted.join(', ')}, which some hosts lack or do not let their peers install; allow that with "${formatCommand(upstart`host add USER@HOST --manage ${unit} ${flags}`)}"`
        ]),
    ...(Object.keys(packages).length + omitted.length === 0
      ? [
          `${unit} belongs to no apt package, so later versions have to bring a "directory" and a "command", unless you name its packages with "${formatCommand(upstart`host add USER@HOST --manage ${unit} --package NAME`)}"`
        ]
      : []),
    ...(label === undefined
      ? []
      : [
          `${others.map((host) => host.name).join(', ')} will not run it; label the hosts that do with "${formatCommand(upstart`host set HOST label+=${label}=yes`)}"`
        ])
  ]
  return { sources: writeFirstUnit({ version, name, unit, packages, label, ...hooks }), notes }
}
