/** Implements `upstart init --manage` (SPEC X37), which describes a server as it runs under its own systemd unit on the fleet's hosts. */

import { Refusal } from '../../../src/errors.ts'
import { advise, formatCommand, upstart } from '../../../src/remedy.ts'
import type { Sources } from '../../authoring/scaffold/scaffold.ts'
import { writeFirstUnit } from '../../authoring/scaffold/server-scaffold.ts'
import { parseGrants, parseUnitName } from '../../fleet/managed-units.ts'
import { RemoteHost, type UnitFacts } from '../../fleet/remote-host.ts'
import { findContext } from '../fleet-selection.ts'

export interface ManagingHost {
  name: string
  facts: UnitFacts
}

export interface ManagedSources {
  sources: Sources
  notes: string[]
}

/** Turns `redis-server.service` into `Redis`, and `postgresql@15-main.service` into `Postgresql`. */
export function classNameOf(unit: string): string {
  const words = unit.replace(/(-server)?(@.*)?\.service$/, '').split(/[^A-Za-z0-9]+/)
  const name = words.map((word) => `${word.charAt(0).toUpperCase()}${word.slice(1)}`).join('')
  return /^[A-Z]/.test(name) ? name : `Server${name}`
}

/** Reads the unit on every host of the context file. */
export async function inspectHosts(text: string, contextFile: string | undefined): Promise<[string, ManagingHost[]]> {
  const unit = parseUnitName(text)
  const hosts = ((await findContext(contextFile ?? 'none'))?.hosts ?? []).filter(({ ssh }) => ssh !== undefined)
  const inspected: ManagingHost[] = []
  for (const { name, ssh } of hosts) inspected.push({ name, facts: await new RemoteHost(ssh!).inspectUnit(unit) })
  return [unit, inspected]
}

/** @throws Refusal if no host manages the unit, or if the hosts have different versions */
export function describeManaged(
  unit: string,
  all: readonly ManagingHost[],
  name: string,
  version: number
): ManagedSources {
  const grantOf = ({ facts, name }: ManagingHost) => parseGrants(facts, name)[unit]
  const hosts = all.filter((host) => grantOf(host) !== undefined)
  const [first] = hosts
  if (first === undefined)
    throw new Refusal('Usage', `no host in the context file lets its peer manage ${unit}`, {
      fix: advise('repair', 'add a host first', upstart`host add USER@HOST --manage ${unit}`)
    })
  const packages: Record<string, string> = {}
  // A package that some hosts lack is left out, because version 1 must not change any host.
  for (const one of grantOf(first)!.packages) {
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
  const [port] = first.facts.ports.filter((one) => hosts.every(({ facts }) => facts.ports.includes(one)))
  const notes = [
    port === undefined
      ? `${unit} listens on no TCP port that all hosts share, so write the "ready" hook yourself`
      : `the "ready" hook only tests whether port ${port} accepts connections; replace it with a test that the member has caught up`,
    ...(Object.keys(packages).length === 0
      ? [`${unit} belongs to no apt package, so later versions have to bring a "directory" and a "command"`]
      : []),
    ...(label === undefined
      ? []
      : [
          `${others.map((host) => host.name).join(', ')} will not run it; label the hosts that do with "${formatCommand(upstart`host add DESTINATION --set label+=${label}=yes`)}"`
        ])
  ]
  return { sources: writeFirstUnit({ version, name, unit, packages, port, label }), notes }
}
