/** Formats text for a terminal: tables, wrapped or truncated lines, times, sizes and colours. */
import { styleText } from 'node:util'
import { formatElapsed } from '../../../src/schedule/duration.ts'

const mapLines = (text: string, change: (line: string) => string): string => text.split('\n').map(change).join('\n')

/** Formats a table in which each column is as wide as its widest cell. The last column is not padded. */
export function table(rows: readonly (readonly string[])[]): string {
  const widths = (rows[0] ?? []).map((_, column) => Math.max(...rows.map((row) => row[column]?.length ?? 0)))
  return rows
    .map((row) =>
      row.map((cell, column) => (column === row.length - 1 ? cell : cell.padEnd(widths[column]!))).join('  ')
    )
    .map((line) => line.trimEnd())
    .join('\n')
}

/** If less than this width is left for the last column, it is printed below its row. */
const NARROWEST_COLUMN = 32

/** Formats a table whose last column wraps instead of being truncated. */
export function wrappedTable(rows: readonly (readonly string[])[], columns: number): string {
  const starts = table(rows.map((row) => [...row.slice(0, -1), '|'])).split('\n')
  return rows
    .map((row, at) => {
      const start = starts[at]!.slice(0, -1)
      const last = row.at(-1)!
      const room = columns - start.length
      if (last.length <= room || last === '') return `${start}${last}`.trimEnd()
      if (room < NARROWEST_COLUMN) return `${start.trimEnd()}\n${wrapped(`    ${last}`, columns)}`
      return start + wrapped(last, room).replaceAll('\n', `\n${' '.repeat(start.length)}`)
    })
    .join('\n')
}

/** Truncates each line to the terminal width. Wrapping would break the layout of a table. */
export const cut = (text: string, columns: number): string =>
  mapLines(text, (line) => (line.length <= columns ? line : `${line.slice(0, columns - 1)}…`))

/** Truncates text to `rows` lines. The last line then says how many lines were omitted. */
export function heightCut(text: string, rows: number): string {
  const lines = text.split('\n')
  if (lines.length <= rows) return text
  const kept = Math.max(1, rows - 1)
  return [...lines.slice(0, kept), `… and ${lines.length - kept} more lines (enlarge the window to see them)`].join(
    '\n'
  )
}

export const oneLine = (text: string): string => text.replace(/\s*[\r\n\u2028\u2029]+\s*/g, ' ').trim()

/** Returns a copy of plain data with every string collapsed to one line, so that user input cannot break a table or a sentence. */
export function inOneLine<Plain>(data: Plain): Plain {
  if (typeof data === 'string') return oneLine(data) as Plain
  if (Array.isArray(data)) return data.map(inOneLine) as Plain
  if (typeof data !== 'object' || data === null) return data
  const entries = Object.entries(data).map(([key, value]) =>
    // The first line of a description is its title.
    key === 'description' ? [key, oneLine(String(value).trim().split('\n')[0]!)] : [key, inOneLine(value)]
  )
  return Object.fromEntries(entries) as Plain
}

/** Wraps lines at word boundaries. Continuation lines are indented by two more spaces. */
export function wrapped(text: string, columns: number): string {
  return mapLines(text, (line) => wrappedLine(line, columns))
}

function wrappedLine(line: string, columns: number): string {
  if (line.length <= columns) return line
  const indent = ' '.repeat(line.length - line.trimStart().length)
  const lines = [indent]
  for (const word of line.trim().split(' ')) {
    const last = lines.at(-1)!
    const next = last.trim() === '' ? last + word : `${last} ${word}`
    if (next.length <= columns || last.trim() === '') lines[lines.length - 1] = next
    else lines.push(`${indent}  ${word}`)
  }
  return lines.join('\n')
}

/** Formats an elapsed time together with its start, such as '4m (since 2026-11-23 18:40:01Z)'. */
export function sinceWhen(sinceMs: number, nowMs: number): string {
  const when = new Date(sinceMs)
    .toISOString()
    .replace('T', ' ')
    .replace(/\.\d+Z$/, 'Z')
  return `${formatElapsed(Math.max(0, nowMs - sinceMs))} (since ${when})`
}

const BAR = 24

/** Draws a progress bar. @param share the completed fraction, from 0 to 1 */
export function bar(share: number): string {
  const full = Math.round(Math.min(1, Math.max(0, share)) * BAR)
  return `${'█'.repeat(full)}${'░'.repeat(BAR - full)}`
}

/** The colours of output lines, chosen by the first pattern that matches. Colour never carries information that the text does not. */
const COLOURS: readonly [pattern: RegExp, colour: Parameters<typeof styleText>[0]][] = [
  [/^[A-Z]+( {2,}[A-Z][A-Z\d ]*)+$|: steps to version \d+$|^\d+ things? needs? you /, 'bold'],
  [
    /^upstart: |^cause: |^wrong: |^waits for you: |^BAD |^violates |^FORK |^ROOT .* EXPIRED|^alarm |^problem: |^failed: |^ {2}halted |FAILED|went back|rolled back|: failed at /,
    'red'
  ],
  [
    /^look |^not checked: |^changed: |^interrupted: |^asks |^paused: |^lock |^note: |^it is leaving|^it has not joined|^its ticket|^warning: | {2}(waiting: |waits |paused by )/,
    'yellow'
  ],
  [/ {2}(warming|draining|transforming|proving|activating|returning)(:|$)|^ {2}now /, 'cyan'],
  [/^ok: |^nothing needs you|^nothing wrong |^next: /, 'green']
]

export const coloured = (text: string): string =>
  mapLines(text, (line) => {
    const colour = COLOURS.find(([pattern]) => pattern.test(line))?.[1]
    return colour === undefined ? line : styleText(colour, line, { validateStream: false })
  })
