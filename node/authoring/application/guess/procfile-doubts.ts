/** Finds the lines of a Procfile that may not start on the hosts, even after they have been adapted. */
import { statSync } from 'node:fs'
import { isAbsolute, join } from 'node:path'
import { isOfShell } from '../../../base/os/shell-line.ts'
import type { Framework } from './findings.ts'
import type { Project } from './project.ts'
import { listCalls } from './shell-edits.ts'

/** The programs that a host has, or that another note asks for. */
const USUAL: ReadonlySet<string> = new Set([
  ...'sh bash python3 node ruby bundle npm npx yarn pnpm bun'.split(' '),
  ...'awk basename cat chmod cp cut date dirname find grep head ln ls mkdir mv rm sed sleep tail tee touch tr'.split(
    ' '
  )
])
/** Unlike gunicorn and Puma, these servers do not all read the variable by themselves. */
const NEEDS_PORT = /-m (uvicorn|fastapi|flask|daphne|hypercorn|waitress)\b|\bmanage\.py (runserver)\b/
const SHELL_SCRIPT = /^#!.*\b(ba|da)?sh\b/

type Provider = Pick<Framework, 'provides' | 'pythonPath'>

const listPrograms = (line: string): string[] => (listCalls(line) ?? []).map(({ words }) => words[0]!.text)
const isProvided = (name: string, framework: Provider): boolean =>
  isOfShell(name) || USUAL.has(name) || framework.provides?.(name) === true

/** The lines of a script are not adapted, because the file is shipped as it is. */
function doubtScript(project: Project, path: string, framework: Provider): string | undefined {
  const text = project.readScript(path)
  if (!path.endsWith('.sh') && !SHELL_SCRIPT.test(text)) return undefined
  const programs = text.replaceAll('\\\n', ' ').split('\n').flatMap(listPrograms)
  const unknown = [...new Set(programs)].filter((name) => /^[a-z][\w.-]*$/.test(name) && !isProvided(name, framework))
  if (unknown.length === 0) return undefined
  return `${path} runs ${unknown.join(' and ')}, which the hosts may not have in their PATH`
}

function doubtProgram(
  project: Project,
  [name = '', script = '', inner = '']: string[],
  framework: Provider
): string | undefined {
  const isShell = /^(ba)?sh$/.test(name)
  if (isShell && script === '-c') return doubtLine(project, '', inner, framework)
  if (/^[\w./-]+\.(sh|py)$/.test(script) && !project.has(script)) return `${script} is not in this directory`
  if (isShell) return doubtScript(project, script, framework)
  if (isProvided(name, framework)) return undefined
  if (!name.includes('/')) return `the hosts may not have ${name} in their PATH`
  if (isAbsolute(name)) return `the hosts may not have ${name}`
  if (project.find(name) === undefined) return `${name} is not in this directory`
  if ((statSync(join(project.directory, name)).mode & 0o100) === 0) return `${name} is not executable`
  if (/^#!.*\bpython\s/.test(project.readScript(name)))
    return `${name} asks for python, and many hosts have only python3`
  return doubtScript(project, name, framework)
}

/** Returns why a line may fail, or undefined if no reason is known. */
export function doubtLine(project: Project, type: string, line: string, framework: Provider): string | undefined {
  const calls = listCalls(line)
  if (calls === undefined) return 'its shell syntax was not understood'
  const [, module, command] = NEEDS_PORT.exec(line.slice(calls.at(-1)?.words[0]?.start)) ?? []
  const server = module ?? command
  if (type === 'web' && server !== undefined && !/\$\{?PORT\b/.test(line)) return `${server} is not given $PORT`
  if (/\bPYTHONPATH=(?!\S*(\$\{?PYTHONPATH|packages))/.test(line)) return 'its PYTHONPATH lacks the installed packages'
  const commands = calls.map(({ words }) => words.map(({ text }) => text))
  const { pythonPath } = framework
  if (pythonPath !== undefined && commands.some(([name]) => name === 'cd'))
    return `PYTHONPATH misses the packages after "cd". Begin the line with 'export PYTHONPATH="$PWD/${pythonPath}" &&', and check the paths in "data"`
  return commands.map((words) => doubtProgram(project, words, framework)).find((why) => why !== undefined)
}
