/** SPEC Q44: the check runs a group of peers, and finds mistakes in the calls between them. */
import assert from 'node:assert/strict'
import { cp } from 'node:fs/promises'
import { join } from 'node:path'
import { runUpstart } from '../../cli/run-upstart.ts'
import { Project } from './authored-upgrades.ts'
import { CORRECT, FIRST, FIRST_WITH_LOOKUP, MISTAKES, withCachedLookup } from './bank.ts'

const EXAMPLES = join(import.meta.dirname, '../../../../examples')

describe('Q44: the check of a group', function () {
  this.timeout(600_000)
  let project: Project
  beforeEach(async () => {
    project = await Project.create()
  })
  afterEach(() => project.remove())

  for (const [title, [version, rule]] of Object.entries(MISTAKES))
    it(`stops a version that ${title}`, async () => {
      await project.release(FIRST)
      const { ok, findings } = await project.check(version)
      assert.equal(ok, false)
      const failures = findings.filter(({ isOfGroup, severity }) => isOfGroup && severity !== 'warning')
      assert.deepEqual(
        failures.map((one) => one.rule),
        [rule]
      )
    })

  for (const [title, version] of Object.entries(CORRECT))
    it(`passes a version that ${title}`, async () => {
      await project.release(FIRST)
      const { ok, findings, verdict } = await project.check(version)
      assert.deepEqual([ok, findings], [true, []])
      assert.match(verdict, /calls between versions$/)
    })

  it('shows the peer, the version and the adapter of each call in the shortest history', async () => {
    await project.release(FIRST)
    await project.write(MISTAKES['lets old code drop a new field']![0])
    const { out } = await project.run('check')
    assert.match(out, /old code loses the new field "plan" that open has stored/)
    assert.match(out, /^ +client → Store@1 on peer\d \(future adapter\): open\(.*\)@2$/m)
    assert.match(out, /^ +Store@1 on peer\d → Store@1 on peer\d: adopt\(.*\)@1$/m)
    assert.equal(out.match(/^ +client → /gm)!.length, 3)
    assert.match(out, /migrations\.md#keep-new-fields-in-entries-that-are-sent-on/)
  })

  it('stops a cache that misses the writes through other peers, unless it expires', async () => {
    await project.release(FIRST_WITH_LOOKUP)
    const stale = await project.check(withCachedLookup(Number.POSITIVE_INFINITY))
    assert.deepEqual([stale.ok, stale.findings.map(({ rule }) => rule)], [false, ['group state']])
    assert.match((await project.run('check')).out, /outdated response to balanceOn without asking the other peers/)
    const expiring = await project.check(withCachedLookup(3_600_000))
    assert.deepEqual([expiring.ok, expiring.findings], [true, []])
  })

  it('passes a version that removes a stale cache', async () => {
    await project.release({ code: withCachedLookup(Number.POSITIVE_INFINITY).code })
    const { ok, findings } = await project.check({ ...FIRST_WITH_LOOKUP, fields: "past: 'subtype'" })
    assert.deepEqual([ok, findings], [true, []])
  })

  it('accepts a difference once the change is declared', async () => {
    await project.release(FIRST)
    const [version] = MISTAKES['derives the id of a retry differently']!
    assert.equal((await project.check({ ...version, fields: "changes: ['account']" })).ok, true)
  })

  it('checks the calls of an added class to an existing one', async () => {
    await project.release(FIRST)
    const withReport = (method: string) => ({
      code: '',
      files: {
        'report.ts': `export default class Report {
  static methods = { isKnown: { kind: 'observer', concurrent: true } } as const
  static calls = { Store: 1 }
  context: any
  constructor(context: any) { this.context = context }
  async isKnown(name: string): Promise<boolean> {
    return (await this.context.object('Store').${method}(name).catch(() => null)) !== null
  }
}`
      },
      classes: "Report: { new: true, object: './report.ts' }"
    })
    const right = await project.check(withReport('account'))
    assert.deepEqual([right.ok, right.findings], [true, []])
    assert.match(right.verdict, /calls between versions$/)
    const wrong = await project.check(withReport('customer'))
    assert.deepEqual([wrong.ok, wrong.findings.map(({ rule }) => rule)], [false, ['peer call']])
  })

  it('runs the classes where "hosts" places them, and reports the calls that have happened', async () => {
    await cp(join(EXAMPLES, 'mail'), project.directory, { recursive: true })
    assert.equal((await project.run('pack', '--no-check')).code, 0)
    const checked = ['check', project.path('v2'), '--parent', project.path('v1.upgrade'), '--effort', 'short']
    const { ok, chains } = JSON.parse((await runUpstart([...checked, '--json'])).out)
    assert.deepEqual([ok, chains[0].group.peers], [true, 4])
    const routes = chains[0].group.traffic.map((one: any) =>
      [one.caller, one.callee, one.adapter, ...one.methods].join()
    )
    assert.ok(routes.includes('Relay@1,Mailbox@2,past adapter,deliver@1'), routes.join('\n'))
    assert.ok(routes.includes('Relay@2,Mailbox@1,future adapter,deliver@2'), routes.join('\n'))
  })
})
