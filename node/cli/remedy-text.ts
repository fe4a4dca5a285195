/** Renders a remedy for a terminal. */

import { sha256 } from '../../src/canonical-json.ts'
import { describeSteps, formatCommand, type Remedy, type RemedyCommand } from '../../src/remedy.ts'
import { wrapped } from '../base/os/text-layout.ts'

const MAX_LISTED_LENGTH = 100
const HASH_LENGTH = 8
/** The released id of a failed start lists all versions that are served, which reads as if those had failed. */
const MISLEADING = ':start:of:versions:'

/**
 * Names a set of findings, such as `19-findings@5d1c08e2` (SPEC L24). A name has a hash of the ids, so it never covers a
 * finding that turns up later. `accept` replaces it with those ids before it signs. Only text for people has such names,
 * because programs read the ids from the status.
 */
export function nameSet(ids: readonly string[]): string {
  const hash = sha256(JSON.stringify(ids.toSorted())).slice(0, HASH_LENGTH)
  return `${ids.length}-finding${ids.length === 1 ? '' : 's'}@${hash}`
}

/** Shortens a command that accepts the findings of a status. Any other command stays as it is. */
function abbreviateAcceptance(command: RemedyCommand): RemedyCommand {
  const { argv } = command
  const first = argv.indexOf('--only') + 1
  if (argv[1] !== 'accept' || first === 0) return command
  const end = argv.findIndex((word, at) => at >= first && word.startsWith('-'))
  const ids = argv.slice(first, end === -1 ? undefined : end)
  const listed = ids.join(' ')
  if (listed.length <= MAX_LISTED_LENGTH && !listed.includes(MISLEADING)) return command
  return { ...command, argv: argv.toSpliced(first, ids.length, nameSet(ids)) }
}

/**
 * Gives each step a line of its own. A command is never wrapped, because it could then not be copied.
 * @param label what precedes the first line, including its indentation. The other lines are aligned with the first.
 */
export function remedyLines(remedy: Remedy, columns: number, label: string): string[] {
  const room = columns - label.length
  const lines = remedy.flatMap((one) =>
    describeSteps(one).flatMap(({ words, command }, at) => {
      const indent = at === 0 ? '' : '  '
      const text = wrapped(indent + words.trimEnd(), room).split('\n')
      if (command === null) return text
      const line = formatCommand(abbreviateAcceptance(command))
      const joined = `${text.at(-1)}${words === '' ? '' : ' '}${line}`
      return joined.length <= room ? text.with(-1, joined) : [...text, `${indent}  ${line}`]
    })
  )
  return lines.map((line, at) => `${at === 0 ? label : ' '.repeat(label.length)}${line}`)
}
