/** Compares the simulated protocol with theory. It prints tables, and with --out it also writes plots and an HTML report. */

import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { bundleLaw } from './bundle.ts'
import { countingLaw } from './counting.ts'
import { exchangeLaw } from './exchange.ts'
import { filesOf, holds, type Law, type Sizes, tableOf } from './law.ts'
import { pushLaw } from './push.ts'

const LAWS: Readonly<Record<string, (sizes: Sizes) => Law>> = {
  push: pushLaw,
  'anti-entropy': exchangeLaw,
  pieces: bundleLaw,
  census: countingLaw
}

const USAGE = `scripts/validate [--peers N,N…] [--runs K] [--pieces M,M…] [--only ${Object.keys(LAWS).join(',')}] [--out DIR] [--json]`

function refuse(why: string): never {
  console.error(`${why}; usage: ${USAGE}`)
  process.exit(2)
}

const { values } = parseArgs({
  options: {
    peers: { type: 'string', default: '100,300,1000' },
    runs: { type: 'string', default: '10' },
    pieces: { type: 'string', default: '8,64' },
    only: { type: 'string', default: Object.keys(LAWS).join(',') },
    out: { type: 'string' },
    json: { type: 'boolean', default: false },
    help: { type: 'boolean', default: false }
  }
})
if (values.help) {
  console.log(USAGE)
  process.exit(0)
}
const listOf = (text: string): number[] => text.split(',').map(Number)
const sizes: Sizes = { peers: listOf(values.peers), runs: Number(values.runs), pieces: listOf(values.pieces) }
const isCount = (one: number, least: number) => Number.isInteger(one) && one >= least
if (!sizes.peers.every((one) => isCount(one, 20))) refuse(`--peers ${values.peers}: numbers from 20 on`)
if (!sizes.pieces.every((one) => isCount(one, 1) && one <= 512))
  refuse(`--pieces ${values.pieces}: numbers from 1 to 512`)
if (!isCount(sizes.runs, 1)) refuse(`--runs ${values.runs}: a number from 1 on`)
sizes.peers.sort((a, b) => a - b)

const laws: Law[] = []
for (const name of values.only.split(',')) {
  const law = LAWS[name]
  if (law === undefined) refuse(`--only ${name}: there is no such law`)
  const begun = process.cpuUsage().user
  laws.push(law(sizes))
  const spentS = (process.cpuUsage().user - begun) / 1e6
  if (process.stderr.isTTY) console.error(`${name}: ${spentS.toFixed(0)} s of CPU time`)
}
if (values.json) console.log(JSON.stringify(laws.map(({ plot: _, ...law }) => law)))
else console.log(tableOf(laws))
if (values.out !== undefined) {
  await mkdir(values.out, { recursive: true })
  const command = `scripts/validate ${process.argv.slice(2).join(' ')}`
  for (const [file, text] of Object.entries(filesOf(laws, command))) await writeFile(join(values.out, file), text)
}
if (!laws.every(({ rows }) => rows.every(holds))) process.exitCode = 1
