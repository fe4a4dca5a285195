/**
 * `scripts/bench deploy` releases one-line changes of a tiny and of a large application, each on a practice fleet of one peer, in
 * alternating rounds. It prints the medians, and their ratios next to the targets. The applications have no build and no traffic.
 * It then measures an application with very many files, and how long the clients of a Rails application wait. `--only` selects one of
 * the three parts: `releases`, `files` or `rails`.
 */
import { spawnSync } from 'node:child_process'
import { mkdtemp } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { aligned } from '../../../sim/runs/statistics.ts'
import { removeDirectory } from '../../harness/removal.ts'
import { BenchApplication, type Deployed } from './deploy/application.ts'
import { measureManyFiles } from './deploy/many-files.ts'
import { PlainService } from './deploy/plain-service.ts'
import { measureRailsPause } from './deploy/rails-pause.ts'

const { values } = parseArgs({
  options: {
    mb: { type: 'string', default: '376' },
    files: { type: 'string', default: '13585' },
    /** A directory, such as a real node_modules, that is shipped instead of generated packages. */
    packages: { type: 'string' },
    /** The number of files in the part `files`. */
    many: { type: 'string', default: '50000' },
    rounds: { type: 'string', default: '3' },
    /** The number of releases after which the disk is measured. */
    releases: { type: 'string', default: '10' },
    only: { type: 'string' },
    /** These two options apply to Rails. */
    'no-rehearsal': { type: 'boolean', default: false },
    keep: { type: 'boolean', default: false }
  }
})
const isWanted = (part: string): boolean => (values.only ?? part) === part
if (!['releases', 'files', 'rails'].some(isWanted)) throw new Error('--only takes "releases", "files" or "rails"')
if (isWanted('releases') && spawnSync('rsync').error !== undefined) throw new Error('install rsync for the baseline')
// The benchmark waits for the spare directory, which a peer keeps only for 500 files or 8 MiB.
if (Number(values.files) < 500 && Number(values.mb) < 8) throw new Error('pass at least --files 500 or --mb 8')

const RAILS_TARGET = 1.3
const MIB = 2 ** 20
const rounds = Number(values.rounds)

function median(numbers: readonly number[]): number {
  const sorted = numbers.toSorted((a, b) => a - b)
  return (sorted[(sorted.length - 1) >> 1]! + sorted[sorted.length >> 1]!) / 2
}

const medianOf = (runs: readonly Deployed[], figure: keyof Deployed): number => median(runs.map((one) => one[figure]))

async function repeat<Name extends string>(works: Record<Name, () => Promise<Deployed>>) {
  const names = Object.keys(works) as Name[]
  const results = Object.fromEntries(names.map((name) => [name, [] as Deployed[]])) as Record<Name, Deployed[]>
  for (let round = 1; round <= rounds; round++) {
    for (const name of names) results[name].push(await works[name]())
    console.error(
      `round ${round}: ${names.map((name) => `${name} ${results[name].at(-1)!.seconds.toFixed(2)} s`).join(', ')}`
    )
  }
  return results
}

