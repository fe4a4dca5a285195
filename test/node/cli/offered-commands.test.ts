/** Tests that every command that a message suggests is valid, both in the source and in the remedies for a waiting peer. */

import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { parse } from '@babel/parser'
import type { Command } from 'commander'
import { programOf } from '../../../node/cli/command-line.ts'
import { CommandScope } from '../../../node/cli/command-scope.ts'
import { remediesOf } from '../../../node/peer/status/remedies/remedies.ts'
import { formatCommand, upstart } from '../../../src/remedy.ts'
import { noteOfHold } from '../../../src/statements/describe.ts'
import { WAIT_KINDS } from '../../../src/wait-kinds.ts'
import { assertRunnable, findParseError } from './command-parser.ts'
import { ADDRESS, assessed, FakeFleet } from './fake-fleet.ts'

const ROOT = resolve(import.meta.dirname, '../../..')
const FILES = globSync('{node,src,sim}/**/*.{ts,tsx}', { cwd: ROOT }).filter((path) => !path.endsWith('.d.ts'))
const program = programOf()
/** Words that follow the program's name in ordinary sentences, and are not commands. */
const PROSE = new Set(['that', 'upstart'])

/** Returns what is wrong with a command that a sentence mentions. Such a command need not be complete. */
function wrongWith(line: string): string | undefined {
  // The sentence may continue after the command, and the words after `--` belong to another program.
  const [, ...words] = line
    .trim()
    .split(/ (?:of|on|and|or|--) /)[0]!
    .split(/\s+/)
  if (words[0] === 'help') words.shift()
  let command: Command = program
  while (words.length > 0) {
    const next = command.commands.find((one) => one.name() === words[0])
    if (next === undefined) break
    command = next
    words.shift()
  }
  if (command === program)
    return ['COMMAND', '--all'].includes(words[0]!) ? undefined : `there is no command ${words[0]}`
  const options = [...command.options, ...program.options]
  for (const word of words) {
    if (/^(null|undefined|NaN|\[object)/.test(word)) return `"${word}" stands for something that is missing`
    const flag = /^--?[a-z][a-z-]*/.exec(word)?.[0]
    if (flag !== undefined && flag !== '--help' && !options.some(({ long, short }) => long === flag || short === flag))
      return `${command.name()} takes no ${flag}`
  }
  const given = words.filter((word, at) => !word.startsWith('-') && !words[at - 1]?.startsWith('-'))
  const most = command.registeredArguments.some(({ variadic }) => variadic)
    ? Number.POSITIVE_INFINITY
    : command.registeredArguments.length
  return given.length > most ? `${command.name()} takes no ${given.at(-1)}` : undefined
}

/** Replaces each interpolation in a template with one word, including nested interpolations. */
function withoutValues(text: string): string {
  let before = ''
  let now = text
  while (before !== now) {
    before = now
    now = now.replaceAll(/\$\{[^{}]*\}/g, 'VALUE')
  }
  return now
}

/** Yields the commands that appear in quotes or after a colon. */
function* commandsIn(path: string): Iterable<string> {
  const code = readFileSync(join(ROOT, path), 'utf8').replaceAll(/\/\*[\s\S]*?\*\/|(?<=^|\s)\/\/.*$/gm, '')
  for (const [, line] of withoutValues(code).matchAll(/["`](upstart [a-z][^"`;,()…]*)["`]/g)) yield line!
  for (const [, line] of withoutValues(code).matchAll(/: (upstart [a-z][^"'`;,()…]*)["'`;,()]/g)) yield line!
}

/** Returns the literal parts of each template with the tag of `upstart` commands. */
function templatesIn(path: string): string[][] {
  const source = readFileSync(join(ROOT, path), 'utf8')
  if (!source.includes('remedy.ts')) return []
  const found: string[][] = []
  const visit = (node: any): void => {
    if (typeof node !== 'object' || node === null) return
    if (node.type === 'TaggedTemplateExpression' && node.tag.name === 'upstart')
      found.push(node.quasi.quasis.map((part: any) => part.value.cooked))
    for (const [key, child] of Object.entries(node)) if (key !== 'loc') visit(child)
  }
  visit(
    parse(source, { sourceType: 'module', plugins: path.endsWith('x') ? ['typescript', 'jsx'] : ['typescript'] })
      .program
  )
  return found
}

/** The source does not say whether a value is a number, a duration, a command's name or a list of options. */
const SAMPLES = ['2', [], '5m', 'status', 'short', 'name=value', ADDRESS]

/** Returns the parser's first objection to a template, unless it accepts the template with some values. */
function findTemplateError(literals: string[], values: (string | never[])[] = []): string | undefined {
  if (values.length === literals.length - 1)
    return findParseError(upstart(literals as never, ...values).argv.slice(1), 'host')
  let first: string | undefined
  for (const sample of SAMPLES) {
    const error = findTemplateError(literals, [...values, sample])
    if (error === undefined) return undefined
    first ??= error
  }
  return first
}

let templates: { path: string; literals: string[] }[] | undefined
function listTemplates(): { path: string; literals: string[] }[] {
  templates ??= FILES.flatMap((path) => templatesIn(path).map((literals) => ({ path, literals })))
  return templates
}

/** These commands need no fleet, name their own, or run on a host whose configuration selects it. */
const WITHOUT_CONTEXT =
  /^upstart (help|fleet new|host archive|root new|keygen|check|dev|rehearse|sim|maintain|ready|lock|unlock|adopt|return|discard|backup|rescue|restore)\b| --(context|data|help)\b/

describe('commands that messages suggest', () => {
  it('every command in a message exists, and so do its options', () => {
    const found = FILES.filter((path) => !path.startsWith('sim/')).flatMap((path) =>
      [...commandsIn(path)].map((line) => ({ path, line }))
    )
    const commands = found.filter(({ line }) => !PROSE.has(line.split(' ')[1]!))
    assert.ok(commands.length > 10, `${commands.length} found`)
    const wrong = commands.flatMap(({ path, line }) => {
      const why = wrongWith(line)
      return why === undefined ? [] : [`${path}: ${line}: ${why}`]
    })
    assert.deepEqual(wrong, [])
  })

  it('the real parser accepts every command that any remedy can produce', () => {
    const found = listTemplates()
    assert.ok(found.length > 50, `${found.length} found`)
    const wrong = found.flatMap(({ path, literals }) => {
      // The operator fills in the blanks, so they are values too.
      const error = findTemplateError(literals.flatMap((text) => text.split(/\b[A-Z]{2,}\b/)))
      return error === undefined ? [] : [`${path}: ${literals.join('_')}: ${error}`]
    })
    assert.deepEqual(wrong, [])
  })

  it('C83: every command of a remedy or a message names the selected fleet, as text and as JSON', () => {
    const scope = new CommandScope(program, () => ({ isPractice: false, hosts: [], pathOf: String }))
    scope.selection = { flags: new Map([['--context', ['staging.yaml']]]), isOnHost: false }
    const commands = listTemplates().map(({ literals }) =>
      upstart(literals as never, ...literals.slice(1).map(() => 2))
    )
    for (const command of commands)
      assert.equal(formatCommand(scope.scopeJson(command) as typeof command), scope.scopeText(formatCommand(command)))
    const mentioned = FILES.filter((path) => !path.startsWith('sim/')).flatMap((path) => [...commandsIn(path)])
    const lines = [...commands.map(formatCommand), ...mentioned.filter((line) => !PROSE.has(line.split(' ')[1]!))]
    const isScoped = (line: string): boolean => scope.scopeText(line).includes(' --context staging.yaml')
    assert.deepEqual(
      lines.filter((line) => isScoped(line) === WITHOUT_CONTEXT.test(line)),
      []
    )
  })

  it('the parser refuses a missing argument, a missing option, an unknown option and a command in the wrong place', () => {
    for (const literals of [['forget'], ['exclude ', ''], ['retry ', ' --node ', ''], ['host']])
      assert.notEqual(findTemplateError(literals), undefined, literals.join())
    assert.notEqual(findParseError(['discard', 'Cart'], 'operator'), undefined)
    assert.equal(findParseError(['discard', 'Cart'], 'host'), undefined)
  })

  it('the remedy for every kind of wait is runnable, also without a group or a name', () => {
    const { status } = new FakeFleet()
    status.log.push({ ...status.log[0]!, version: 2, hash: '2'.repeat(64) })
    const pause = status.pauses[0]!
    const peer = status.peers[1]!
    for (const isNamed of [false, true]) {
      Object.assign(peer, { missed: true, group: isNamed ? 'shop' : null, name: isNamed ? 'web-2' : null })
      if (isNamed) Object.assign(pause, { of: { peer: peer.peer }, note: noteOfHold('') })
      for (const kind of Object.keys(WAIT_KINDS)) {
        const why = { kind, peers: [status.peer], statement: pause.hash }
        const record = { ...peer.objects['IntSet']!, why, failed: [{ version: 2, reason: 'it threw' }] }
        peer.objects['IntSet'] = record
        const remedy = remediesOf(assessed(status), peer, 'IntSet', record)
        assert.ok(remedy.length > 0)
        assertRunnable(remedy)
      }
    }
  })
})
