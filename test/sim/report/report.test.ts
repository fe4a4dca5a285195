/** What `--out` writes. */
import assert from 'node:assert/strict'
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { summarizeReason } from '../../../sim/checks/reason-summary.ts'
import { simulate } from '../../../sim/cli/command-line.ts'
import { formatCsv } from '../../../sim/report/report-files.ts'
import { buildPlots, comparisons } from '../../../sim/report/report-plots.ts'
import { NARROW, type Plot, renderSvg } from '../../../sim/report/svg-plot.ts'
import { sweepPlot } from '../../../sim/report/sweep-plots.ts'
import { tabulate } from '../../../sim/runs/measure-table.ts'
import type { Run } from '../../../sim/runs/outcome.ts'
import { countByName, nameReason } from '../../../sim/runs/reason-names.ts'
import { MEASURES } from '../../../sim/runs/statistics.ts'

const WARNING = /Warnings<\/h2><ul><li>a schedule&#39;s constraints allow 2 members[^<]*<\/li><\/ul>/
const quiet = { out: () => undefined, error: () => undefined, screen: process.stderr, environment: {} }

describe('sim/report', () => {
  let folder: string
  let files: Record<string, string>
  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'upstart-report-'))
    const args = [
      '--peers',
      '4',
      '--seeds',
      '2',
      '--set',
      'upgrades.0.at=5s',
      '--set',
      'description=<b>&"bold"',
      '--set',
      'groups.unavailable=1',
      '--schedule',
      '{ when: { canary: { count: 1, soak: 1m } }, constraints: [{ rolling: { by: group, unavailable: 2 } }] }',
      '--sweep'
    ]
    assert.equal(await simulate([...args, 'network.delay=1ms,30ms', '--out', folder], quiet), 0)
    const names = await readdir(folder)
    files = Object.fromEntries(
      await Promise.all(names.map(async (name) => [name, await readFile(join(folder, name), 'utf8')]))
    )
  })
  after(() => rm(folder, { recursive: true }))

  it('the page is self-contained', () => {
    const html = files['report.html']!
    assert.match(html, /default-src 'none'/)
    assert.doesNotMatch(html, /<script|<link(?! rel="icon" href="data:,")|<img|<iframe|@import|url\(|\bsrc=/)
    const addresses = [...html.matchAll(/https?:\/\/[^\s"'<]+/g)].map(([address]) => address)
    assert.deepEqual([...new Set(addresses)], ['http://www.w3.org/2000/svg'], 'the name of SVG is no address')
    assert.match(html, /&#60;b&#62;&#38;&#34;bold&#34;/)
  })

  it('it has each plot of each variant, the comparison, and the table', () => {
    const html = files['report.html']!
    assert.equal(html.match(/<svg /g)!.length, html.match(/<\/svg>/g)!.length)
    for (const title of [
      'Informed, fetched, upgraded',
      'Versions',
      'Upgrade phases',
      'What peers wait for',
      'Fleet traffic',
      'Traffic per peer',
      'Failed calls'
    ])
      assert.equal(html.split(`aria-label="${title}"`).length, 5, title)
    assert.equal(
      html.match(/<li>4 peers; finished after [^<]* and all within [^<]* of injecting version 2</g)!.length,
      2
    )
    assert.equal(html.match(/<li>served: [\d.]+% of the time, [\d.]+% of \d+ calls/g)!.length, 2)
    for (const plot of ['upgraded', 'fetched', 'informed', 'down'])
      assert.match(files[`compared-${plot}.svg`]!, /^<svg xmlns=/)
    for (const cell of ['network.delay=1ms', 'network.delay=30ms', 'Time until 99% had upgraded'])
      assert.ok(html.includes(`>${cell}<`), cell)
    assert.doesNotMatch(html, /NaN|undefined|Infinity/)
  })

  it('a chart and the summaries come first, and figures have names and units', () => {
    const html = files['report.html']!
    const places = [
      '<svg ',
      '<h2>Summary',
      '>Result<',
      'bandwidth is unlimited',
      '<li>4 peers; finished',
      '<h2>Measurements'
    ].map((one) => html.indexOf(one))
    assert.ok(
      places.every((place, at) => place > (places[at - 1] ?? 0)),
      places.join()
    )
    assert.match(html, />Result<\/td><td>2 finished<\/td><td>2 finished</)
    assert.match(html, />Upgraded<\/td><td>4 peers</)
    assert.match(html, />Service uptime<\/td><td>[\d.]+%/)
    assert.match(html, />Data sent per peer in the whole run<\/td><td>[\d.]+ [kM]B/)
    for (const measure of Object.keys(MEASURES)) assert.ok(!html.includes(`>${measure}<`), measure)
  })

  it('a phone gets each plot in a width at which its text keeps its size, and no text leaves the picture', () => {
    const widths = [...files['report.html']!.matchAll(/viewBox="0 0 (\d+) /g)].map(([, width]) => Number(width))
    assert.equal(2 * widths.filter((one) => one === NARROW).length, widths.length)
    const long = 'Time until the last peer of the fleet had upgraded to the version'
    const lines = [{ name: '', points: [[0, 1] as const] }]
    const plot: Plot = { name: 'p', title: long, caption: '', notes: [long], x: { label: '' }, y: { label: '' }, lines }
    const texts = [...renderSvg(plot, NARROW).matchAll(/<text x="4"[^>]*>([^<]*)/g)].map(([, text]) => text!)
    assert.equal(texts.join(' '), `${long} ${long}`)
    assert.ok(texts.every(({ length }) => length < long.length))
  })

  it('the summary counts the failed calls, because their share depends on the length of a run', () =>
    assert.match(files['report.html']!.split('<h2>Assumptions')[0]!, />Failed calls<\/td><td>\d/))

  it('it has each warning of the terminal once', () => assert.match(files['report.html']!, WARNING))

  it('it says where its times count from', () =>
    assert.match(files['report.html']!, /times: [^<]* start of the run, [^<]* last injection, 5s later/))

  it('it repeats the summary only on request', () =>
    assert.doesNotMatch(files['report.html']!.replace(/<details>.*?<\/details>/g, ''), /% of the time|finished after/))

  it('every measure has one row, and a share of 1 is 100%', () => {
    const spread = { median: 1, p50: 1, p95: 1, least: 1, most: 1 }
    const measures = Object.fromEntries(Object.keys(MEASURES).map((name) => [name, spread]))
    const summary = { variant: {}, runs: 1, seeds: [1], failed: 0, result: 'finished', readsCensus: true, measures }
    const rows = tabulate([summary]).flatMap((one) => one.rows)
    assert.deepEqual(rows.map(({ measure }) => measure).sort(), Object.keys(MEASURES).sort())
    const shares = rows.filter(({ measure }) => measure.startsWith('availability.served.'))
    assert.deepEqual(
      shares.map(({ cells }) => cells),
      [['100%'], ['100%']]
    )
  })

  it('the time series show how the fleet moved from one version to the next', () => {
    const [head, ...rows] = files['series.csv']!.trim()
      .split('\n')
      .map((row) => row.split(','))
    const column = (name: string) => head!.indexOf(name)
    const of = rows.filter((row) => row[0] === 'network.delay=30ms' && row[1] === '2')
    const times = of.map((row) => Number(row[column('atMs')]))
    assert.deepEqual(
      times,
      times.toSorted((a, b) => a - b)
    )
    assert.deepEqual([of[0]![column('atMs')], of[0]![column('version 1')]], ['0', '4'], 'the fleet was there before')
    assert.deepEqual([of.at(-1)![column('version 2')], of.at(-1)![column('upgraded')]], ['4', '4'])
    assert.ok(of.some((row) => row[column('version 1')] === '4'))
    assert.equal(files['runs.csv']!.trim().split('\n').length, 5)
  })

  const readRuns = (): Run[] =>
    files['runs.jsonl']!.trim()
      .split('\n')
      .map((line) => JSON.parse(line))

  it('runs.csv has the seed and the swept value of each run', () => {
    const rows = files['runs.csv']!.trim()
      .split('\n')
      .map((row) => row.split(','))
    assert.deepEqual(
      rows.map((row) => `${row[1]} ${row.slice(-2).join(' ')}`),
      ['seed network.delay network.delay.number', '1 1ms 1', '2 1ms 1', '1 30ms 30', '2 30ms 30']
    )
  })

  it('each measure that varies is plotted with its unit, its runs and the size of the sample', () => {
    for (const measure of ['informed.p50', 'upgraded.max', 'messages.perPeer'])
      assert.match(
        files[`swept-${measure}.svg`]!,
        />1ms<.*>30ms<.*>(\w*seconds|number of messages)<.*<circle.*4 simulated peers, 2 seeds/s
      )
    assert.ok(!('swept-stuck.svg' in files))
    assert.ok(!('swept-fetched.max.svg' in files), 'the download was not simulated')
  })

  it('M84: a sweep has the median and the runs at each value, and admits an incomplete run', () => {
    const { outcome } = readRuns()[0]!
    const run = (bundle: string, max: number, peers = 4) => ({
      ...outcome,
      variant: { bundle },
      upgraded: { ...outcome.upgraded, max, peers }
    })
    const plot = sweepPlot([run('1GB', 90), run('1GB', 10, 3), run('2MB', 4), run('2MB', 0, 0)], 'upgraded.max')!
    assert.deepEqual(plot.lines, [
      {
        name: '',
        points: [
          [2e6, 4],
          [1e9, 50]
        ],
        samples: [[4], [90, 10]]
      }
    ])
    assert.ok(plot.x.log)
    assert.match(renderSvg(plot), />100<.*Not all peers upgraded in 2 runs/s)
  })

  it('M84: the band of several seeds reaches from the fastest run to the slowest', () => {
    const runs = readRuns().slice(2)
    const band = comparisons(runs)[0]!.lines[0]!.band!
    const [fast, slow] = runs.map(({ curves }) => curves.reached.upgraded.quantilesMs.at(-1)!).sort((a, b) => a - b)
    assert.ok(fast! < slow!)
    assert.equal(band.at(-1)![0], slow)
    for (const run of runs)
      for (const [ms, share] of buildPlots(run)[0]!.lines.at(-1)!.points) {
        const [, least, most] = band.findLast(([at]) => at <= ms)!
        assert.ok(least <= share && share <= most, `${ms}`)
      }
  })

  it('merging the output of a shard gives the same report', async () => {
    const again = join(folder, 'again')
    assert.equal(await simulate(['merge', join(folder, 'runs.jsonl'), '--out', again], quiet), 0)
    for (const name of ['series.csv', 'runs.csv', 'compared-upgraded.svg', '1-spread.svg'])
      assert.equal(await readFile(join(again, name), 'utf8'), files[name], name)
    assert.match(await readFile(join(again, 'report.html'), 'utf8'), WARNING)
  })

  it('a time axis has ticks at round durations, within its frame', () => {
    const plot: Plot = {
      name: 'x',
      title: 'a < b',
      caption: '',
      x: { label: 'time', time: true, format: (ms) => `${ms / 60_000} min` },
      y: { label: 'peers' },
      lines: [
        {
          name: 'one',
          points: [
            [0, 0],
            [600_000, 3],
            [1_500_000, 7]
          ]
        }
      ]
    }
    const svg = renderSvg(plot)
    for (const tick of [0, 5, 10, 15, 20, 25]) assert.ok(svg.includes(`>${tick} min<`), `${tick}`)
    assert.match(svg, /<path d="M64,260L[\d.]+,[\d.]+L624,[\d.]+"/)
    assert.match(svg, /aria-label="a &#60; b"/)
  })

  it('the labels of a logarithmic axis do not overlap', () => {
    const hours = renderSvg({
      name: 'a',
      title: 'a',
      caption: '',
      x: { label: 'time', log: true, time: true, format: (ms) => `${ms / 60_000} min` },
      y: { label: 'peers' },
      lines: [
        {
          name: 'upgraded',
          points: [
            [70_000, 0],
            [21_600_000, 7]
          ]
        }
      ]
    })
    assert.ok(hours.includes('>10 min<') && hours.includes('>30 min<'))
    assert.ok(!hours.includes('>15 min<'))
  })

  it('summaries of reasons ignore names and numbers', () => {
    assert.equal(summarizeReason('step 1 of 2: waits for canaries: 1 of 3 run version 2'), 'waits for canaries')
    assert.equal(
      summarizeReason('P0000012 of group G4 may not be down beside it'),
      '… of group … may not be down beside it'
    )
    assert.equal(
      summarizeReason('canaries: 2 of 2 run version 2; soaks until 2027-01-15T08:05:00Z, 5m in all'),
      'soak of canaries'
    )
    assert.equal(
      summarizeReason('./mine.ts says: 3 of 8 neighbours: too few'),
      './mine.ts says: … of … neighbours: too few'
    )
    const other = 'is for peers with region=eu; this peer has region=us'
    assert.equal(
      summarizeReason(`any of these: ${other}; waits for its window (0 1 * * * UTC)`),
      'waits for its window'
    )
    const none = 'this node never upgrades by this schedule'
    assert.equal(summarizeReason(`any of these: ${other}; ${none}`), 'is for peers with region=eu')
  })

  it('readers get words in place of the ellipses of a summary', () => {
    const until = 'waits until 2027-01-15T08:05:00Z'
    for (const [sentence, name] of [
      [`${until}, the time assigned to this peer within 1h 30m`, 'waits for its turn in a gradual roll-out'],
      [`${until}, 5m in all`, 'waits for a delay to pass'],
      ['waits for wave 1 of 3: 0 of 2 run version 2', 'waits for an earlier wave'],
      ['waits until …000012 has rehearsed version 2', 'waits until another peer has rehearsed the version'],
      ['./mine.ts says: waits for 3', './mine.ts says: waits for N']
    ] as const)
      assert.equal(nameReason(summarizeReason(sentence)), name)
    assert.deepEqual(countByName({ 'waits for …, …': 1, 'waits for …, …, …': 2 }), { 'waits for other peers': 3 })
  })

  it('names stay text in a spreadsheet, and numbers stay numbers', () => {
    assert.equal(
      formatCsv([['=1+1', '@a', '-x', '+1,2', 'a\rb', -1, Number.NaN]]),
      `'=1+1,'@a,'-x,"'+1,2","a\rb",-1,\n`
    )
  })

  it('CSV cells are quoted where necessary', () => {
    assert.equal(formatCsv([['a,b', 'say "x"', 3]]), '"a,b","say ""x""",3\n')
  })
})