async function measureReleases(directory: string): Promise<string> {
  await using tiny = await BenchApplication.start(join(directory, 'tiny'))
  await using large = await BenchApplication.start(join(directory, 'large'))
  await using plain = new PlainService(tiny.directory, join(directory, 'plain'))
  if (values.packages === undefined) large.generatePackages(Number(values.mb) * MIB, Number(values.files))
  else await large.copyPackages(values.packages)
  for (const one of [tiny, large]) one.isRehearsed = false
  await tiny.release()
  const first = await large.release()
  // The second release on a host writes its spare directory.
  for (const one of [tiny, large]) await one.release()
  await large.copyCheckout()
  await plain.release()
  // The cleanup after a large release must not slow down the next measurement.
  const settle = (): Promise<void> => large.untilIdle()
  const bare = await repeat({
    tiny: () => tiny.release(),
    large: () => large.release().finally(settle),
    fresh: () => large.releaseFromFreshCheckout().finally(settle),
    hashing: () => large.hash(),
    plain: () => plain.release()
  })
  for (const one of [tiny, large]) one.isRehearsed = true
  const rehearsed = await repeat({ tiny: () => tiny.release(), large: () => large.release().finally(settle) })
  while (large.releases < Number(values.releases)) await large.release()
  const disk = await large.measureDisk()
  const undone = await large.undo()

  const row = (what: string, runs: readonly Deployed[]): string[] => {
    const memory = medianOf(runs, 'memoryBytes')
    return [what, `${medianOf(runs, 'seconds').toFixed(2)} s`, memory === 0 ? '' : `${(memory / MIB).toFixed(0)} MiB`]
  }
  const figures = [
    ['', 'time', 'memory'],
    row('large, first release', [first]),
    row('tiny, defaults', rehearsed.tiny),
    row('large, defaults', rehearsed.large),
    row('tiny, no rehearsal', bare.tiny),
    row('large, no rehearsal', bare.large),
    row('large, no rehearsal, fresh checkout', bare.fresh),
    row('large, undo', [undone]),
    row('tiny, rsync and a restart', bare.plain),
    row('large, tar c . | sha256sum', bare.hashing)
  ]
  const time = (runs: readonly Deployed[]): number => medianOf(runs, 'seconds')
  const memory = medianOf(rehearsed.large, 'memoryBytes') / medianOf(rehearsed.tiny, 'memoryBytes')
  const freshLimit = 2 + (2 * time(bare.hashing)) / time(bare.tiny)
  const ratios: [what: string, ratio: number, target: number][] = [
    ['large against tiny, with the defaults', time(rehearsed.large) / time(rehearsed.tiny), 2],
    ['the same without a rehearsal', time(bare.large) / time(bare.tiny), 2],
    ['the same from a fresh checkout', time(bare.fresh) / time(bare.tiny), freshLimit],
    ['tiny without a rehearsal, against rsync and a restart', time(bare.tiny) / time(bare.plain), 8],
    ['memory of deploy, large against tiny', memory, 2],
    [`the peer's disk after ${large.releases} releases, against the application`, disk.peer / disk.application, 3.5]
  ]
  const verdicts = ratios.map(([what, ratio, target]) => [
    what,
    ratio.toFixed(2),
    target.toFixed(2),
    ratio <= target ? 'met' : 'MISSED'
  ])
  const title = `the large application has ${(disk.application / MIB).toFixed(0)} MiB; sandbox: ${await large.readSandbox()}`
  return [title, aligned(figures), aligned([['', 'ratio', 'at most', ''], ...verdicts])].join('\n\n')
}

async function measureRails(): Promise<string> {
  const { code, column } = await measureRailsPause({ rounds, isRehearsed: !values['no-rehearsal'], keeps: values.keep })
  const changes = [
    ['a release of code, against a plain restart', code],
    ['a new column, against stop, migrate and start', column]
  ] as const
  const rows = changes.map(([what, { peer, byHand }]) => {
    const ratio = median(peer) / median(byHand)
    const waits = [peer, byHand].map((all) => `${all.map(Math.round).join(', ')} ms`)
    return [what, ...waits, ratio.toFixed(2), RAILS_TARGET.toFixed(2), ratio <= RAILS_TARGET ? 'met' : 'MISSED']
  })
  return aligned([['the longest wait in Rails', 'deploy', 'by hand', 'ratio', 'at most', ''], ...rows])
}

const directory = await mkdtemp(join(tmpdir(), 'upstart-bench-'))
try {
  if (isWanted('releases')) console.log(await measureReleases(directory))
  if (isWanted('files')) console.log(await measureManyFiles(directory, Number(values.many)))
  if (isWanted('rails')) console.log(await measureRails())
} finally {
  removeDirectory(directory)
}
