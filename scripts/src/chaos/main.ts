/** The entry point of `scripts/chaos`. It exits with 1 if an acknowledged write was lost or a peer does not reach a version. */
import { parseArgs } from 'node:util'
import { chaos } from './chaos.ts'

const options = { versions: { type: 'string' }, peers: { type: 'string' }, seed: { type: 'string' } } as const
const { values, positionals } = parseArgs({ options, allowPositionals: true })
const rounds = Number(positionals[0] ?? 40)
const versions = Number(values.versions ?? Math.max(2, Math.ceil(rounds / 10)))
const init = { rounds, versions, peers: Number(values.peers ?? 3), seed: Number(values.seed ?? 1) }
if (positionals.length > 1 || !Object.values(init).every((one) => Number.isInteger(one) && one > 0)) {
  console.error('usage: scripts/chaos [ROUNDS] [--versions N] [--peers N] [--seed N]; each is a whole number from 1 on')
  process.exit(2)
}
const begunMs = performance.now()
const report = await chaos(init, (line) => console.log(line))
const { faults, lost, failures, acknowledged, inDoubt, repeated, reads, retries, hasDisks } = report
for (const text of lost) console.log(`LOST  ${text}`)
for (const [text, count] of failures) console.log(`${count} calls failed: ${text}`)
if (!hasDisks) console.log('no disk was full: mounting small ones needs root')
const kinds = Map.groupBy(faults, ({ fault }) => fault)
console.log([...kinds].map(([fault, all]) => `${fault} ${all.length}`).join(', '))
const seconds = Math.round((performance.now() - begunMs) / 1000)
console.log(
  `${faults.length} faults, v1 to v${versions}: ${acknowledged} writes acknowledged, ${inDoubt} in doubt, ${repeated} calls repeated, ${reads} reads, ${retries} times "retry", ${lost.length} lost; ${seconds} s`
)
process.exitCode = lost.length === 0 ? 0 : 1
