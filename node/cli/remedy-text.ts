/** Renders a remedy for a terminal. */

import { describeSteps, formatCommand, type Remedy } from '../../src/remedy.ts'
import { wrapped } from '../os/text-layout.ts'
import { abbreviateAcceptance } from './finding-sets.ts'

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
