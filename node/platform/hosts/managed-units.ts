/** Reads the systemd units of a host over ssh, and writes root's list of the units that its peer may manage. */

import { isDeepStrictEqual } from 'node:util'
import { errorMessage } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { advise, system, upstart } from '../../../src/remedy.ts'
import { type Grant, parseEntries, parseGrant } from '../servers/root-agent/grants.ts'
import { ACCOUNT_NAME, PACKAGE_NAME, UNIT_NAME } from '../servers/root-agent/requests.ts'
import { isDynamicId, PRIVILEGED_GROUPS } from '../servers/root-agent/systemd.ts'
import type { RemoteHost, UnitFacts } from './remote-host.ts'

export interface ManageOptions {
  manage?: string[]
  hookUser?: string
  package?: string[]
}

/** Accepts a name without its suffix, as systemctl does. @throws Refusal Usage unless a peer could manage a unit of this name */
export function parseUnitName(text: string): string {
  const name = /\.(service|socket|target|timer|mount|path|slice|scope)$/.test(text) ? text : `${text}.service`
  if (!UNIT_NAME.test(name) || name.endsWith('@.service'))
    throw new Refusal('Usage', `--manage ${text} is not the name of a service unit`, {
      fix: 'write it like redis-server.service or postgresql@15-main.service'
    })
  if (/^upstart-(peer|agent)/.test(name))
    throw new Refusal('Usage', `a peer cannot manage ${name}`, {
      fix: advise('repair', 'to update the peer itself, run', upstart`host update`)
    })
  return name
}

/** Returns the units that the options name. @throws Refusal Usage */
export function parseManaged({ manage = [], hookUser, package: packages = [] }: ManageOptions): string[] {
  if (manage.length !== 1 && (hookUser !== undefined || packages.length > 0))
    throw new Refusal('Usage', '--hook-user and --package apply to a single unit', {
      fix: 'pass --manage once, and run the command again for each other unit'
    })
  if (hookUser !== undefined && !ACCOUNT_NAME.test(hookUser))
    throw new Refusal('Usage', `--hook-user ${hookUser} is not the name of an account`)
  const wrong = packages.find((name) => !PACKAGE_NAME.test(name))
  if (wrong !== undefined)
    throw new Refusal('Usage', `--package ${wrong} is not the name of a package`, {
      fix: 'pass a name without a version'
    })
  return [...new Set(manage.map(parseUnitName))]
}

/** @throws Refusal if root's file is damaged, so that it is never replaced by accident */
export function parseGrants({ grants }: Pick<UnitFacts, 'grants'>, host: string): Record<string, Grant> {
  try {
    const entries = Object.entries(parseEntries(grants ?? '{}'))
    return Object.fromEntries(entries.map(([unit, entry]) => [unit, parseGrant(unit, entry)]))
  } catch (cause) {
    throw new Refusal('HostFailed', `on ${host}, ${errorMessage(cause)}`, { fix: 'correct that file', cause })
  }
}

/**
 * Decides what a host's peer may do with a unit. An existing entry is only extended, because its owner may have edited it.
 * @throws Refusal Usage if the unit does not exist, or if its hooks would have no unprivileged account
 */
export function planGrant(unit: string, host: string, facts: UnitFacts, options: ManageOptions): Grant {
  if (facts.loadState !== 'loaded')
    throw new Refusal('Usage', `systemd on ${host} reports ${unit} as ${facts.loadState}`, {
      fix:
        facts.loadState === 'masked'
          ? advise('repair', 'unmask it', system`systemctl unmask ${unit}`, { at: 'host', peer: null, name: host })
          : 'check the name with "systemctl list-units --type service"'
    })
  if (facts.id !== unit)
    throw new Refusal('Usage', `${unit} is an alias on ${host}`, { fix: `pass --manage ${facts.id}` })
  const present = Object.entries(parseGrants(facts, host)).find(([name]) => name === unit)?.[1]
  const hookUser = options.hookUser ?? present?.hookUser
  const problem = describeUnfitAccount(unit, host, facts, hookUser)
  if (problem !== undefined)
    throw new Refusal('Usage', problem, { fix: 'name an unprivileged account for hooks with --hook-user ACCOUNT' })
  const packages = [...new Set([...(present?.packages ?? facts.ownPackages), ...(options.package ?? [])])].sort()
  return { packages, ...(hookUser === undefined ? {} : { hookUser }) }
}

/** Reads a unit together with the account that will run its hooks, which an existing entry may name. */
export async function inspectManaged(
  remote: RemoteHost,
  unit: string,
  host: string,
  { hookUser }: ManageOptions
): Promise<UnitFacts> {
  const facts = await remote.inspectUnit(unit, hookUser)
  const stored = hookUser === undefined ? parseGrants(facts, host)[unit]?.hookUser : undefined
  return stored === undefined ? facts : await remote.inspectUnit(unit, stored)
}

/** Says why the agent would refuse the account for hooks. */
function describeUnfitAccount(
  unit: string,
  host: string,
  { accountIds, account }: UnitFacts,
  hookUser: string | undefined
): string | undefined {
  const [uid] = accountIds
  if (account?.isDynamic === true && (uid === undefined || isDynamicId(uid)))
    return `${unit} has DynamicUser=yes on ${host}, so its account disappears when the unit fails`
  if (uid === undefined || accountIds.includes(0))
    return hookUser === undefined
      ? `${unit} has no unprivileged user on ${host}, and hooks never run as root`
      : `${hookUser} is not an unprivileged account on ${host}`
  const name = hookUser ?? `the user of ${unit}`
  const group = account?.groups.find((one) => PRIVILEGED_GROUPS.has(one))
  if (group !== undefined) return `${name} is in the privileged group ${group} on ${host}`
  return account?.hasSudo === true ? `${name} can become root with sudo on ${host}` : undefined
}

/** Adds entries to root's file, and enables the agent's socket. */
export async function writeGrants(remote: RemoteHost, host: string, added: ReadonlyMap<string, Grant>): Promise<void> {
  const facts = await remote.inspectAgent()
  const present = parseGrants(facts, host)
  const grants = { ...present, ...Object.fromEntries(added) }
  if (!isDeepStrictEqual(grants, present)) await remote.writeGrants(`${JSON.stringify(grants, null, 2)}\n`)
  await remote.enableAgent()
}
