/** SPEC Q50: the check asks the invariants that a class names, whatever "changes" declares. */
import assert from 'node:assert/strict'
import { classOf, Project } from './authored-upgrades.ts'
import { ALL_RESERVED, CORRECTED_DEPOSIT, extending, FAULTY, FIRST, feeMethod, SETTLES_ALL } from './ledger.ts'

describe('Q50: the invariants of the author', function () {
  this.timeout(600_000)
  let project: Project
  beforeEach(async () => {
    project = await Project.create()
  })
  afterEach(() => project.remove())

  const outline = ({ ok, findings }: Awaited<ReturnType<Project['check']>>) => [
    ok,
    ...findings.map(({ severity, rule }) => `${severity} ${rule}`)
  ]

  it('stops a declared fee that is rounded down twice, which no round amount shows', async () => {
    await project.release(FIRST)
    const report = await project.check(extending(feeMethod('Math.floor((amount * 99) / 100)'), "'pay', 'isBalanced'"))
    assert.deepEqual(outline(report), [false, 'broken invariant'])
    assert.match(report.findings[0]!.text, /^the invariant isBalanced\(\) on peer\d returns false$/)
  })

  it('passes a correct fee, and says what it has asked and what it has not compared', async () => {
    await project.release(FIRST)
    await project.write(extending(feeMethod('amount - fee'), "'pay'"))
    const { code, out } = await project.run('check')
    assert.equal(code, 0, out)
    assert.match(
      out,
      /^Store: asked the invariant isBalanced after \d+ histories, in which clients called deposit, pay$/m
    )
    assert.match(out, /^Store: not compared, because "changes" lists them: pay$/m)
    assert.doesNotMatch(out, /no difference was found|not checked: isBalanced/)
  })

  it('stops a race in a declared method, and shows the held message', async () => {
    await project.release(FIRST)
    await project.write(extending(SETTLES_ALL, "'settle', 'balance', 'surplus'"))
    const { code, out } = await project.run('check')
    assert.equal(code, 1, out)
    assert.match(out, /^wrong: Store: the invariant isBalanced/m)
    assert.match(out, /credit\(.*\)@1 ⇒ (executed, but the reply is )?held\n +client → .*pay\(/)
  })

  it('stops a method that stores what it has read before it awaited another peer', async () => {
    const transfer = (debit: string) => ({
      code: FIRST.code.replace("deposit: 'mutator',", "$& transfer: { kind: 'mutator', concurrent: true },").replace(
        '  queue(',
        `async transfer(from: string, to: string): Promise<void> {
          const before = this.balance(from)
          await this.at(this.context.members().find((one) => !one.self).peer).balance(to)
          await this.context.self.refund(from, ${debit})
          await this.context.self.refund(to, 1)
        }
        queue(`
      ),
      fields: ALL_RESERVED
    })
    assert.deepEqual(outline(await project.check(transfer('-1'))), [true])
    const report = await project.check(transfer('before - 1 - this.balance(from)'))
    assert.deepEqual(outline(report), [false, 'broken invariant'])
    assert.ok(
      report.findings[0]!.history.some(({ step }) => /held during the next calls|at the same moment/.test(step))
    )
  })

  it('stops a method that is wrong only after something has expired', async () => {
    const code = classOf(
      { offer: 'mutator', accept: 'mutator', isSound: 'observer' },
      `static invariants = ['isSound']
      offer(): void { this.state.put('until', Date.now() + 36_000_000) }
      accept(): void { this.state.put('late', Date.now() > (this.state.get('until') ?? Infinity)) }
      isSound(): boolean { return this.state.get('late') !== true }`
    )
    const report = await project.check({ code })
    assert.deepEqual(outline(report), [false, 'broken invariant'])
    assert.ok(report.findings[0]!.history.some(({ step }) => /^\*\w+ later\*$/.test(step)))
  })

  it('asks the first version, whose clients leave the reserved methods alone', async () => {
    const right = await project.check(FIRST)
    assert.deepEqual([...outline(right), right.invariants!.mutators], [true, ['deposit', 'pay']])
    assert.deepEqual(outline(await project.check(FAULTY)), [false, 'broken invariant'])
    const open = await project.check({ code: FIRST.code })
    assert.match(open.findings[0]!.history[0]!.step, /refund\(/)
    assert.match(open.findings[0]!.fix!, /reserve it for peers with "access"/)
  })

  it('only warns about a fault that the new version corrects, but stops one that it keeps', async () => {
    await project.release(FAULTY)
    assert.deepEqual(outline(await project.check(extending(CORRECTED_DEPOSIT, "'deposit'"))), [
      true,
      'warning invariant'
    ])
    const kept = await project.check(extending('', ''))
    assert.deepEqual(outline(kept), [false, 'broken invariant'])
    assert.match(kept.findings[0]!.text, /The previous version alone breaks it too$/)
  })

  it('waits for a slow timer', async () => {
    const slow = { code: FIRST.code.replace('500)', '7_200_000)'), fields: ALL_RESERVED }
    const report = await project.check(slow)
    assert.deepEqual([...outline(report), report.invariants!.mutators], [true, ['deposit', 'pay']])
  })

  const counter = (statics: string, step: number): string =>
    classOf(
      { add: 'mutator', isEven: 'observer' },
      `${statics}
      add(): void { this.state.put('count', (this.state.get('count') ?? 0) + ${step}) }
      isEven(): boolean { return (this.state.get('count') ?? 0) % 2 === 0 }`
    )

  it('asks a class that calls no peer, also if the new version does not repeat the list', async () => {
    await project.release({ code: counter("static invariants = ['isEven']", 2) })
    const fields = "past: 'subtype', changes: ['add']"
    const forgotten = await project.check({ code: counter('', 3), fields })
    assert.deepEqual(outline(forgotten), [false, 'broken invariant'])
    assert.match(forgotten.notes.join(), /repeat "static invariants"/)
    await project.write({ code: counter('static invariants = []', 3), fields })
    const dropped = await project.run('check')
    assert.equal(dropped.code, 0, dropped.out)
    assert.match(dropped.out, /lists them: add; an invariant can still check such a method/)
  })

  it('mentions invariants where it suggests "changes"', async () => {
    await project.release({ code: counter('', 2) })
    await project.write({ code: counter('', 3), fields: "past: 'subtype'" })
    assert.match((await project.run('check')).out, /changes: \[.*\n.*check\.md#state-an-invariant/)
  })

  it('takes examples for a first version', async () => {
    const code = classOf(
      { add: 'mutator', isEmpty: 'observer' },
      `static invariants = ['isEmpty']
      add(code: string): void { if (/^ISBN 97\\d$/.test(code)) this.state.put('code', code) }
      isEmpty(): boolean { return this.state.get('code') === undefined }`
    )
    const report = await project.check({ code, fields: "examples: { add: [['ISBN 978']] }" })
    assert.deepEqual(outline(report), [false, 'broken invariant'])
  })

  it('refuses a name that is no observer', async () => {
    await project.write({ code: counter("static invariants = ['isEvn']", 2) })
    const { code, error } = await project.run('pack')
    assert.notEqual(code, 0)
    assert.match(error, /"static invariants" lists isEvn, but the class has no such observer/)
  })
})
