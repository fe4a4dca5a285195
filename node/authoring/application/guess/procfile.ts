/** Reads a Procfile: `web` is the command, and `release` is the migration. */
import { type Findings, guessed } from './findings.ts'
import type { Project } from './project.ts'
import { renamePrograms, withPortVariable } from './shell-edits.ts'

/** Returns the line of each process type. */
export function readProcesses(project: Project): Map<string, string> {
  const processes = new Map<string, string>()
  for (const [at, line] of project.read('Procfile').split('\n').entries()) {
    const [, type, command] = /^([\w-]+)\s*:\s*(\S.*)$/.exec(line.trim()) ?? []
    if (type !== undefined) processes.set(type, command!)
    else if (!/^\s*(#|$)/.test(line)) project.noteUnread(`line ${at + 1} of the Procfile`, 'it is not "type: command"')
  }
  return processes
}

/** @param hasCommand whether the user has given the command, which replaces the web process */
export function fromProcfile(project: Project, forHosts: (line: string) => string, hasCommand: boolean): Findings {
  const processes = readProcesses(project)
  const lineOf = (type: string): string | undefined => {
    const line = processes.get(type)
    // A Procfile is written for bash, and the hosts run sh.
    return line && forHosts(renamePrograms(line, (name) => (name === 'source' ? '.' : undefined)))
  }
  const web = hasCommand ? undefined : lineOf('web')
  const others = [...processes].filter(([type]) => type !== 'web' && type !== 'release')
  return {
    guesses: guessed('Procfile', { command: web && withPortVariable(project, web), migrate: lineOf('release') }),
    notes: others.map(([type, line]) => `only the web process of the Procfile is run, and not ${type}: ${line}`)
  }
}
