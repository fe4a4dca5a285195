/** Checks that a peer accepts every schedule in docs/reference/schedules.md, and that the page lists every combinator. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { scheduleContext } from '../../node/authoring/testing/schedule-context.ts'
import { programOf } from '../../node/cli/command-line.ts'
import * as authors from '../../src/index.ts'
import * as combinators from '../../src/schedule/dsl.ts'
import {
  type Condition,
  conditionSchema,
  constraintSchema,
  type Schedule,
  scheduleSchema
} from '../../src/schedule/schedule.ts'
import { blocksOf } from './pages.ts'

const ROOT = resolve(import.meta.dirname, '../..')
const page = readFileSync(join(ROOT, 'docs/reference/schedules.md'), 'utf8')
/** The exports that are not combinators. */
const OTHERS = ['durationMs', 'defaultSchedule']
const FAULTS = 'The chance that a guard halts too early'
const OTHER_TOOLS = 'Names in Kubernetes, Nomad, Argo and others'

interface Row {
  section: string
  line: number
  cells: string[]
}

/** Returns the rows of all tables, without their headers. */
function rows(text = page): Row[] {
  const found: Row[] = []
  let section = ''
  const lines = text.split('\n')
  for (const [at, line] of lines.entries()) {
    if (line.startsWith('## ')) section = line.slice(3)
    if (!line.startsWith('| ') || lines[at + 1]?.startsWith('|---')) continue
    const cells = line.split('|').slice(1, -1)
    found.push({ section, line: at + 1, cells: cells.map((cell) => cell.trim()) })
  }
  return found
}

const codesIn = (text: string): string[] => [...text.matchAll(/`([^`]+)`/g)].map((found) => found[1]!)

function evaluated(code: string): unknown {
  const names = Object.keys(combinators)
  return new Function(...names, `return (${code})`)(...names.map((name) => (combinators as any)[name]))
}

/** Returns the exports of a file that the page shows. */
async function exportsOf(file: string): Promise<Record<string, unknown>> {
  const block = blocksOf(page).find(({ text }) => text.startsWith(`// ${file}\n`))!
  const { transformSync } = await import('esbuild')
  const { code } = transformSync(block.text, { loader: 'ts', format: 'cjs' })
  const made = { exports: {} }
  new Function('module', 'exports', 'require', code)(made, made.exports, () => authors)
  return made.exports
}

/** Returns the probability that, as peers try a version one by one, the failures at some point exceed both one and the limit. */
function chanceOfHalt(fails: number, limit: number): number {
  /** For each number of failures, the probability of reaching it without a halt. */
  let going = [1]
  for (let tried = 1; tried <= 2000; tried++) {
    const next = [...going, 0].map((chance, failed) => chance * (1 - fails) + (going[failed - 1] ?? 0) * fails)
    going = next.filter((_, failed) => failed <= Math.max(1, tried * limit + 1e-9))
  }
  return 1 - going.reduce((sum, chance) => sum + chance)
}

