/** Gives the same texts to the readers of all files that users write. */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parse } from 'yaml'
import { readServiceFile } from '../../../../node/authoring/application/service-file.ts'
import { readYamlBytes } from '../../../../node/base/encoding/yaml-file.ts'
import { readFile } from '../../../../node/peer/config/configuration-file.ts'
import { readConfiguration } from '../../../../node/peer/config/configuration-loader.ts'
import { whole } from '../../../../sim/cli/command-line.ts'
import { loadScenario } from '../../../../sim/scenario-file/files.ts'
import { parseOverride } from '../../../../sim/scenario-file/yaml-parser.ts'
import { Refusal } from '../../../../src/errors.ts'
import { YamlText } from '../../../../src/yaml-reader.ts'

const SERVICE = 'name: Desk\ncommand: node server.js\nhosts: each\n'
const lines = (count: number, line: (at: number) => string): string =>
  Array.from({ length: count }, (_, at) => `${line(at)}\n`).join('')

describe('the YAML files that users write', function () {
  this.timeout(120_000)
  let folder: string
  before(() => {
    folder = mkdtempSync(join(tmpdir(), 'upstart-yaml-'))
  })
  after(() => rmSync(folder, { recursive: true }))

  function write(text: string): string {
    const path = join(folder, 'file.yaml')
    writeFileSync(path, text)
    return path
  }
  const readSettings = (path: string) => readConfiguration(['--config', path, '--data', 'd', '--root', 'r'])
  const readScenario = (path: string) => loadScenario(path, [])
  async function assertRefused(path: string, cause: RegExp): Promise<void> {
    for (const read of [readServiceFile, readSettings, readScenario])
      await assert.rejects(read(path), (error) => error instanceof Refusal && cause.test(error.message))
  }

  const mistakes: [string, () => string, RegExp][] = [
    ['emphasis', () => 'description: *draft*', /\*draft\* as an alias.*quotes/],
    ['200,000 keys @long', () => lines(200_000, (at) => `k${at}: 1`), /more than 100000 keys/],
    ['an endless list @long', () => `a: [${'1,'.repeat(1e6)}]`, /more than 250000 list items/],
    ['deep brackets', () => `a: ${'['.repeat(50_000)}`, /100 levels/],
    ['deep lists', () => `a:\n${'- '.repeat(50_000)}x`, /100 levels/],
    ['deep indentation', () => lines(1000, (at) => `${' '.repeat(at)}a:`), /100 levels/],
    ['deep aliases', () => `a: &a0 x\n${lines(200, (at) => `k${at}: &a${at + 1} [*a${at}]`)}`, /100 levels/],
    ['doubling aliases', () => `a: &a0 []\n${lines(40, (at) => `k${at}: &a${at + 1} [*a${at}, *a${at}]`)}`, /4 MiB/],
    ['many aliases', () => `a: &a x\nb: [${'*a,'.repeat(10_000)}]`, /10000 anchors and aliases/],
    ['a Markdown fence', () => '```yaml\na: 1\n```\n', /Markdown fence/],
    ['a closing fence', () => 'a: 1\n```\n', /\b2\b.*Markdown fence/],
    ['a no-break space as indentation', () => 'a:\n\u00a0\u00a0b: 1', /no-break space/],
    ['a no-break space after a colon', () => 'a: 1\nb:\u00a02\nc: 3', /no-break space/],
    ['only no-break spaces', () => 'a:\u00a01\nb:\u00a02', /no-break space/],
    ['a line with a no-break space', () => 'a: 1\n\u00a0\nb: 2', /no-break space/],
    ['a zero-width space', () => '\u200ba: 1', /U\+200B/],
    ['a stray bracket', () => 'a: 1\n]\nb: 2', /correct the YAML/],
    ['a repeated key', () => 'a: { b: 1, b: 2 }', /"b" is set twice/]
  ]
  for (const [what, text, cause] of mistakes) it(`each reader names ${what}`, () => assertRefused(write(text()), cause))

  it('each reader refuses a file that is too large to be read whole', async () => {
    const path = write('a: 1\n')
    truncateSync(path, 2 ** 32)
    await assertRefused(path, /larger than 4 MiB/)
  })

  it('a file of up to 4 MiB is read whole', () => {
    for (const length of [0, 2 ** 16 - 1, 2 ** 16, 2 ** 16 + 1, 2 ** 22]) {
      const text = lines(length / 4 + 1, (at) => at.toString(36).padStart(3)).slice(0, length)
      assert.ok(
        readYamlBytes(write(text), (cause) => assert.fail(String(cause))).toString() === text,
        `${length} bytes`
      )
    }
  })

  it('a no-break space in an invalid value is named', async () => {
    await assert.rejects(readScenario(write('network:\n  delay:\u00a05ms')), /no-break space/)
    await assert.rejects(readScenario(write('network: { delay: 5ms,\u00a0loss: 0 }')), /no-break space/)
    await assert.rejects(readSettings(write('logLevel: info\u00a0')), /no-break space/)
    await assert.rejects(readServiceFile(write(`${SERVICE}port: 3000\u00a0`)), /no-break space/)
  })

  it('10.000 is refused as a number of peers', async () => {
    await assert.rejects(readScenario(write('peers: 10.000')), /line 1.*write 10000 or 10/)
    await assert.rejects(loadScenario(undefined, [parseOverride('--set', 'peers', '10.000')]), /write 10000 or 10/)
    assert.throws(() => whole('10.000'), /write 10000 or 10/)
  })

  it('a doubtful value that earlier releases accepted keeps its meaning, and gets a warning', async () => {
    const settings = readFile(write('drainMs: 10.000\nname: 1.000\nlabels: { a: b,\u00a0c: d }'))
    assert.deepEqual(settings.values, { drainMs: 10, name: '1.000', labels: { a: 'b', '\u00a0c': 'd' } })
    assert.match(settings.warnings.join('\n'), /^.*:1:10: 10\.000 means 10; .*\n.*:3:16: a no-break space.*$/)
    assert.match((await readServiceFile(write(`${SERVICE}port: 3.000`))).warnings.join(), /3000 or 3/)
    assert.match((await readScenario(write('writes: 2.500'))).text.warnings.join(), /2500 or 2\.5/)
  })

  it('valid texts have the values that the library gives them, and no warning', () => {
    for (const text of [
      '',
      '---\na: 1.125\nb: 0.500\n...\n',
      '#\u00a0note\na: 10\u00a0km\nb: "\u00a0"',
      'a: |\n  ```\n  code\n  ```\n',
      'a: &x [&x 1, *x]\nb: *x\nc: [d: 1, d: 2]',
      '%YAML 1.1\n---\na: &x { b: yes }\nc: { <<: *x }',
      `${'['.repeat(100)}1${']'.repeat(100)}`
    ]) {
      const { value, warnings } = new YamlText(text, { code: 'Usage', formatPlace: String })
      assert.deepEqual([value, warnings], [parse(text), []])
    }
  })

  it('a scenario may have as many faults as its schema allows @long', async () => {
    const faults = lines(10_000, (at) => `  - { at: ${at}s, what: crash, nodes: [1], down: [1s, 2s] }`)
    assert.equal((await readScenario(write(`faults:\n${faults}`))).document.faults.length, 10_000)
  })
})
