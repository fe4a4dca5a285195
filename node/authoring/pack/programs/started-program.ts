/**
 * Determines which program a command starts, and whether that program is in the bundle (SPEC Y1). If the command starts a
 * program that is installed on the host, a new version does not change the code that runs. Only the shell knows for certain
 * what a command line runs, so the result is only used for advice.
 */
import { basename, isAbsolute } from 'node:path'

const WORDS = /(?:[^\s'"\\]|\\.|'[^']*'|"(?:\\.|[^"\\])*")+/g

/** Splits a command line into words, handling quotes as systemd and shells do. */
export const wordsOf = (text: string): string[] =>
  (text.match(WORDS) ?? []).map((word) =>
    word.replace(
      /'([^']*)'|"((?:\\.|[^"\\])*)"|\\(.)/g,
      (_, plain, escaped, one) => plain ?? one ?? escaped.replace(/\\([\\"$`])/g, '$1')
    )
  )

const INTERPRETER = /^(node|nodejs|python|ruby|php|perl|java|deno|bun|sh|bash|dash)[\d.]*$/
const SHELL = /^(sh|bash|dash)$/
/** Wrapper commands. A wrapper runs the program whose name follows the wrapper's options. */
const WRAPPER = /^(exec|env|nice|nohup|ionice|stdbuf|systemd-socket-activate)$/
const BEFORE_PROGRAM = /^([A-Za-z_]\w*=|-|\d+$|[\d.]+:)/

export const isInterpreter = (word: string): boolean => INTERPRETER.test(basename(word))

export interface Started {
  /** The word that names the code: the program itself, or the script or module that an interpreter runs. */
  code: string
  kind: 'program' | 'script' | 'module'
}

/**
 * Finds the code that a command starts.
 * @param command a list of words, or a shell command line
 * @returns undefined if the command names no code, or names it only through a variable
 */
export function findStarted(command: string | readonly string[]): Started | undefined {
  const all = typeof command === 'string' ? lastCommandOf(command) : command
  const at = all.findIndex((word) => !WRAPPER.test(basename(word)) && !BEFORE_PROGRAM.test(word))
  const [program, ...args] = at < 0 ? [] : all.slice(at)
  if (program === undefined || program.includes('$')) return undefined
  if (!isInterpreter(program)) return { code: program, kind: 'program' }
  const first = args.findIndex((word) => !word.startsWith('-'))
  const option = args[first - 1] ?? ''
  const code = args[first]
  if (code === undefined) return undefined
  if (SHELL.test(basename(program)) && /^-[a-z]*c$/.test(option)) return findStarted(code)
  if (['-c', '-e', '-p'].includes(option) || code.includes('$')) return undefined
  return { code, kind: option === '-m' ? 'module' : 'script' }
}

/** Returns the words of the last command on a line, which is the command that keeps running. */
function lastCommandOf(line: string): string[] {
  const words = wordsOf(line.trim().replaceAll(/(?<!\\)\n/g, ' ; '))
  return words.slice(words.findLastIndex((word) => word === '&&' || word.endsWith(';')) + 1)
}

/**
 * Returns a note for the author if the command starts code that is installed on the host.
 * @param files the paths of the bundled files, relative to the directory in which the command runs
 */
export function adviseOnHostCode(
  command: string | readonly string[],
  files: readonly string[],
  { isApplication = false } = {}
): string | undefined {
  const { code, kind } = findStarted(command) ?? {}
  if (code === undefined) return undefined
  // A module such as gunicorn only serves the application's own code.
  if (isApplication && kind === 'module') return undefined
  const names = kind === 'module' ? [code.split('.')[0], `${code}.py`] : []
  const isBundled =
    kind === 'module'
      ? files.some((path) => path.split('/').some((name) => names.includes(name)))
      : !isAbsolute(code) && (kind === 'script' || code.includes('/'))
  if (isBundled) return undefined
  const twin = files.find((path) => basename(path) === basename(code))
  if (isApplication && twin === undefined)
    return `the command starts ${code}, which is installed on each host, so a release does not change it. To ship that program, put it into the application's directory with "build" and "include", and write its path in "command"`
  const fix =
    twin === undefined
      ? 'To upgrade the program through the fleet, add it to the bundle and refer to it by a path that begins with "./"'
      : `The bundle has a file with the same name. To run that file, write ./${twin} in "command"`
  return `the command starts ${code}, which is installed on each host and is not part of the bundle, so a new version does not change it. ${fix}`
}
