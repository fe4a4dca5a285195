/**
 * Decides whether a member of a cluster may still be downgraded (SPEC X8).
 *
 * The rules of the current version are not the only rules that apply. Every version that has run on the member's data counts,
 * because a rollback may span several versions, or follow a repair. `restricted` in the object's state lists those versions.
 *
 * Some downgrades need a *witness*, which is a member that knows of the rollback and has not kept the version that is being
 * rolled back. A witness never starts that version, so the witness proves that the cluster is still mixed and that `finish` has
 * not run on any member.
 */
import { finishTarget } from '../../../statements/statement.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import type { ObjectState } from '../../protocol/lifecycle.ts'
import type { FutureSosOwner } from '../objects/future-sos.ts'
import type { OtherMember } from '../rollout-components.ts'

/** The maximum length of the stored list. A rollback spans a few versions at most. */
const MAX_RESTRICTED = 32

type Owner = Pick<FutureSosOwner, 'state' | 'host'>

/** Returns the entry hashes of the versions that restrict downgrades once `committed` has run on the data. */
export function listRestricted({ state, host }: Owner, committed: LineageVersion): ObjectState['restricted'] {
  const older = decodeVersion(committed.upgrade).downgradeTo ?? committed.version
  const kept = (state.restricted ?? []).filter((hash) => (host.log.get(hash)?.version ?? 0) <= older)
  const { server } = decodeVersion(committed.upgrade)
  const isRestricted = server?.undo !== undefined || server?.finish === true
  return (isRestricted ? [...kept, committed.entry.hash] : kept).slice(-MAX_RESTRICTED)
}

/** Returns `joinedAfter` for a member that installs `first` on empty data. */
export function findJoinedAfter({ state, host }: Owner, first: LineageVersion): number | undefined {
  const versions = host.log.schemaOf(first.entry.hash).versions(state.object)
  const earlier = versions.filter(({ version }) => version < first.version)
  return earlier.findLast(({ upgrade }) => {
    const { server } = decodeVersion(upgrade)
    return server?.undo === 'while-mixed' || server?.finish === true
  })?.version
}

/** Returns the installed rollback if this member is a witness for every version that it undoes. */
export function findWitnessed({ state, host }: Owner): number | undefined {
  const { rolledBack, joinedAfter, current, object } = state
  if (rolledBack === undefined || joinedAfter === undefined) return rolledBack
  const rollback = host.log.schemaOf(current!.entry).at(object, rolledBack)
  const older = decodeVersion(rollback?.upgrade)?.downgradeTo ?? 0
  return joinedAfter <= older ? rolledBack : undefined
}

/**
 * Returns a clause that says why this member must not install `target`. Returns undefined if the member may install it, or if
 * `target` is not a rollback.
 */
export function forbidDowngrade(owner: Owner, target: LineageVersion): string | undefined {
  const older = decodeVersion(target.upgrade).downgradeTo
  if (older === undefined) return undefined
  const { state, host } = owner
  for (const hash of state.restricted?.toReversed() ?? []) {
    const version = host.log.get(hash)?.version ?? 0
    if (version <= older) continue
    const server = decodeVersion(host.log.schemaOf(hash).at(state.object, version)?.upgrade)?.server
    if (server?.undo === 'never') return `the author of version ${version} has ruled out a downgrade`
    if (state.finished === hash) return `version ${version} is finished`
    const isGivenUp = server?.finish === true && host.statements.approved(finishTarget(hash))
    if (server?.undo !== 'while-mixed' && !isGivenUp) continue
    if (host.otherMembers(state.object).some((member) => isWitness(owner, member, version, target.version))) continue
    const rule = isGivenUp
      ? `"upstart finish ${version}" has been run`
      : `version ${version} can be undone only while the cluster runs mixed versions`
    return `${rule}, and no member is known to run the older version`
  }
  return undefined
}

function isWitness({ state }: Owner, { record, annex }: OtherMember, undone: number, rollback: number): boolean {
  const runs = record?.objects[state.object]?.version ?? 0
  if (runs === 0 || record!.head.version < rollback) return false
  if (runs < undone || annex.rolledBack?.[state.object] === rollback) return true
  // A member that joined late also runs the rollback, but that says nothing about the versions that the cluster ran before it joined.
  const joinedAfter = annex.joinedAfter?.[state.object] ?? undone
  return runs === rollback && joinedAfter < undone
}
