/** Adapts the shell lines of a project to the hosts. A line that the parser does not understand stays as it is. */
import { parseShellLine, type Word, withoutAssignments } from '../../../base/os/shell-line.ts'
import type { Project } from './project.ts'

/** A command of a line. */
export interface Call {
  /** The program and its arguments. */
  words: Word[]
  /** The assignments and the `exec` in front of the program. */
  prefix: Word[]
}

/** Returns undefined if the line is not understood. */
export function listCalls(line: string): Call[] | undefined {
  return parseShellLine(line)?.flatMap((command) => {
    const named = withoutAssignments(command)
    const words = named[0]?.text === 'exec' ? named.slice(1) : named
    return words.length === 0 ? [] : [{ words, prefix: command.words.slice(0, -words.length) }]
  })
}

export interface Edit {
  start: number
  end: number
  text: string
}

export function editCalls(line: string, edit: (call: Call) => Edit | undefined): string {
  const edits = (listCalls(line) ?? []).flatMap((call) => edit(call) ?? [])
  return edits.reduceRight((edited, { start, end, text }) => edited.slice(0, start) + text + edited.slice(end), line)
}

export function renamePrograms(line: string, rename: (name: string) => string | undefined): string {
  return editCalls(line, ({ words }) => {
    const text = rename(words[0]!.text)
    return text === undefined ? undefined : { ...words[0]!, text }
  })
}

const FIXED_PORT = /(?<=(?:^|\s)(?:PORT=|(?:--port|-p)[ =]|(?:--bind|-b)[ =][\w.]*:))\d{2,5}(?=\s|$)/g

/** Makes the last command of a line listen on the port that the peer chooses. */
export function withPortVariable(project: Project, line: string): string {
  const last = listCalls(line)?.at(-1)
  if (last === undefined) return line
  const { start } = last.prefix[0] ?? last.words[0]!
  const edited = line.slice(start).replaceAll(FIXED_PORT, (port) => {
    project.notes.add(`"command" has $PORT in place of the fixed port ${port}`)
    return '$PORT'
  })
  return line.slice(0, start) + edited
}
