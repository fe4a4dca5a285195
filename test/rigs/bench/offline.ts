/**
 * `scripts/bench offline` deploys releases with the default schedule to real peers, of which a changing half is switched off. It
 * measures how long each host needs after its return, and exits with 1 if one takes more than two minutes or a write is lost.
 */
import assert from 'node:assert/strict'
import { setTimeout as pause } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { Generator } from '../../../src/prng.ts'
import { type Till, TillFleet } from '../../harness/till-fleet.ts'

const { values } = parseArgs({
  options: {
    peers: { type: 'string', default: '8' },
    releases: { type: 'string', default: '5' },
    seed: { type: 'string', default: '1' }
  }
})
const peers = Number(values.peers)
const releases = Number(values.releases)
const seed = Number(values.seed)
if (![peers - 3, releases, seed].every((one) => Number.isInteger(one) && one > 0)) {
  console.error('--peers must be a whole number from 4 on, and --releases and --seed from 1 on')
  process.exit(2)
}
const LIMIT_S = 120
const SALE_MS = 500
const HALF = Math.floor(peers / 2)

const fleet = new TillFleet()
const random = new Generator(seed)
const secondsSince = (begun: number): number => Math.round((performance.now() - begun) / 1000)
const namesOf = (tills: readonly { name: string }[]): string[] => tills.map(({ name }) => name).sort()

async function deploy(release: number): Promise<void> {
  const offline = fleet.tills.filter(({ isOn }) => !isOn)
  const begun = performance.now()
  fleet.commit(release)
  const { code, out, error } = await fleet.sign('deploy', '--json')
  assert.equal(code, offline.length === 0 ? 0 : 6, error + out)
  assert.deepEqual(namesOf(JSON.parse(out).following ?? []), namesOf(offline))
  for (const till of fleet.online) assert.ok(await fleet.serves(till, release), `${till.name} is not current`)
  console.log(`release ${release}: deploy exits with ${code} after ${secondsSince(begun)} s`)
}

/** Returns the seconds from the start of the peer until it serves the release. */
async function bringBack(till: Till, release: number): Promise<number> {
  const begun = performance.now()
  await fleet.switchOn(till)
  await fleet.untilServes(till, release)
  const seconds = secondsSince(begun)
  const acknowledged = till.sales.length
  const lost = await fleet.listLost(till)
  console.log(
    `  ${till.name} is current ${seconds} s after its return, and lacks ${lost.length} of ${acknowledged} writes`
  )
  return seconds
}

/** At least one host stays on, because a host can get a release only from a host that has it. */
function drawNextHalf(): Till[] {
  const staying = random.pick(fleet.online)
  const returning = random.pick(fleet.tills.filter(({ isOn }) => !isOn))
  const others = fleet.tills.filter((one) => one !== staying && one !== returning)
  return [staying, returning, ...random.sample(others, HALF - 2)]
}

async function switchTo(wanted: readonly Till[], release: number): Promise<number[]> {
  for (const till of fleet.online) if (!wanted.includes(till)) await fleet.switchOff(till)
  return await Promise.all(wanted.filter(({ isOn }) => !isOn).map((till) => bringBack(till, release)))
}

let isSelling = true
async function keepSelling(till: Till): Promise<void> {
  for (; isSelling; await pause(SALE_MS)) if (till.isOn) await fleet.sell(till)
}

try {
  await fleet.start(Array.from({ length: peers }, () => []))
  await deploy(0)
  const selling = fleet.tills.map(keepSelling)
  await switchTo(random.sample(fleet.tills, HALF), 0)
  const seconds: number[] = []
  for (let release = 1; release <= releases; release++) {
    await deploy(release)
    seconds.push(...(await switchTo(release === releases ? fleet.tills : drawNextHalf(), release)))
  }
  isSelling = false
  await Promise.all(selling)
  const lost = (await Promise.all(fleet.tills.map((till) => fleet.listLost(till)))).flat()
  const acknowledged = fleet.tills.flatMap(({ sales }) => sales).length
  console.log(`${seconds.length} returns, current after ${Math.min(...seconds)} to ${Math.max(...seconds)} s`)
  console.log(`${acknowledged} writes acknowledged, ${lost.length} lost`)
  process.exitCode = lost.length === 0 && Math.max(...seconds) <= LIMIT_S ? 0 : 1
} finally {
  isSelling = false
  await fleet.close()
}