describe('docs/reference/schedules.md', () => {
  it("the stated probabilities that a guard halts a good version match the guard's rule", () => {
    const internals = readFileSync(join(ROOT, 'docs/internals/simulation.md'), 'utf8')
    const table = rows(internals).filter(({ section }) => section === FAULTS)
    assert.equal(table.length, 3)
    for (const { cells } of table)
      for (const [at, limit] of [0.05, 0.1, 0.2].entries()) {
        const percent = Math.round(100 * chanceOfHalt(Number.parseFloat(cells[0]!) / 100, limit))
        if (cells[at + 1] !== '') assert.equal(cells[at + 1], percent === 0 ? 'less than 1%' : `${percent}%`)
      }
  })

  it('a peer accepts each ready-made schedule', async () => {
    const schedules = Object.entries(await exportsOf('schedules.ts'))
    assert.equal(schedules.length, 5)
    for (const [name, schedule] of schedules) {
      const parsed = scheduleSchema.safeParse(schedule)
      assert.ok(parsed.success, `${name}: ${parsed.error?.message}`)
    }
  })

  it('each ready-made schedule keeps the canary, the lock and the constraints of the default', async () => {
    /** Returns the kinds of condition that every peer has to meet. A branch of `any` could be bypassed. */
    const required = (when: Condition): string[] => (when.kind === 'all' ? when.of.flatMap(required) : [when.kind])
    for (const [name, schedule] of Object.entries(await exportsOf('schedules.ts'))) {
      const { when, constraints } = schedule as Schedule
      const kinds = required(when)
      assert.ok(kinds.includes('canary') || kinds.includes('waves'), `${name} has no canary`)
      assert.ok(kinds.includes('lock'), `${name} ignores locks`)
      assert.deepEqual(constraints, combinators.defaultSchedule().constraints, name)
    }
  })

  it('a warning precedes the strategies of other tools, which have no guard', () => {
    const [introduction] = page.split(`## ${OTHER_TOOLS}\n`)[1]!.split('\n|')
    assert.match(introduction!, /add the canary and the guard/)
  })

  it('the documented default is the schedule that an upgrade gets', () => {
    const block = blocksOf(page).find(({ text }) => text.startsWith('{\n  when: '))!
    assert.deepEqual(evaluated(block.text), combinators.defaultSchedule())
  })

  it('a peer accepts each example', () => {
    const examples: Record<string, [column: number, schema: typeof conditionSchema | typeof constraintSchema][]> = {
      Conditions: [[2, conditionSchema]],
      Combinators: [[2, conditionSchema]],
      Constraints: [[2, constraintSchema]],
      Guards: [],
      [OTHER_TOOLS]: [[1, conditionSchema]]
    }
    for (const { section, line, cells } of rows())
      for (const [column, schema] of examples[section]!)
        for (const code of codesIn(cells[column]!)) {
          const parsed = schema.safeParse(evaluated(code))
          assert.ok(parsed.success, `line ${line}: ${code}: ${parsed.error?.message}`)
        }
  })

  it('each call that the text on guards shows is valid', () => {
    const calls = codesIn(page.split('## Guards\n')[1]!).filter((code) => /^(guard|canary)\(/.test(code))
    assert.notEqual(calls.length, 0)
    for (const code of calls) assert.doesNotThrow(() => evaluated(code), code)
  })

  it('each combinator that authors may import has a row', () => {
    const named = rows().filter(({ section }) => ['Conditions', 'Combinators', 'Constraints'].includes(section))
    const shown = new Set(named.map(({ cells }) => /^`(\w+)\(/.exec(cells[2]!)![1]!))
    const all = Object.keys(combinators).filter((name) => !OTHERS.includes(name))
    assert.deepEqual([...shown].sort(), all.sort())
    for (const name of all) assert.ok(name in authors, `${name} is not exported to authors`)
  })

  it('each command that the page mentions exists', () => {
    const known = programOf().commands.map((one) => one.name())
    for (const [, command] of page.matchAll(/`upstart (\w+)/g))
      assert.ok(known.includes(command!), `upstart ${command}`)
  })

  it('the sample code compiles to a schedule that can both proceed and wait', async () => {
    const decide = (await exportsOf('schedule.ts'))['default'] as (context: object) => unknown
    const ask = (facts: Parameters<typeof scheduleContext>[0]) => decide(scheduleContext(facts))
    assert.deepEqual(ask({ group: [{}, {}] }), { go: true })
    assert.deepEqual(ask({ callsPerSecond: 21 }), { wait: 'for a lighter load' })
    const group = [{ reachable: false }, { phase: 'warming' }, {}]
    assert.deepEqual(ask({ group }), { wait: 'for 2 of the other members' })
    assert.deepEqual(ask({ group, self: { serving: false } }), { go: true })
  })
})
