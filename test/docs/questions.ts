/** Runs the commands of the questions in docs/reference/simulator.md, with smaller fleets than their scenarios have. */
import assert from 'node:assert/strict'
import { simulate } from '../../sim/cli/command-line.ts'
import type { Outcome } from '../../sim/runs/outcome.ts'
import { readPage } from './pages.ts'

export const HOUR = 3_600_000

const rows = readPage('docs/reference/simulator.md').matchAll(/^\| .+\? \| `upstart sim ([^`]+)` \| /gm)
const shown = [...rows].map(([, args]) => args!.split(' '))

/** @param smaller flags that override those of the page */
export async function answerOf(scenario: string, ...smaller: string[]): Promise<Outcome[]> {
  const args = shown.find(([name]) => name === scenario)
  assert.ok(args !== undefined, `the page shows no command for ${scenario}`)
  let out = ''
  let error = ''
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
