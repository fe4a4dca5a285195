/** Turns the scripts of package.json into lines for the hosts, which have neither npm nor node_modules/.bin in their PATH. */
import { isOfShell, parseShellLine, type Word } from '../../../base/os/shell-line.ts'
import type { NodePackage } from './node-package.ts'
import { type Call, type Edit, editCalls, listCalls, renamePrograms } from './shell-edits.ts'

const BIN = 'node_modules/.bin/'
const MANAGERS = ['npm', 'yarn', 'pnpm']
const MAX_NESTING = 8

/** Returns the script or the program that a package manager is told to run, followed by its arguments. */
function withoutManager([manager, verb, ...rest]: readonly Word[]): Word[] {
  if (verb === undefined || ![...MANAGERS, 'npx'].includes(manager!.text)) return []
  return ['run', 'run-script', 'exec'].includes(verb.text) ? rest : [verb, ...rest]
}

/** Whether a line can stand between two `&&` without affecting its neighbours. */
function isChain(line: string): boolean {
  const commands = parseShellLine(line)
  if (commands === undefined || commands.slice(1).some(({ after }) => after !== '&&')) return false
  return listCalls(line)!.every(({ words }) => words[0]!.text === 'echo' || !isOfShell(words[0]!.text))
}

/** Returns the line of a script, with the scripts that npm runs before and after it. */
function expandScript(node: NodePackage, name: string, rest: string, depth: number): string {
  const { notes } = node.project
  const steps = [node.script(`pre${name}`), `${node.script(name)} ${rest}`.trim(), node.script(`post${name}`)]
  if (name === 'start' && /^(npm|yarn|pnpm)( run)? build$/.test(steps[0] ?? '')) {
    notes.add('the script "prestart" is not run on the hosts, because "build" does the same')
    steps[0] = undefined
  } else if (name === 'start' && steps[0] !== undefined)
    notes.add(
      '"command" begins with the script "prestart". If it compiles or migrates, move it to "build" or "migrate"'
    )
  const lines = steps.filter((step) => step !== undefined).map((step) => expandCalls(node, step, depth + 1))
  return lines.map((line) => (lines.length === 1 || isChain(line) ? line : `(${line})`)).join(' && ')
}

function expandCall(node: NodePackage, line: string, { words, prefix }: Call, depth: number): Edit | undefined {
  const [target, ...args] = withoutManager(words)
  if (target === undefined || target.text.startsWith('-')) return undefined
  const runsProgram = words[0]!.text === 'npx' || words[1]!.text === 'exec' || node.script(target.text) === undefined
  if (runsProgram) {
    const isKnown = node.programs.has(target.text)
    return isKnown ? { start: words[0]!.start, end: target.start, text: '' } : undefined
  }
  const sourceOf = (some: readonly Word[]): string => some.map(({ start, end }) => line.slice(start, end)).join(' ')
  const body = expandScript(node, target.text, sourceOf(args.filter(({ text }) => text !== '--')), depth)
  const start = (prefix[0] ?? words[0]!).start
  const end = words.at(-1)!.end
  const assignments = sourceOf(prefix.filter(({ text }) => text !== 'exec'))
  if (isChain(body) && listCalls(body)!.length === 1) return { start, end, text: `${assignments} ${body}`.trim() }
  const text = assignments === '' ? body : `export ${assignments} && ${body}`
  const isAlone = start === 0 && end === line.length
  return { start, end, text: isAlone || (isChain(line) && isChain(text)) ? text : `(${text})` }
}

/** Replaces each call of a package manager with what it would run. The depth is limited, because a script may call itself. */
const expandCalls = (node: NodePackage, line: string, depth: number): string =>
  depth > MAX_NESTING ? line : editCalls(line, (call) => expandCall(node, line, call, depth))

/** Whether a command finds its program without a search of node_modules/.bin, once a package's program has its path. */
function isDirect(node: NodePackage, { words: [program, ...args] }: Call): boolean {
  const name = program!.text.replace(BIN, '')
  if (name === 'node' || name === 'echo') return true
  // A program such as cross-env runs its argument.
  return node.programs.has(name) && !args.some(({ text }) => node.programs.has(text.split(' ')[0]!))
}

export function forNodeHosts(node: NodePackage, written: string): string {
  // Environment files are never shipped.
  const line = expandCalls(node, written, 0).replaceAll(/--env-file(?=[= ]\.env)/g, '--env-file-if-exists')
  if (/(^|[\s(])(npm|npx|yarn|pnpm|bun)\s|\$\{?npm_/.test(line))
    node.project.notes.add(`the hosts have no package manager for Node.js, so rewrite this line: ${line}`)
  if (node.programs.size === 0 && node.packages.length === 0) return line
  if (listCalls(line)?.every((call) => isDirect(node, call)) !== true)
    return `export PATH="$PWD/node_modules/.bin:$PATH" && ${line}`
  return renamePrograms(line, (name) => (node.programs.has(name) ? `${BIN}${name}` : undefined))
}

const IMPORTED = /(?<!\bimport type [^'"]*)(?:\bfrom|\bimport|\brequire)\s*\(?['"]([^'"]+)['"]/g
const splitNames = (text: string): string[] => text.match(/[\w@./-]+/g) ?? []

/** Lists the names of programs and modules in a line, and in the project's scripts that the line names. */
function listNames(node: NodePackage, line: string): string[] {
  return splitNames(line).flatMap((name) => {
    if (name.endsWith('.sh')) return splitNames(node.project.readCode(name))
    if (!/\.[cm]?[jt]s$/.test(name) || name.includes('node_modules/')) return [name]
    return [...node.project.readCode(name).matchAll(IMPORTED)].map(([, module]) => module!)
  })
}

/** Returns what a line needs of the development packages. A program of unknown origin may belong to one of them. */
export function listNeededTools(node: NodePackage, line: string): string[] {
  const names = listNames(node, line).map((name) => name.replace(/^(\.\/)?node_modules\/(\.bin\/)?/, ''))
  const isNamed = (tool: string): boolean =>
    names.some((name) => node.programs.get(name) === tool || `${name}/`.startsWith(`${tool}/`))
  const needed = node.tools.filter(isNamed)
  const isInventoried = node.tools.every((tool) => node.project.has(`node_modules/${tool}`))
  if (isInventoried) return needed
  const programs = (listCalls(line) ?? []).map(({ words }) => words[0]!.text)
  const isForeign = (name: string): boolean => !/^(node|sh|bash|env|mkdir|cp|rm)$|\//.test(name) && !isOfShell(name)
  return [...needed, ...programs.filter((name) => isForeign(name) && !node.programs.has(name))]
}
