/** Bugs in a replicated class that only show up in a replica group. */
import assert from 'node:assert/strict'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { withPlan } from '../../../../node/authoring/check/check-input.ts'
import { runChecks } from '../../../../node/authoring/check/check-process.ts'
import { historyText, reportText } from '../../../../node/authoring/check/text.ts'
import { checkSource } from '../../../../node/cli/authoring/check.ts'
import { runUpstart } from '../../cli/run-upstart.ts'

const board = (members = '') => `import { mutator, observer, Replicated } from 'upstart-peer/replicated'
export default class Board extends Replicated {
  static methods = { ...Replicated.methods, put: mutator, get: observer }
  static calls = { Board: 1 }
  async put(name, text) { await this.change(name, () => [{ text, until: Date.now() + 600_000 }, null]) }
  async get(name) { const note = await this.read(name); return note?.until > Date.now() ? note.text : null }
  ${members}
}`
const spec = (more = '') => `import { alike, defineSpec, defineType, oneOf } from 'upstart-peer/spec'
const name = alike('a', 'b')
const Board = defineType({
  initial: {},
  methods: ({ mutator, observer }) => ({
    put: mutator([name, oneOf('one', 'two')], (all, name, text) => ({ ...all, [name]: { text, leftMs: 600_000 } })),
    get: observer([name], (all, name) => all[name]?.text ?? null)
  }),
  elapse: (all, ms) =>
    Object.fromEntries(Object.entries(all).flatMap(([name, one]) => (one.leftMs > ms ? [[name, { ...one, leftMs: one.leftMs - ms }]] : [])))
})
export default defineSpec({ old: Board, new: Board, durations: ['599999ms', '1ms'], ${more} })`
const upgrade = (version: number, parts: string) => `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, description: 'a board', classes: { Board: { object: './board.ts', ${parts} } } })`

/** This cache is correct on a single peer, where every write goes through the same object. */
const CACHING = board()
  .replace('async put(name, text) {', '#seen = new Map()\nasync put(name, text) { this.#seen.delete(name);')
  .replace(
    'await this.read(name);',
    'this.#seen.has(name) ? this.#seen.get(name) : await this.read(name); this.#seen.set(name, note);'
  )

describe('a replicated class in a group under check', function () {
  this.timeout(300_000)
  let directory: string
  let made = 0
  const upstart = async (...args: string[]) => {
    const { code, out, error } = await runUpstart(args)
    assert.equal(code, 0, out + error)
  }
  const written = async (files: Record<string, string>) => {
    const source = join(directory, `source-${++made}`)
    await mkdir(source)
    for (const [name, text] of Object.entries(files)) await writeFile(join(source, name), text)
    return source
  }
  const at = (name: string) => join(directory, name)
  const second = (parts = "past: 'subtype'", code = board(), more = '', version = 2) =>
    written({ 'board.ts': code, 'spec.ts': spec(more), 'upgrade.ts': upgrade(version, `spec: './spec.ts', ${parts}`) })
  const checked = async (source: string, parents = ['v1']) => {
    const effort = { calls: 1_000, histories: 1_000, steps: 30, killed: 0, seed: 1 }
    const [report] = await withPlan(source, parents.map(at), (plan) =>
      runChecks({ ...plan, effort, suggest: false }, () => undefined)
    )
    const last = report!.check!.passes.at(-1)!
    return { ok: report!.check!.ok, inGroups: last.name.includes('members'), text: () => historyText(report!) }
  }

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-groups-'))
    await upstart('keygen', at('key'))
    await upstart('root', 'new', '--open', '--root', at('key.pub'), '--sign', at('key'), '-o', at('root.json'))
    const first = await written({ 'board.ts': board(), 'upgrade.ts': upgrade(1, '') })
    await upstart('pack', first, '--root', at('root.json'), '-o', at('v1'))
  })
  after(async () => await rm(directory, { recursive: true, force: true }))

  it('a correct upgrade passes with millisecond timing, even if members vote at an older version', async () => {
    await upstart('pack', await second(), '--no-check', '--root', at('root.json'), '--parent', at('v1'), '-o', at('v2'))
    const { ok, inGroups, text } = await checked(await second(undefined, undefined, '', 3), ['v1', 'v2'])
    assert.ok(ok && inGroups, ok ? 'no group' : text())
  })

  it('a cache in a member is found, unless the specification allows for it', async () => {
    const { ok, inGroups, text } = await checked(await second(undefined, CACHING))
    assert.deepEqual([ok, inGroups], [false, true])
    assert.match(
      text(),
      /put\(a, \w+\)@\d at member \d; get\(a\)@\d at member \d: .* returns null, expected .*inGroup: false/
    )
    const allowed = await checked(await second(undefined, CACHING, 'inGroup: false'))
    assert.deepEqual([allowed.ok, allowed.inGroups], [true, false])
  })

  it('members that cannot vote for each other are found, and the history is kept and replayed', async () => {
    const source = await second('')
    const args = ['check', source, '--parent', at('v1'), '--effort', 'short']
    const { code, out, error } = await runUpstart(args)
    assert.equal(code, 1, out + error)
    assert.match(out, /^ok: random histories.*\nVIOLATES type: three members/m)
    assert.match(out, /\*member \d upgrades\*/)
    assert.match(out, /at member \d failed: OutcomeUnknown: .*majority/)
    // The command would also repeat the check of the packed upgrade, which keeps no histories.
    const again = await checkSource(source, { parent: [at('v1')], effort: 'short', seed: '1' }, () => undefined)
    assert.match(reportText(again.reports[0]!, ''), /VIOLATES type: histories that failed before/)
    const replayed = await runUpstart([...args, '--replay', /--replay (\w+)\n/.exec(out)![1]!])
    assert.match(replayed.out, /member-\d: Board@\d puts .*\nviolates type: .* majority/s, replayed.error)
  })
})
