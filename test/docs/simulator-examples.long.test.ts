/** Runs every example of docs/reference/simulator.md, and the guide to experiments, with small fleets. */
import assert from 'node:assert/strict'
import { existsSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { simulate } from '../../sim/cli/command-line.ts'
import { upgradeSchema } from '../../sim/scenario-file/schema.ts'
import { UpgradeFiles } from '../sim/upgrade-files.ts'
import { blocksOf, readPage } from './pages.ts'
import { Reader } from './reader.ts'

async function run(args: readonly string[]): Promise<string> {
  const said: string[] = []
  const errors: string[] = []
  const streams = { out: (text: string) => said.push(text), error: (text: string) => errors.push(text) }
  assert.equal(
    await simulate(args, { ...streams, screen: process.stderr, environment: {} }),
    0,
    [...said, ...errors].join('')
  )
  return said.join('')
}

describe('docs/reference/simulator.md: examples', function () {
  this.timeout(600_000)
  const page = readPage('docs/reference/simulator.md')
  const blocks = blocksOf(page)
  const start = process.cwd()
  let files: UpgradeFiles
  before(async () => {
    files = new UpgradeFiles()
    process.chdir(files.folder)
    await files.write(2)
    mkdirSync('shop')
    symlinkSync('../v2.upgrade', 'shop/v2.upgrade')
    writeFileSync('mine.ts', 'export default () => ({ go: true })')
    writeFileSync('my.yaml', 'schedules: { careful: { gradual: { over: 1m } } }')
    writeFileSync('fleet.json', JSON.stringify({ peers: [{ peer: 'a', group: null, labels: {} }] }))
    for (const { language, text } of blocks)
      if (language === 'csv') writeFileSync(/^# (.+)/.exec(text)?.[1] ?? 'shops.csv', text)
  })
  after(() => {
    process.chdir(start)
    return files.remove()
  })

  function runScenario(text: string): Promise<string> {
    writeFileSync('example.yaml', text)
    return run(['example.yaml', '--peers', '6'])
  }

  for (const { language, text, line } of blocks)
    if (language === 'yaml') it(`the scenario in line ${line} runs`, () => runScenario(text))

  for (const topology of /^topology: +# or (.+)$/m.exec(page)![1]!.match(/\{.*\}|[\w-]+/g)!)
    it(`the topology ${topology} runs`, () => runScenario(`topology: ${topology}`))

  /** Puts a field that a sentence quotes into its place in a scenario. */
  function complete(name: string, value: string): string {
    const [parent, child] = name.split('.')
    if (child !== undefined) return `${parent}: { ${child}: ${value} }`
    if (name === 'outages') return `requests: { outages: ${value} }`
    if (name === 'success') return `upgrades: [{ schedule: { waves: [[0.5, 1], { every: 1m, success: ${value} }] } }]`
    if (name in upgradeSchema.shape) return `upgrades: [{ ${name}: ${value} }]`
    return `labels: { kind: { till: 1, office: 1 } }\n${name}: ${value}`
  }
  for (const [, name, value] of page.matchAll(/`([\w.]+): ([^`\n]+)`/g))
    it(`the field "${name}: ${value}" runs`, () => runScenario(complete(name!, value!)))

  for (const [, schedule] of page.matchAll(/`(\{ [^`…]+ \})`/g))
    it(`the schedule ${schedule} runs`, () =>
      runScenario(`writes: 0\ncalls: { perSecond: 0 }\nupgrades: [{ schedule: ${schedule} }]`))

  it('the commands run', async () => {
    const lines = [...page.matchAll(/^ {4}upstart sim(.*?)(?: +#.*| > (.+))?$/gm)]
    assert.ok(lines.length > 10)
    for (const [, line, target] of lines) {
      const words =
        line!
          .replace(/--seeds \d+/, '--seeds 3')
          .replace(/--shard \S+/, '--shard 1/1')
          .match(/'[^']*'|\S+/g) ?? []
      const out = await run([...words.map((word) => word.replaceAll("'", '')), '--peers', '3'])
      if (target !== undefined) writeFileSync(target, out)
    }
  })
})

describe('docs/guides/experiment.md', function () {
  this.timeout(600_000)

  it('leads to the plots that it shows, here for a smaller fleet', async () => {
    const page = readPage('docs/guides/experiment.md')
    const reader = await Reader.begin('docs/guides/experiment.md', { awaited: /^$/, ports: [] })
    try {
      await reader.followBlocks(blocksOf(page.replaceAll(/(peers:?) \d+/g, '$1 12')))
      const plots = [...page.matchAll(/\/(swept-[\w.]+\.svg)/g)]
      assert.ok(plots.length > 1)
      for (const [, name] of plots) assert.ok(existsSync(join(reader.directory, 'results', name!)), name)
    } finally {
      await reader.close()
    }
  })
})
