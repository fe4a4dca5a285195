/**
 * `scripts/bench downloads` measures how long real peers need for a bundle over lines with delay, loss and a limited rate. In
 * the baseline, all receivers download as many bytes from the source with curl, at once and over the same lines. Every round
 * starts new peers, whose connections have carried no pieces yet. It needs root.
 *
 * Usage: `scripts/bench downloads [--only far,eight,shop] [--rounds N] [--tcp cubic|bbr] [--commit COMMIT] [--json]`
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { loadavg, tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { aligned } from '../../../sim/runs/statistics.ts'
import { type Downloaded, DownloadFleet, SITES } from '../../harness/download-fleet.ts'
import { HostNetwork } from '../../harness/host-network.ts'
import { installLineTools } from '../../harness/line.ts'
import { checkOut } from './checkout.ts'

const { values } = parseArgs({
  options: {
    only: { type: 'string', default: 'far,eight,shop' },
    rounds: { type: 'string', default: '3' },
    tcp: { type: 'string', default: 'cubic' },
    commit: { type: 'string' },
    json: { type: 'boolean', default: false }
  }
})

type Name = keyof typeof SITES

interface Round extends Downloaded {
  roundTripsMs: number[]
  curlMs: number[]
  load: number
}

interface Figure {
  name: string
  /** The target for the median. */
  most: number
  of(round: Round): number
}

const ratioOf = (at: number): Figure => ({
  name: `receiver ${at + 1} / curl`,
  most: 1.5,
  of: ({ ms, curlMs }) => ms[at]! / curlMs[at]!
})

const LAST: Figure = {
  name: 'last receiver / curl',
  most: 0.5,
  of: ({ ms, curlMs }) => Math.max(...ms) / Math.max(...curlMs)
}

const DOWNLOADS: Record<Name, { bytes: number; figures: Figure[] }> = {
  far: { bytes: 12e6, figures: [0, 1, 2].map(ratioOf) },
  eight: {
    bytes: 12e6,
    figures: [LAST, { name: 'copies sent by the source', most: 2, of: ({ copies }) => copies.source }]
  },
  shop: {
    bytes: 16e6,
    figures: [
      LAST,
      { name: 'copies into the shop', most: 1.5, of: ({ copies }) => copies.down },
      { name: 'copies out of the shop', most: 0.2, of: ({ copies }) => copies.up }
    ]
  }
}

async function measure(name: Name, checkout: string | undefined): Promise<Round> {
  const network = await HostNetwork.create()
  if (network === undefined) throw new Error('this benchmark creates network namespaces, so it has to run as root')
  const fleet = new DownloadFleet(network)
  const { bytes } = DOWNLOADS[name]
  try {
    await fleet.open(
      SITES[name].map((site) => ({ ...site, checkout })),
      values.tcp
    )
    const roundTripsMs = await fleet.roundTripsMs()
    const curlMs = await fleet.curlMs(bytes)
    return { roundTripsMs, curlMs, ...(await fleet.download(bytes)), load: loadavg()[0]! }
  } finally {
    await fleet.close()
  }
}

function tablesOf(name: Name, rounds: readonly Round[]): string {
  const sorted = (of: Figure['of']): number[] => rounds.map(of).sort((a, b) => a - b)
  const median = (of: Figure['of']): number => sorted(of)[rounds.length >> 1]!
  const spread = (of: Figure['of'], digits = 1): string =>
    `${median(of).toFixed(digits)} (${sorted(of)[0]!.toFixed(digits)} to ${sorted(of).at(-1)!.toFixed(digits)})`
  const receivers = rounds[0]!.ms.map((_, at) => [
    `receiver ${at + 1}`,
    spread(({ roundTripsMs }) => roundTripsMs[at]!),
    spread(({ ms }) => ms[at]! / 1000),
    spread(({ curlMs }) => curlMs[at]! / 1000)
  ])
  const { bytes, figures } = DOWNLOADS[name]
  const ratios = figures.map(({ name, most, of }) => [
    name,
    spread(of, 2),
    `at most ${most}`,
    median(of) > most ? 'missed' : 'met'
  ])
  const heading = [`${name}, ${bytes / 1e6} MB`, 'round trip, ms', 'ours, s', 'curl, s']
  return `${aligned([heading, ...receivers, ...ratios])}\nThe load average was ${spread(({ load }) => load)}.\n`
}

const names = values.only.split(',') as Name[]
if (!names.every((name) => name in SITES)) throw new Error(`--only takes these names: ${Object.keys(SITES).join(', ')}`)
installLineTools()
const { tcp } = values
if (!values.json) console.log(`TCP's congestion control is ${tcp}.\n`)
const directory = mkdtempSync(join(tmpdir(), 'upstart-bench-'))
try {
  const checkout = values.commit === undefined ? undefined : checkOut(values.commit, directory)
  for (const name of names) {
    const rounds: Round[] = []
    while (rounds.length < Number(values.rounds)) rounds.push(await measure(name, checkout))
    console.log(values.json ? JSON.stringify({ name, tcp, rounds }) : tablesOf(name, rounds))
  }
} finally {
  rmSync(directory, { recursive: true })
}
