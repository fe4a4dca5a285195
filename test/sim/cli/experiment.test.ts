/** An experiment measures what its scenario says, and can be repeated from its results. */
import assert from 'node:assert/strict'
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { simulate } from '../../../sim/cli/command-line.ts'

const SCENARIO = `peers: 4
groups: { size: 0 }
outages: { file: ../traces/outages.csv }
upgrades: [{ at: 20s, schedule: immediately }]
calls: { perSecond: 0 }
`
const TRACE = '\uFEFFhost,down,up\r\n3,10s,80s\r\n'

describe('sim/cli: an experiment', () => {
  let folder: string
  let first: Awaited<ReturnType<typeof run>>

  async function run(scenario: string, ...args: string[]) {
    const out: string[] = []
    const error: string[] = []
    const code = await simulate([join(folder, scenario), '--json', ...args], {
      out: (text) => out.push(text),
      error: (text) => error.push(text),
      screen: { isTTY: false, write: () => true } as unknown as NodeJS.WriteStream,
      environment: {}
    })
    return { code, outcomes: out.map((line) => JSON.parse(line)), error: error.join('') }
  }

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'upstart-experiment-'))
    for (const name of ['study', 'traces']) await mkdir(join(folder, name))
    await writeFile(join(folder, 'study/study.yaml'), SCENARIO)
    await writeFile(join(folder, 'traces/outages.csv'), TRACE)
    first = await run('study/study.yaml', '--out', join(folder, 'results'), '--require', 'answered >= 99%')
  })
  after(() => rm(folder, { recursive: true }))

  it('can be repeated from the copies of its inputs', async () => {
    assert.equal(await readFile(join(folder, 'results/report-inputs/traces/outages.csv'), 'utf8'), TRACE)
    const { outcomes } = await run('results/report-inputs/study/study.yaml')
    assert.equal(outcomes[0].trace, first.outcomes[0].trace)
  })

  it('claims no successful calls if it has made none', async () => {
    const csv = await readFile(join(folder, 'results/runs.csv'), 'utf8')
    const [head, row] = csv.split('\n').map((line) => line.split(','))
    assert.equal(row![head!.indexOf('availability.served.calls')], '')
    assert.equal(first.code, 1)
    assert.match(first.error, /answered >= 99%: it was not measured/)
  })

  it('prints its summary with the released fields, even if a plot is refused', async () => {
    const { outcomes, code } = await run('study/study.yaml', '--sweep', 'peers=4,5', '--plot', 'cost')
    assert.notEqual(code, 0)
    const { summaries } = outcomes.find((one) => 'summaries' in one)
    assert.equal(summaries[0].measures['availability.served.calls'].p50, 1)
  })

  it('reports both an unmet requirement and a plot of calls that were never made', async () => {
    const flags = ['--sweep', 'peers=4,5', '--plot', 'answered', '--require', 'answered >= 99%']
    const { outcomes, error } = await run('study/study.yaml', ...flags)
    assert.match(error, /requirement not met/)
    assert.match(error + JSON.stringify(outcomes), /no run reports this measure/)
  })

  it('leaves a peer that returned later out of stayedUp', () => {
    const [{ informed, upgraded, stayedUp }] = first.outcomes
    assert.equal(stayedUp.peers, 3)
    assert.ok(informed.max >= 59_000)
    assert.ok(stayedUp.informedMs >= informed.p50 && stayedUp.informedMs < stayedUp.upgradedMs)
    assert.ok(stayedUp.upgradedMs >= upgraded.p50 && stayedUp.upgradedMs < 59_000)
  })

  it('counts a peer that returned before the injection as one that stayed up', async () => {
    const { outcomes } = await run('study/study.yaml', '--set', 'upgrades.last.at=100s')
    const [{ informed, upgraded, stayedUp }] = outcomes
    assert.deepEqual(stayedUp, { peers: 4, informedMs: informed.max, upgradedMs: upgraded.max })
  })

  it('sends a bundle with its own size, even if that is less than a piece', async () => {
    const { outcomes } = await run('study/study.yaml', '--sweep', 'upgrades.last.bundle=100kB,200kB')
    const [small, large] = outcomes
    // Three of the four peers download the additional 100 kB.
    assert.equal(large.rollout.bytesPerPeer - small.rollout.bytesPerPeer, 75_000)
  })
})
