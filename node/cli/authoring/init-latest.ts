/** Implements `upstart init --running --latest`, which puts the package versions that the hosts offer into the next recipe. */
import { Refusal } from '../../../src/errors.ts'
import type { NextServer } from '../../authoring/scaffold/server-scaffold.ts'
import { type PackageOffer, RemoteHost } from '../../platform/hosts/remote-host.ts'
import { findContext } from '../fleet-selection.ts'
import { selectManaging } from './init-managed.ts'

type Packages = Record<string, string>

export interface OfferingHost {
  name: string
  facts: PackageOffer
}

const packagesOf = ({ recipe }: NextServer): Packages => ('unit' in recipe ? (recipe.packages ?? {}) : {})

/** A host that cannot be asked is only named, because it may run other services, and must not hold up a security update. */
async function readGrants(contextFile: string | undefined) {
  const hosts = (await findContext(contextFile ?? 'none'))?.hosts ?? []
  const results = await Promise.allSettled(
    hosts.map(async ({ name, ssh }) => {
      if (ssh === undefined)
        throw new Refusal('Usage', `the context file has no ssh destination for ${name}`, {
          fix: 'add its "ssh" field'
        })
      return { name, ssh, facts: await new RemoteHost(ssh).inspectAgent() }
    })
  )
  const all = results.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []))
  const notes = results.flatMap((one, at) => {
    if (one.status === 'fulfilled') return []
    if (all.length === 0 || !(one.reason instanceof Refusal)) throw one.reason
    return [`${hosts[at]!.name} was not asked, and may offer other versions: ${one.reason.message}`]
  })
  return { all, notes }
}

/** Returns the servers with the newest versions of their packages. @throws Refusal if no recipe names a package */
export async function updatePackages(
  servers: readonly NextServer[],
  contextFile: string | undefined
): Promise<{ servers: NextServer[]; notes: string[] }> {
  const names = servers.flatMap((one) => Object.keys(packagesOf(one)))
  if (names.length === 0)
    throw new Refusal('Usage', '--latest updates the "packages" of a recipe, and no service of this version has any', {
      fix: 'omit --latest, or choose another service with --service'
    })
  const updated: NextServer[] = []
  const { all, notes } = await readGrants(contextFile)
  // A host is asked once for all recipes, because each request refreshes its package lists.
  const offers = new Map<string, PackageOffer>()
  const ask = async ({ name, ssh }: { name: string; ssh: string }): Promise<OfferingHost> => {
    if (!offers.has(name)) offers.set(name, await new RemoteHost(ssh).findCandidates(names))
    return { name, facts: offers.get(name)! }
  }
  for (const server of servers) {
    const { recipe } = server
    if ('unit' in recipe && Object.keys(packagesOf(server)).length > 0) {
      const hosts = await Promise.all(selectManaging(recipe.unit, all).map(ask))
      const latest = chooseLatest(recipe.unit, packagesOf(server), hosts)
      updated.push({ ...server, recipe: { ...recipe, packages: latest.packages } })
      notes.push(...latest.notes)
    } else updated.push(server)
  }
  return { servers: updated, notes: [...new Set(notes)] }
}

/** @throws Refusal unless all hosts offer the same versions, because a roll-out would stop at the host that lacks one */
export function chooseLatest(
  unit: string,
  present: Packages,
  hosts: readonly OfferingHost[]
): { packages: Packages; notes: string[] } {
  const stale = hosts
    .filter(({ facts }) => facts.refreshFailure !== undefined)
    .map(
      ({ name, facts }) =>
        `${name} could not refresh its package lists, so newer versions may exist: ${facts.refreshFailure}`
    )
  const packages: Packages = {}
  const notes = [...stale]
  for (const [name, before] of Object.entries(present)) {
    const versions = hosts.map(({ facts }) => facts.candidates.get(name))
    const [version] = versions
    if (version === undefined || versions.some((one) => one !== version)) {
      const offered = hosts.map((host, at) => `${versions[at] ?? 'none'} on ${host.name}`).join(', ')
      throw new Refusal(
        'HostFailed',
        [`the hosts do not offer one version of ${name}: ${offered}`, ...stale].join('; '),
        {
          fix: 'give the hosts the same apt sources and pins, or omit --latest and write the version yourself'
        }
      )
    }
    packages[name] = version
    if (version !== before) notes.push(`${name} changes from ${before} to ${version}`)
  }
  return { packages, notes: notes.length > 0 ? notes : [`the hosts offer no newer packages for ${unit}`] }
}
