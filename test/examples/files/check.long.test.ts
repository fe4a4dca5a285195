/** SPEC Q: the check on disk finds the defects in variants of the example, and passes the example itself. */
import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import spec from '../../../examples/files/v2/spec.ts'
import { withPlan } from '../../../node/authoring/check/check-input.ts'
import { runChecks } from '../../../node/authoring/check/check-process.ts'
import type { ClassReport } from '../../../node/authoring/check/report.ts'
import { pack } from '../../../node/authoring/pack/pack.ts'
import { findBreaches } from '../../../src/spec/consistency/laws.ts'
import { ROOT, variantOf } from '../variant.ts'

const FILES = join(ROOT, 'examples/files')
const EFFORT = { calls: 6_000, histories: 1_500, killed: 0, seed: 1 }

describe('examples/files under check', function () {
  this.timeout(180_000)
  let directory: string
  let parent: string
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'files-check-'))
    parent = join(directory, 'v1.upgrade')
    const fleet = 'ab'.repeat(32)
    await pack({
      source: join(FILES, 'v1'),
      fleet,
      parents: [],
      expiresMs: Date.parse('2090-01-01T00:00:00Z'),
      out: parent
    })
  })
  after(async () => await rm(directory, { recursive: true, force: true }))

  async function checked(source: string): Promise<ClassReport> {
    const [report] = await withPlan(source, [parent], (plan) =>
      runChecks({ ...plan, effort: EFFORT, suggest: false }, () => undefined)
    )
    return report!
  }

  /** Checks a copy of version 2 in which strings in one file have been replaced. */
  async function variant(file: string, ...changes: [from: string, to: string][]): Promise<ClassReport> {
    const copy = await variantOf('files', directory, join('v2', file), ...changes)
    return await checked(join(copy, 'v2'))
  }

  const violations = ({ check }: ClassReport) => check!.passes.flatMap(({ violation }) => violation ?? [])
  const rules = (report: ClassReport) => new Set(violations(report).map(({ rule }) => rule))

  it('the example passes, and setMode after the upgrade is the only refusal that could be dropped', async () => {
    const report = await checked(join(FILES, 'v2'))
    assert.equal(report.stage, 'on a disk')
    assert.deepEqual(violations(report), [])
    assert.equal(report.check!.ok, true)
    assert.deepEqual(report.check!.droppable, [{ phase: 'after', method: 'setMode', args: null }])
    assert.deepEqual(report.check!.droppableByInterception, [])
  })

  it('finds a past adapter that returns a mode for an access list that no mode can represent', async () => {
    const lies = 'return (list.owner! << 3) | list.everyone!'
    const report = await variant('past-perm-fs.ts', [
      'const mode = modeOf(list)',
      `${lies}\n    const mode = modeOf(list)`
    ])
    assert.deepEqual(rules(report), new Set(['disallow']))
    assert.ok(violations(report).some(({ text }) => /^getMode\(.\)@1 must be refused/.test(text)))
  })

  it('finds a future adapter that rounds an access list to the nearest mode', async () => {
    const nearest = 'const { owner = 0, everyone = 0 } = list\n    const mode = modeOf({ owner, everyone })'
    const report = await variant('future-acl-fs.ts', ['const mode = modeOf(list)', nearest])
    assert.deepEqual(rules(report), new Set(['disallow']))
    assert.ok(violations(report).some(({ text }) => /^setAcl\(.*\)@2 must be refused/.test(text)))
  })

  it('a specification that allows such a list is invalid, because it leaves the result of getMode undetermined', () => {
    const lax = { ...spec, disallows: { ...spec.disallows, before: { ...spec.disallows.before, setAcl: () => false } } }
    assert.deepEqual(findBreaches(spec), [])
    assert.ok(findBreaches(lax).some(({ law, text }) => law === 'undetermined' && text.includes('getMode')))
  })

  it('finds a migration that loses the modes', async () => {
    const report = await variant('transform.ts', ['rights: listOf(entry.rights)', 'rights: listOf(0o64)'])
    assert.deepEqual(rules(report), new Set(['sequence']))
    const [shortest] = violations(report)
    assert.ok(shortest!.lines.some(({ step }) => step.do === 'upgrade'))
  })

  it('finds a migration that produces a different state when it runs again', async () => {
    const begin = 'export default async function transform('
    const report = await variant(
      'transform.ts',
      [begin, `let runs = 0\n${begin}`],
      ['next: number, files: new Map', 'next: number + runs++, files: new Map']
    )
    assert.deepEqual(rules(report), new Set(['rerun']))
  })
})
