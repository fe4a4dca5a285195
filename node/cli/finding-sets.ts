/**
 * Short names for sets of findings, such as `19-findings@5d1c08e2` (SPEC L24). A name has a hash of the ids, so it never covers a
 * finding that turns up later. `accept` replaces it with those ids before it signs. Only text for people has such names,
 * because programs and earlier releases read the ids from the status.
 */

import { sha256 } from '../../src/canonical-json.ts'
import type { RemedyCommand } from '../../src/remedy.ts'
import { listOpenFindings, listRehearsals, sortFindings } from '../operator/status/rehearsal-status.ts'
import type { Status } from '../operator/status/status.ts'

const MAX_LISTED_LENGTH = 100
const HASH_LENGTH = 8
const NAME = /^(\d+)-findings?@\w*$/
/** The released id of a failed start lists all versions that are served, which reads as if those had failed. */
const MISLEADING = ':start:of:versions:'

function nameSet(ids: readonly string[]): string {
  const hash = sha256(JSON.stringify(ids.toSorted())).slice(0, HASH_LENGTH)
  return `${ids.length}-finding${ids.length === 1 ? '' : 's'}@${hash}`
}

export const isSetName = (argument: string): boolean => NAME.test(argument)

/** Shortens a command that accepts the findings of a status. Any other command stays as it is. */
export function abbreviateAcceptance(command: RemedyCommand): RemedyCommand {
  const { argv } = command
  const first = argv.indexOf('--only') + 1
  if (argv[1] !== 'accept' || first === 0) return command
  const end = argv.findIndex((word, at) => at >= first && word.startsWith('-'))
  const ids = argv.slice(first, end === -1 ? undefined : end)
  const listed = ids.join(' ')
  if (listed.length <= MAX_LISTED_LENGTH && !listed.includes(MISLEADING)) return command
  return { ...command, argv: argv.toSpliced(first, ids.length, nameSet(ids)) }
}

/** Returns the ids that a name stands for, or undefined if the peers do not report that set. They may have been accepted since. */
export function expandSetName(status: Pick<Status, 'peers'>, version: number, name: string): string[] | undefined {
  const count = Number(NAME.exec(name)?.[1])
  const rehearsals = listRehearsals(status, version)
  const ofPeers = rehearsals.map(({ result }) => result.ranked ?? [])
  const accepted = sortFindings(ofPeers.flat().filter((one) => one.accepted))
  for (const findings of [listOpenFindings(rehearsals), accepted, ...ofPeers])
    for (let at = 0; count > 0 && at + count <= findings.length; at++) {
      const ids = findings.slice(at, at + count).map(({ id }) => id)
      if (nameSet(ids) === name) return ids
    }
  return undefined
}
