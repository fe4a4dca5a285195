/** Runs the commands of the questions in docs/reference/simulator.md, with smaller fleets than the page shows. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { simulate } from '../../sim/cli/command-line.ts'
import type { Outcome } from '../../sim/runs/outcome.ts'
import { blocksOf, commandsOf } from './pages.ts'

export const HOUR = 3_600_000

const page = readFileSync(join(resolve(import.meta.dirname, '../..'), 'docs/reference/simulator.md'), 'utf8')
const shown = blocksOf(page)
  .filter(({ text }) => text.startsWith('$ upstart sim '))
  .flatMap(commandsOf)
  .map(({ command }) => command.split(' ').slice(2))

/** @param smaller flags that override those of the page */
export async function answerOf(scenario: string, ...smaller: string[]): Promise<Outcome[]> {
  const args = shown.find(([name]) => name === scenario)
  assert.ok(args !== undefined, `the page shows no command for ${scenario}`)
  let [out, error] = ['', '']
  await simulate([...args, ...smaller, '--json'], {
    out: (text) => {
      out += text
    },
    error: (text) => {
      error += text
    },
    screen: process.stderr,
    environment: {}
  })
  const lines = out
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
  assert.ok(lines[0].error === undefined, `${out}${error}`)
  const runs = lines.filter((one) => one.trace !== undefined) as Outcome[]
  for (const { violations } of runs) assert.deepEqual(violations, [])
  return runs
}
