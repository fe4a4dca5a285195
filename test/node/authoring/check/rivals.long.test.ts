/** SPEC Q51: mistakes that show only after a chain of calls, here a deposit and a booking. */
import assert from 'node:assert/strict'
import { Project } from './authored-upgrades.ts'

const CLAIM = 'return await this.context.self.take(id, seat, undefined)'
const RACING_CLAIM = "return await this.context.self.take(id, seat, this.state.get('seat/' + seat) === undefined)"
const ACCESS = `access: { ${['open', 'claim', 'take', 'settle'].map((one) => `${one}: { classes: ['Store'] }`)} }`

const desk = (claim: string): string => `export default class Store {
  static methods = {
    deposit: 'mutator', book: { kind: 'mutator', concurrent: true }, booking: 'observer',
    open: 'mutator', claim: { kind: 'mutator', concurrent: true }, take: 'mutator', settle: 'mutator'
  }
  static calls = { Store: 1 }
  constructor(context) { this.context = context; this.state = context.state }
  deposit(guest: string): void { this.state.put('wallet/' + guest, true) }
  async book(id: string, guest: string, seat: string): Promise<boolean> {
    if (!(await this.context.self.open(id, guest))) return false
    const owner = this.context.object('Store', { to: { peer: this.context.members()[0].peer } })
    return await this.context.self.settle(id, await owner.claim(id, seat))
  }
  open(id: string, guest: string): boolean {
    if (this.state.get('wallet/' + guest) === undefined || this.state.get('booking/' + id) !== undefined) return false
    this.state.put('booking/' + id, { isSeated: false })
    return true
  }
  async claim(id: string, seat: string): Promise<boolean> { ${claim} }
  take(id: string, seat: string, wasFree: boolean | undefined): boolean {
    const isFree = wasFree ?? this.state.get('seat/' + seat) === undefined
    if (isFree) this.state.put('seat/' + seat, id)
    return isFree
  }
  settle(id: string, isSeated: boolean): boolean { this.state.put('booking/' + id, { isSeated }); return isSeated }
  booking(): number { return [...this.state.entries({ prefix: 'booking/' })].filter(([, one]) => one.isSeated).length }
}`

describe('Q51: two requests for the same seat', function () {
  this.timeout(600_000)
  let project: Project
  beforeEach(async () => {
    project = await Project.create()
    await project.release({ code: desk(CLAIM), fields: ACCESS })
  })
  afterEach(() => project.remove())

  const check = (claim: string) =>
    project.check({ code: desk(claim), fields: `past: 'subtype', ${ACCESS}` }, '--effort', 'normal')

  it('stop a version whose owner tests the seat outside of its lock', async () => {
    const { ok, findings } = await check(RACING_CLAIM)
    assert.equal(ok, false)
    assert.match(findings.find(({ isOfGroup }) => isOfGroup)!.text, /booking\(\)/)
  })

  it('pass a version that only takes a detour', async () => {
    const { ok, findings } = await check(`await Promise.resolve(); ${CLAIM}`)
    assert.deepEqual([ok, findings], [true, []])
  })
})
