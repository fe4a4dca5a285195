/** Tells the operator how the rollback of a version with its own scheduling function will proceed, and ends its turns on request (SPEC S64). */

import { Refusal, UsageRefusal } from '../../../src/errors.ts'
import { formatCount, formatSome } from '../../../src/format.ts'
import { advise, upstart } from '../../../src/remedy.ts'
import type { Signer } from '../../../src/trust/keys.ts'
import { hasRole } from '../../../src/trust/root.ts'
import { signStatement } from '../../../src/trust/signed-metadata.ts'
import type { Trust } from '../../../src/trust/trust.ts'
import type { ClassUpgrade, Manifest } from '../../../src/upgrade/manifest.ts'
import { undoesFunction } from '../../../src/upgrade/rollback-turns.ts'
import { findMembers } from '../../peer/status/remedies/server-rollback.ts'
import { namesIn } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus, Status } from '../../peer/status/report/status.ts'
import { listAbsentMembers, listRostersOf } from '../../peer/status/rollout/rollback-turns.ts'
import { askYesOrNo, printMessage, type Terminal } from '../command-output.ts'
import { expiry } from '../options.ts'
import { STATEMENT_DEFAULTS, sequenceAt } from '../rollout/statement.ts'

export interface TurnsPlan {
  readonly text: string
  /** Whether the operator has asked to go without turns that the peers would otherwise take. */
  readonly isHastened?: true
  readonly warnings: readonly string[]
}

const isRolling = ({ schedule }: ClassUpgrade): boolean => schedule.constraints.some(({ kind }) => kind === 'rolling')

/** Returns undefined if the undone version has no function that the rollback would drop. */
export function planTurns(
  status: Status,
  undone: { hash: string; content: Manifest },
  rollback: Manifest,
  wantsTurns: boolean
): TurnsPlan | undefined {
  const { version, classes } = undone.content
  const affected = rollback.classes.filter((upgrade) => {
    const before = classes.find(({ to }) => to === upgrade.from)
    if (before === undefined) return false
    return undoesFunction({ upgrade, entry: { manifest: rollback } }, { version, upgrade: before, entry: undone })
  })
  if (affected.length === 0) return undefined
  const objects = status.log
    .find(({ hash }) => hash === undone.hash)!
    .classes.filter(({ name }) => affected.some(({ from }) => from === name))
  const hosts = [...new Set(objects.flatMap(({ object }) => findMembers(status, object)))]
  const opening = `the rollback does not run the scheduling function of version ${version}`
  // Peers of all releases obey this constraint, and no command overrides it.
  if (affected.every(isRolling) && status.rosters.length > 0)
    return { text: `${opening}, but keeps its constraint "rolling"`, warnings: [] }
  if (!wantsTurns)
    return { text: `${opening} and takes no turns, so all peers may stop at once`, warnings: [], isHastened: true }
  const ending = `"upstart hasten ${rollback.version}" ends the turns later`
  return { text: `${opening}; ${describeTurns(status, hosts)}; ${ending}`, warnings: listWarnings(status, hosts) }
}

function describeTurns(status: Status, hosts: readonly PeerStatus[]): string {
  const rosters = listRostersOf(status, hosts)
  const byPace = 'go a few at a time, which is best effort because no roster lists them'
  if (rosters.length === 0) return `the peers ${byPace}`
  const groups = `${rosters.length === 1 ? 'group' : 'each of the groups'} ${formatSome(rosters.map(({ group }) => group))}`
  const byPermit = `the members of ${groups} go one at a time, by permit`
  const areAllListed = hosts.every(({ peer }) => rosters.some(({ members }) => members.includes(peer)))
  return areAllListed ? byPermit : `${byPermit}, and the other peers ${byPace}`
}

function listWarnings(status: Status, hosts: readonly PeerStatus[]): string[] {
  const absent = listAbsentMembers(status, hosts)
  if (absent.length === 0) return []
  return [
    `${namesIn(status, absent)} cannot be reached, and a group takes no turn while a member is down; --no-turns lets all peers go at once`
  ]
}

/** A script cannot be asked, and has asked for the rollback. @throws Refusal if the operator does not agree */
export async function announceTurns(
  { text, warnings }: TurnsPlan,
  terminal: Terminal,
  { name, append, undoOnFailure }: { name: string | undefined; append?: boolean; undoOnFailure?: boolean }
): Promise<void> {
  printMessage(terminal, text)
  for (const warning of warnings) printMessage(terminal, `warning: ${warning}`)
  if (warnings.length === 0 || undoOnFailure === true) return
  if ((await askYesOrNo(terminal, 'Roll back in turns anyway?')) !== false) return
  const words = [name ?? [], append === true ? '--append' : []].flat()
  throw new UsageRefusal('NotConfirmed', 'the rollback was not signed', {
    fix: advise('roll-back', 'to let all peers go at once, run', upstart`undo ${[...words, '--no-turns']}`)
  })
}

/**
 * Divides the keys of `--no-turns` between the rollback and its `hasten`, because a document must have no signature of another role.
 * @throws Refusal if the plan needs operator keys that are missing
 */
export function divideKeys(
  { root }: Trust,
  keys: readonly Signer[],
  plan: TurnsPlan | undefined
): { release: Signer[]; operator: Signer[] } {
  const operator = keys.filter(({ keyid }) => hasRole(root, 'operator', keyid))
  const release = keys.filter((one) => hasRole(root, 'targets', one.keyid) || !operator.includes(one))
  if (plan?.isHastened !== true) return { release, operator: [] }
  const { threshold } = root.metadata.signed.roles['operator']!
  if (operator.length >= threshold) return { release, operator }
  throw new Refusal(
    'UnderThreshold',
    `--no-turns also needs ${formatCount(threshold, 'operator key')}, so nothing was signed`,
    {
      fix: 'add --sign KEYFILE, or roll back in turns and let the operators run "upstart hasten"'
    }
  )
}

export function signHasten({ fleet }: Trust, target: string, keys: readonly Signer[]): Uint8Array {
  const now = Date.now()
  const { note, expires } = STATEMENT_DEFAULTS
  return signStatement(
    { format: 1, fleet, sequence: sequenceAt(now), note, what: 'hasten', target },
    expiry(expires, now),
    keys
  )
}
