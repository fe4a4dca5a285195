/** SPEC Q45: a check that cannot run does not pass. */
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { classOf, Project } from './authored-upgrades.ts'

const store = (add: string, head = '') =>
  classOf(
    { add: 'mutator', count: 'observer' },
    `add(text: string) { ${add}; this.state.put('count', this.count() + 1) }
    count(): number { return this.state.get('count') ?? 0 }`,
    head
  )
const subtype = (code: string) => ({ code, fields: "past: 'subtype'" })

describe('Q45: a check that cannot run', function () {
  this.timeout(300_000)
  let project: Project
  beforeEach(async () => {
    project = await Project.create()
    await project.release({ code: store('') })
  })
  afterEach(() => project.remove())

  it('fails with its cause, and does not blame the version', async () => {
    const report = await project.check(subtype(store('process.exit(7)')))
    assert.equal(report.ok, false)
    assert.match(report.findings[0]!.text, /exited with code 7/)
    assert.match(report.verdict, /^the check could not run.*pass --no-strict$/)
    const refused = await project.run('pack', '--effort', 'short')
    assert.equal(refused.code, 1)
    assert.match(refused.error, /CheckFailed: the check could not run/)
    assert.equal(existsSync(project.path('v2.upgrade')), false)
  })

  it('is inconclusive with --no-strict', async () => {
    const report = await project.check(subtype(store('process.abort()')), '--no-strict')
    assert.equal(report.ok, true)
    assert.match(report.verdict, /^inconclusive: the check could not run/)
    assert.match((await project.run('pack', '--no-strict')).out, /^warning: .* although the check could not run/m)
  })

  it('fails if a timer of the group stops the process', async () => {
    const code = store('').replace(
      'add(',
      'static calls = { Store: 2 }\nstart() { setInterval(() => this.context.members().length && process.exit(3), 100) }\nadd('
    )
    const report = await project.check(subtype(code))
    assert.equal(report.ok, false)
    assert.match(report.findings[0]!.text, /^the check of calls between peers has stopped/)
  })

  it('does not leave out a method that loops only in the new version', async () => {
    const report = await project.check(subtype(store('for (;;);')))
    assert.equal(report.ok, false)
    assert.match(report.findings[0]!.text, /add@\d did not finish .*unlike in the previous version/)
  })

  it('does not leave out a method that waits forever only in the new version', async () => {
    const report = await project.check(subtype(store('return new Promise(() => {})')))
    assert.equal(report.ok, false)
    assert.match(report.findings[0]!.text, /^add\(.*\)@\d does not return/)
  })

  it('confirms findings without keeping the modules that it has evaluated for them', async () => {
    // Each instance takes 48 MB, so about thirty that were not freed would exceed this limit.
    const head = `import { getHeapStatistics } from 'node:v8'
      const TABLE = new Array(6e6).fill(0.5)
      if (getHeapStatistics().used_heap_size > 1.5e9) process.exit(9)`
    const report = await project.check(subtype(store("if (TABLE[0]) return this.state.put('count', 7)", head)))
    assert.deepEqual(new Set(report.findings.map(({ severity }) => severity)), new Set(['different']))
  })
})
