/**
 * Compares the cost of calls with minimal baselines. Usage: `scripts/bench calls [--rounds N] [--minutes M] [--only TOPIC]
 * [--json]`
 *
 * It runs as many rounds as fit into M minutes, up to N. The contenders run in turn. Each figure is the median of the rounds,
 * with the minimum and maximum. Only the ratios matter, because absolute times depend on the machine.
 */

import { parseArgs } from 'node:util'
import { share } from './calls/alternating.ts'
import { type Found, printed } from './calls/table.ts'
import { TOPICS } from './calls/topics.ts'

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '5' },
    minutes: { type: 'string', default: '4' },
    only: { type: 'string', multiple: true, default: Object.keys(TOPICS) },
    json: { type: 'boolean', default: false }
  }
})
const rounds = Number(values.rounds)
const endsAt = performance.now() + Number(values.minutes) * 60_000
const unknown = values.only.find((name) => !Object.hasOwn(TOPICS, name))
if (unknown !== undefined || !(rounds >= 1 && endsAt > 0)) {
  console.error(
    `usage: scripts/bench calls [--rounds N] [--minutes M] [--only TOPIC] [--json]; topics: ${Object.keys(TOPICS).join(', ')}`
  )
  process.exit(2)
}

const all: Found = { rows: [], figures: [] }
/** Returns a topic's relative share of the time. The echo topic has by far the most work. */
const partsOf = (name: string): number => (name === 'echo' ? 4 : 1)
for (const [index, name] of values.only.entries()) {
  const left = values.only.slice(index).reduce((sum, one) => sum + partsOf(one), 0)
  const { rows, figures } = await TOPICS[name]!(share({ rounds, endsAt }, left / partsOf(name)))
  all.rows.push(...rows)
  all.figures.push(...figures)
}
console.log(values.json ? JSON.stringify({ rounds, ...all }) : printed(all.rows, all.figures))
