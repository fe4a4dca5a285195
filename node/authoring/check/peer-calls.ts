/** Reads from a class's declarations whether it calls other peers, and whether a number in `calls` looks outdated. */
import { formatSome } from '../../../src/format.ts'
import { isReplicated } from '../scaffold/replicated-scaffold.ts'
import type { ChainPlan, PlannedVersion } from './chain-input.ts'

export interface PeerCalls {
  /** Whether the class or an adapter declares calls. */
  callsPeers: boolean
  notes: string[]
}

export function describePeerCalls({ versions, target }: ChainPlan): PeerCalls {
  const next = versions[target]
  if (next === undefined) return { callsPeers: false, notes: [] }
  const { upgrade } = next
  const callers = [upgrade, upgrade.future, upgrade.past === 'subtype' ? null : upgrade.past]
  return {
    callsPeers: callers.some((one) => Object.keys(one?.interface.calls ?? {}).length > 0),
    notes: noteOlderCalls(next, versions)
  }
}

/** Calling one's own service at an older version is allowed, but often the author has only forgotten to raise the number. */
function noteOlderCalls(next: PlannedVersion, versions: readonly PlannedVersion[]): string[] {
  const { to, interface: declared } = next.upgrade
  // The members of a replicated class are meant to call the oldest version, and use only methods that all versions have.
  if (isReplicated(declared)) return []
  const number = declared.calls[to] ?? next.version
  const called = versions.findLast(({ version }) => version <= number)
  if (called === undefined) return []
  const names = Object.keys(next.methods)
  const lacking = names.filter((name) => !Object.hasOwn(called.methods, name))
  const changed = names.filter((name) => !lacking.includes(name) && typesOf(called, name) !== typesOf(next, name))
  const differences = [
    ...(lacking.length === 0 ? [] : [`lacks ${formatSome(lacking)}`]),
    ...(changed.length === 0 ? [] : [`declares other types for ${formatSome(changed)}`])
  ]
  if (differences.length === 0) return []
  return [
    `${to} calls its own service at version ${number}, which ${differences.join(' and ')}. If these calls are written for version ${next.version}, set ${to}: ${next.version} in "static calls"`
  ]
}

function typesOf({ methods }: PlannedVersion, name: string): string {
  const { parameters = [], result } = methods[name] ?? {}
  return JSON.stringify([parameters.map(({ type }) => type), result])
}
