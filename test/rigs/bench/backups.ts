/**
 * `scripts/bench backups` makes a week of nightly backups of a tiny and of a large application, in alternating rounds, with a release
 * in the middle. Meanwhile, a client makes the application write to its database and to a cache among its packages. The benchmark
 * compares the size and the pauses with the targets. It then restores the last backup alone, and compares the code with the original.
 */

import { globSync, mkdirSync, renameSync } from 'node:fs'
import { mkdtemp } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { aligned } from '../../../sim/runs/statistics.ts'
import { fetchText, writeDuring } from '../../harness/application-peer.ts'
import { freePort } from '../../harness/daemons.ts'
import { removeDirectory } from '../../harness/removal.ts'
import { BenchApplication, run, timed, UPSTART } from './deploy/application.ts'

const { values } = parseArgs({
  options: { mb: { type: 'string', default: '400' }, files: { type: 'string', default: '13585' } }
})
for (const [name, value] of Object.entries(values))
  if (!/^[1-9]\d*$/.test(value)) throw new Error(`--${name} takes a positive whole number`)

const MIB = 2 ** 20
const DAYS = ['Monday', 'Tuesday', 'Wednesday', 'Thursday', 'Friday', 'Saturday', 'Sunday']
const WRITES_PER_SECOND = 50
const SIZE_TARGET = 1.5
const PAUSE_TARGET = 2

const upstart = (...args: string[]) => run(process.execPath, [UPSTART, ...args])
const median = (numbers: readonly number[]): number => numbers.toSorted((a, b) => a - b)[numbers.length >> 1]!

/** The backups of one application. */
class Week {
  readonly pausesMs: number[] = []
  /** The longest wait of the client during each backup. */
  readonly waitsMs: number[] = []
  readonly #port: number
  readonly seconds: number[] = []
  readonly directory: string
  readonly #data: string

  constructor({ data }: BenchApplication, port: number, directory: string) {
    this.#port = port
    this.#data = data
    this.directory = directory
    mkdirSync(directory)
  }

  async backUp(day: string): Promise<void> {
    const write = (): Promise<string> => fetchText(this.#port, '/', 'POST')
    await write()
    this.waitsMs.push(Math.round(await writeDuring(WRITES_PER_SECOND, write, () => this.#runNightlyJob(day))))
  }

  async #runNightlyJob(day: string): Promise<void> {
    const draft = join(this.directory, 'new')
    const { seconds } = await timed(async () => {
      const { stdout } = await upstart('backup', draft, '--data', this.#data, '--every', '1d', '--json')
      this.pausesMs.push(JSON.parse(stdout).pauseMs)
    })
    this.seconds.push(seconds)
    renameSync(draft, join(this.directory, day))
  }

  /** Returns the allocated space. */
  async measureMib(): Promise<number> {
    return Number.parseInt((await run('du', ['-sB1', this.directory])).stdout, 10) / MIB
  }

  async toRow(name: string): Promise<string[]> {
    const size = `${(await this.measureMib()).toFixed(0)} MiB`
    return [
      name,
      size,
      `${median(this.seconds).toFixed(1)} s`,
      `${this.pausesMs.join(', ')} ms`,
      `${this.waitsMs.join(', ')} ms`
    ]
  }
}

/** Returns how long the restore takes, in seconds. @throws Error if the restored code differs */
async function restoreLast(week: Week, original: string, data: string): Promise<number> {
  for (const day of DAYS.slice(0, -1)) removeDirectory(join(week.directory, day))
  const { seconds } = await timed(() => upstart('restore', join(week.directory, DAYS.at(-1)!), '--data', data))
  const [restored] = globSync(join(data, 'objects/*/*/files/object'))
  await run('diff', ['-rq', '--exclude=.cache', join(original, 'node_modules'), join(restored!, 'node_modules')])
  return seconds
}

async function measure(directory: string): Promise<string> {
  const ports = { tiny: await freePort(), large: await freePort() }
  const start = (name: keyof typeof ports): Promise<BenchApplication> =>
    BenchApplication.start(join(directory, name), '--set', `proxy=Notes=127.0.0.1:${ports[name]}`)
  await using tiny = await start('tiny')
  await using large = await start('large')
  large.generatePackages(Number(values.mb) * MIB, Number(values.files))
  for (const one of [tiny, large]) {
    one.isRehearsed = false
    await one.release()
  }
  const ofTiny = new Week(tiny, ports.tiny, join(directory, 'tiny-backups'))
  const ofLarge = new Week(large, ports.large, join(directory, 'large-backups'))
  for (const day of DAYS) {
    if (day === 'Thursday') for (const one of [large, tiny]) await one.release()
    for (const week of [ofTiny, ofLarge]) await week.backUp(day)
  }
  const figures = [
    ['', 'seven backups', 'one backup', 'pauses', 'longest waits'],
    await ofTiny.toRow('tiny'),
    await ofLarge.toRow('large')
  ]
  const ratios: [what: string, ratio: number, target: number][] = [
    ['seven backups against the code', (await ofLarge.measureMib()) / Number(values.mb), SIZE_TARGET],
    ['the median pause, large against tiny', median(ofLarge.pausesMs) / median(ofTiny.pausesMs), PAUSE_TARGET],
    ['the median of the longest waits', median(ofLarge.waitsMs) / median(ofTiny.waitsMs), PAUSE_TARGET]
  ]
  const verdicts = ratios.map(([what, ratio, target]) => [
    what,
    ratio.toFixed(2),
    target.toFixed(2),
    ratio <= target ? 'met' : 'MISSED'
  ])
  const seconds = await restoreLast(ofLarge, large.directory, join(directory, 'restored'))
  return [
    `the large application has ${values.mb} MiB in ${values.files} files; sandbox: ${await large.readSandbox()}`,
    aligned(figures),
    aligned([['', 'ratio', 'at most', ''], ...verdicts]),
    `the last backup alone restores the same code in ${seconds.toFixed(1)} s`
  ].join('\n\n')
}

const directory = await mkdtemp(join(tmpdir(), 'upstart-bench-'))
try {
  console.log(await measure(directory))
} finally {
  removeDirectory(directory)
}
