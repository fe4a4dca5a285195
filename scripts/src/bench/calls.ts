/**
 * What calls cost, beside what they could cost at the least: scripts/bench calls [--rounds N] [--minutes M] [--only TOPIC]
 * [--json]. It takes as many rounds as fit into the minutes, N at most.
 * Everything runs in turns; figures are medians of the rounds with the least and the most, and what counts is
 * ratios: absolute times are this machine's.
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
/** Of the time: the first topic has as much to do as all others together. */
const partsOf = (name: string): number => (name === 'echo' ? 4 : 1)
for (const [index, name] of values.only.entries()) {
  const left = values.only.slice(index).reduce((sum, one) => sum + partsOf(one), 0)
  const { rows, figures } = await TOPICS[name]!(share({ rounds, endsAt }, left / partsOf(name)))
  all.rows.push(...rows)
  all.figures.push(...figures)
}
console.log(values.json ? JSON.stringify({ rounds, ...all }) : printed(all.rows, all.figures))
