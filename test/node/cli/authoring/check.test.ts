import assert from 'node:assert/strict'
import { cp, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { withPlan } from '../../../../node/authoring/check/check-input.ts'
import { runChecks } from '../../../../node/authoring/check/check-process.ts'
import { pack } from '../../../../node/authoring/pack/pack.ts'
import { openUpgradeFile } from '../../../../node/peer/bundles/upgrade-file.ts'
import { runUpstart } from '../run-upstart.ts'

const ROOT = fileURLToPath(new URL('../../../../', import.meta.url))
const SETS = join(ROOT, 'examples/sets')

describe('upstart check', function () {
  this.timeout(60_000)
  let directory: string
  let parent: string
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-check-'))
    parent = join(directory, 'v1.upgrade')
    await pack({
      source: join(SETS, 'v1'),
      fleet: 'ab'.repeat(32),
      parents: [],
      expiresMs: Date.parse('2090-01-01T00:00:00Z'),
      out: parent
    })
  })
  after(async () => await rm(directory, { recursive: true, force: true }))

  const upstart = (...args: string[]) => runUpstart(args)

  /** Copies the example, and replaces one string in one of its files. */
  async function changed(file: string, from: string, to: string): Promise<string> {
    const copy = await mkdtemp(join(directory, 'sets-'))
    await cp(SETS, copy, { recursive: true })
    for (const name of ['models.ts', 'v1/int-set.ts', ...(await names())]) {
      const path = join(copy, name)
      const text = (await readFile(path, 'utf8')).replaceAll(/'(\.\.\/)+src\//g, `'${ROOT}src/`)
      assert.ok(name !== `v2/${file}` || text.includes(from), `${file} has no ${from}`)
      await writeFile(path, name === `v2/${file}` ? text.replace(from, to) : text)
    }
    return join(copy, 'v2')
  }
  const names = async () =>
    ['upgrade', 'spec', 'color-set', 'future-color-set', 'past-int-set', 'transform'].map((name) => `v2/${name}.ts`)

  it('a correct upgrade prints the method matrix and the coverage, and exits with 0', async () => {
    const { code, out } = await upstart('check', join(SETS, 'v2'), '--parent', parent, '--effort', 'short')
    assert.equal(code, 0, out)
    assert.match(out, /insert@1 +mutator +intercepted +delegated/)
    assert.match(out, /ok: the upgrade at every position \(in memory, up to \d mutators\): \d+ histories/)
    assert.match(out, /nothing wrong was found\n$/)
    assert.doesNotMatch(out, /does not model/)
  })

  it('a wrong upgrade prints the shortest history, the rule and a replay command, and exits with 1', async () => {
    const wrong = await changed('future-color-set.ts', "static intercepts = ['insert', 'delete'] as const", '')
    const args = ['check', wrong, '--parent', parent, '--effort', 'short', '--seed', '7']
    const { code, out } = await upstart(...args)
    assert.equal(code, 1, out)
    assert.match(out, /violates sequence: getColor\(1\)@2 returns "red", expected "blue"/)
    for (const line of ['insertColor(1, red)@2', 'delete(1)@1', 'insert(1)@1']) assert.ok(out.includes(line), line)
    assert.ok(out.includes(`replay: upstart ${args.join(' ')}`))
    const [, id = ''] = /--replay (\w+)\n/.exec(out) ?? []
    const replay = await upstart('check', wrong, '--parent', parent, '--replay', id)
    assert.equal(replay.code, 1)
    assert.match(replay.out, /insertColor\(1, red\)@2\n.*\n +IntSet@1 puts .*\n +ColorSet@2 calls insert\(1\)/)
    assert.match(replay.out, /getColor\(1\)@2 = "red" +must be "blue"/)
    assert.match((await upstart('check', wrong, '--parent', parent, '--replay', 'none')).error, / \w{8}\n$/)
    const page = join(directory, 'report.html')
    const { classes } = JSON.parse((await upstart(...args, '--json', '--suggest', '--html', page)).out)
    assert.equal(classes[0].check.ok, false)
    assert.deepEqual(
      classes[0].check.passes.map(({ name }: { name: string }) => name),
      ['histories that failed before'],
      'what failed is tried first'
    )
    assert.equal(classes[0].failedBefore, join(wrong, '.upstart-check', `${id}.json`))
    assert.deepEqual(classes[0].suggestion, [{ phase: 'before', method: 'insertColor', args: [null, 'red'] }])
    const html = await readFile(page, 'utf8')
    assert.match(html, /<svg .*callers at 1.*insertColor\(1, red\)@2.*must be &quot;blue&quot;/s)
    assert.ok(!/<script|https?:/.test(html), 'it needs nothing else')
  })

  it('a kept history that the specification no longer allows is dropped @long', async () => {
    const wrong = await changed('future-color-set.ts', "static intercepts = ['insert', 'delete'] as const", '')
    const args = ['check', wrong, '--parent', parent, '--effort', 'short']
    const [, id = ''] = /--replay (\w+)\n/.exec((await upstart(...args)).out) ?? []
    const models = join(wrong, '../models.ts')
    const text = await readFile(models, 'utf8')
    assert.match(text, /alike\(1, 2\)/)
    await writeFile(models, text.replace('alike(1, 2)', 'alike(3, 4)'))
    const { check } = JSON.parse((await upstart(...args, '--json')).out).classes[0]
    assert.deepEqual([check.passes[0].name, check.passes[0].violation], ['histories that failed before', null])
    assert.match((await upstart(...args, '--replay', id)).error, /no longer allows/)
  })

  it('pack runs and records a short check, and refuses a wrong upgrade unless --no-check is passed @long', async () => {
    await upstart('keygen', join(directory, 'root'))
    const root = join(directory, 'root.json')
    const keys = ['root', 'release', 'operator'].flatMap((role) => [`--${role}`, join(directory, 'root.pub')])
    await upstart('root', 'new', '--open', ...keys, '--sign', join(directory, 'root'), '-o', root)
    const first = join(directory, 'first.upgrade')
    await upstart('pack', join(SETS, 'v1'), '--root', root, '-o', first)
    const rest = ['--root', root, '--parent', first, '-o', join(directory, 'second.upgrade'), '--json']
    const { checked } = JSON.parse((await upstart('pack', join(SETS, 'v2'), ...rest)).out)
    assert.deepEqual(checked.classes, ['ColorSet'])
    assert.ok(checked.histories > 100)
    const file = await openUpgradeFile(join(directory, 'second.upgrade'))
    assert.deepEqual(file.envelope.content.checked, checked)
    await file.close()
    const wrong = await changed('future-color-set.ts', "static intercepts = ['insert', 'delete'] as const", '')
    const refused = await upstart('pack', wrong, ...rest)
    assert.equal(refused.code, 1)
    const { name, message } = JSON.parse(refused.out).error
    assert.equal(name, 'CheckFailed')
    assert.match(message, /ColorSet .*upstart check .*--no-check/)
    assert.equal(JSON.parse((await upstart('pack', wrong, ...rest, '--no-check')).out).checked, null)
  })

  it('without a specification, interfaces and responses are compared', async () => {
    const bare = await changed('upgrade.ts', "spec: './spec.ts',", '')
    const { code, out } = await upstart('check', bare, '--parent', parent, '--effort', 'short')
    assert.equal(code, 0)
    assert.match(out, /in version 2, insert is gone, but the past adapter serves it/)
    assert.match(out, /no specification/)
    assert.match(out, /no undeclared difference was found in [\d,]+ responses, covering 7 of 7 methods/)
  })

  it('refuses an interceptor for a method that is not a mutator, and a missing module', async () => {
    const odd = await changed('future-color-set.ts', "intercepts = ['insert', 'delete']", "intercepts = ['contains']")
    const { error } = await upstart('check', odd, '--parent', parent)
    assert.match(error, /Malformed: .*contains, .* delete, insert\)/)
    const lost = await changed('upgrade.ts', './transform.ts', './transfrom.ts')
    assert.match((await upstart('check', lost, '--parent', parent)).error, /"\.\/transfrom\.ts", which upgrade\.ts /)
  })

  it('reports a call that never returns, whether it waits or loops @long', async () => {
    const waits = await changed(
      'color-set.ts',
      'getColor(x: number): string | null {',
      'async getColor(x: number) {\nawait new Promise(() => {})'
    )
    assert.match((await upstart('check', waits, '--parent', parent)).error, /getColor@2 .*promise/)
    const loops = await changed('transform.ts', '(context: TransformContext): void {', '$&\nfor (;;);')
    const effort = { calls: 1, histories: 1, killed: 0, seed: 1 }
    const check = withPlan(loops, [parent], (plan) =>
      runChecks({ ...plan, effort, suggest: false, stuckMs: 2_000 }, () => undefined)
    )
    await assert.rejects(check, { name: 'Malformed', message: /the migration, .* CPU time/ })
  })

  it('R2: checks the step from the previous version in an upgrade that replaces others @long', async () => {
    const from = "transform: './transform.ts',"
    const replacing = await changed('upgrade.ts', from, `${from} ways: { 1: './other.ts' },`)
    await writeFile(join(replacing, 'other.ts'), 'export default function transform() {}\n')
    const { code, out, error } = await upstart('check', replacing, '--parent', parent, '--effort=short', '--no-strict')
    assert.equal(code, 0, out + error)
  })

  it('reports missing old code, an invalid effort or seed, and an invalid specification', async () => {
    const without = await upstart('check', join(SETS, 'v2'))
    assert.deepEqual([without.code, without.out], [1, ''])
    assert.match(without.error, /^upstart: UnknownClass: class IntSet .*--parent/)
    assert.equal((await upstart('check', join(SETS, 'v2'), '--parent', parent, '--effort', 'huge')).code, 2)
    assert.equal((await upstart('check', join(SETS, 'v2'), '--parent', parent, '--seed', 'x')).code, 2)
    const none = await changed('spec.ts', 'export default defineSpec(', 'export const spec = defineSpec(')
    assert.match((await upstart('check', none, '--parent', parent)).error, /Malformed: spec: .*defineSpec/)
  })
})
