/** Tests the command-line features for planning: sites, requirements, plots, --brief, and merged fleet sizes. */
import assert from 'node:assert/strict'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { simulate } from '../../../sim/cli/command-line.ts'
import type { Outcome } from '../../../sim/runs/outcome.ts'

describe('reports for planning a roll-out', function () {
  this.timeout(60_000)
  let folder: string
  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'upstart-sim-'))
  })
  after(() => rm(folder, { recursive: true }))

  const CALM = ['--groups', '0', '--set', 'upgrades.last.schedule=immediately', '--set', 'writes=0']

  async function say(...args: string[]): Promise<{ code: number; out: string; error: string }> {
    const said = { out: '', error: '' }
    const code = await simulate(args, {
      out: (text) => {
        said.out += text
      },
      error: (text) => {
        said.error += text
      },
      screen: process.stderr,
      environment: {}
    })
    return { code, ...said }
  }

  async function shops(sites: string, seed = 1): Promise<Outcome> {
    const rows = ['hamburg', 'kiel', 'ulm'].flatMap((shop) => [1, 2, 3].map((till) => `${shop}-${till},${shop},2.5,16`))
    await writeFile(join(folder, 'shops.csv'), `name,shop,up (Mbit/s),down (Mbit/s)\n${rows.join('\n')}\n`)
    const upgrade = 'upgrades: [{ bundle: 4MiB, from: ulm-2, schedule: immediately }]'
    const file = join(folder, 'shops.yaml')
    await writeFile(file, `inventory: shops.csv\ngroups: { size: 0 }\nwrites: 0\n${sites}${upgrade}\n`)
    return JSON.parse((await say(file, '--json', '--seed', String(seed))).out)
  }

  it('the peers of a site share its link, and the report names the site of the injection @long', async () => {
    const { sites } = await shops('sites: shop\n')
    assert.deepEqual([sites!.sites, sites!.source!.site], [3, 'ulm'])
    // 2.5 Mbit/s are 312,500 bytes a second.
    for (const { site, peakSent } of sites!.busiest) assert.ok(peakSent.bytesPerSecond <= 312_500, site)
    const alone = await shops('')
    assert.equal(alone.sites, undefined)
    // A single run depends on which peers become neighbours. Over many seeds, sharing takes 1.5 times as long.
    let sharedMs = 0
    let aloneMs = 0
    for (const seed of [1, 2, 3, 4, 5]) {
      sharedMs += (await shops('sites: shop\n', seed)).fetched.max
      aloneMs += (await shops('', seed)).fetched.max
    }
    assert.ok(sharedMs > 1.25 * aloneMs, `${sharedMs} ${aloneMs}`)
    // The other sites fetch the bundle over the source's link at least once.
    assert.ok(sites!.source!.sentBytes > 4 * 2 ** 20)
  })

  it('--require decides the exit code, and reports the actual value', async () => {
    const required = ['--require', 'upgraded.max <= 1h', '--require', 'served >= 99%']
    assert.deepEqual((await say('--peers', '4', ...CALM, ...required)).error, '')
    const { code, error } = await say(
      '--peers',
      '4',
      ...CALM,
      '--require',
      'upgraded >= 99%',
      '--require',
      'fetched.max < 1ms'
    )
    assert.equal(code, 1)
    assert.match(
      error,
      /^upstart: requirement not met: all runs seed 1: fetched\.max < 1ms: the actual value is \d+ms\n$/
    )
    for (const [wrong, expected] of [
      ['upgraded.maxx <= 1h', /Usage: .*"upgraded\.maxx".* upgraded\.p95, .*upgraded\.max/],
      ['constructor > 1', /Usage: .*measure "constructor"/],
      ['served 99%', /--require "served 99%": .*comparison/],
      ['upgraded.max <= 99%', /Usage: .*"99%" .*duration/]
    ] as const) {
      const refused = await say('--require', wrong)
      assert.equal(refused.code, 2)
      assert.match(refused.error, expected)
    }
  })

  it('a measure is plotted against the swept field', async () => {
    const swept = ['--sweep', 'upgrades.last.transform=1s,20s', '--plot', 'upgraded.max', '--out', folder]
    const { out } = await say('--peers', '3', ...CALM, ...swept)
    const file = join(folder, 'swept-upgraded.max.svg')
    assert.ok(out.includes(`${file}\n`), out)
    assert.match(
      await readFile(file, 'utf8'),
      /<svg [\s\S]*>Time until the last had upgraded<[\s\S]*>upgrades\.last\.transform/
    )
    const { code, error, out: ran } = await say('--peers', '3', ...CALM, '--plot', 'served')
    assert.deepEqual([code, ran], [2, ''])
    assert.match(error, /--plot availability\.served\.time: .*--sweep/)
    const unpriced = await say('--peers', '3', ...CALM, ...swept, '--plot', 'cost')
    assert.match(unpriced.error, /Usage: --plot cost: no run/)
  })

  it('--brief says in ten lines what happens, when, and at what risk', async () => {
    const { out } = await say('--peers', '20', '--groups', '0', '--set', 'writes=0', '--brief')
    const lines = out.trim().split('\n')
    assert.ok(lines.length <= 10)
    // The default schedule begins with one peer.
    assert.match(out, /\nWhat happens: .* 1 peer upgrades first, and the others follow/)
    assert.match(out, /\nWhen: counting from the injection \(.*\), half of the peers have upgraded after /)
    assert.match(out, /\nRisk if a bug affects 1% of the peers: the first peer misses it with a probability of 99%\./)
  })

  it('--brief says on how many peers the version failed', async () => {
    const { out } = await say('--peers', '3', ...CALM, '--set', 'upgrades.last.fails=100%', '--brief')
    assert.match(out, /\nResult: failed; 0 of 3 peers run the new version, and it failed on 3\.\n/)
  })

  it('runs of several sizes are merged into a sweep', async () => {
    const files = await Promise.all(
      ['3', '5'].map(async (peers) => {
        const file = join(folder, `${peers}.jsonl`)
        await writeFile(file, (await say('--peers', peers, ...CALM, '--json')).out)
        return file
      })
    )
    const { code, out } = await say('merge', ...files)
    assert.equal(code, 0)
    assert.match(out, /peers=3 +peers=5\n/)
  })

  it('the default schedule is used by default, and can be selected by name', async () => {
    const { out } = await say(
      '--peers',
      '12',
      '--groups',
      '0',
      '--set',
      'writes=0',
      '--compare',
      'default,immediately',
      '--json'
    )
    const [plain, atOnce] = out
      .split('\n')
      .slice(0, 2)
      .map((line) => JSON.parse(line) as Outcome)
    const { out: own } = await say('--peers', '12', '--groups', '0', '--set', 'writes=0', '--json')
    assert.equal((JSON.parse(own) as Outcome).trace, plain!.trace)
    // One canary has to run it for a minute.
    assert.ok(plain!.upgraded.p50 > 60_000 && atOnce!.upgraded.max < 10_000)
  })
})
