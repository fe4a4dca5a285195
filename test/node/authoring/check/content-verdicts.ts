/** SPEC Q44: the check of a group also writes unusual contents. */
import assert from 'node:assert/strict'
import { type Effort, Project } from './authored-upgrades.ts'

/** Each file is kept on the first peer, which also counts the bytes that it has stored. */
const FIRST = `export default class Store {
  static methods = {
    publish: { kind: 'mutator', concurrent: true }, read: { kind: 'observer', concurrent: true },
    bill: { kind: 'observer', concurrent: true }, keep: 'mutator', kept: 'observer', usage: 'observer'
  }
  static calls = { Store: 1 }
  constructor(context) { this.context = context; this.state = context.state }
  get origin() { return this.context.object('Store', { to: { peer: this.context.members()[0].peer } }) }
  async publish(path: string, body: string): Promise<void> { await this.origin.keep(path, body, Buffer.byteLength(body)) }
  async read(path: string): Promise<string | null> { return await this.origin.kept(path) }
  async bill(): Promise<number> { return await this.origin.usage() }
  keep(path: string, body: string | null, bytes: number): void {
    this.state.put('file/' + path, body)
    this.state.put('usage', this.usage() + bytes)
  }
  kept(path: string): string | null { return this.state.get('file/' + path) ?? null }
  usage(): number { return this.state.get('usage') ?? 0 }
}`
const RESERVED = "access: { keep: { classes: ['Store'] } }"

const sending = (args: string) => ({
  code: `import Former from '../v1/store.ts'
export default class Store extends Former {
  async publish(path: string, body: string): Promise<void> { await this.origin.keep(path, ${args}) }
}`,
  fields: `past: 'subtype', ${RESERVED}`
})

const MISTAKES = {
  'takes an empty body for a missing one': 'body || null, Buffer.byteLength(body)',
  'counts characters as bytes': 'body, body.length',
  'does not count large bodies': 'body, body.length > 4096 ? 0 : Buffer.byteLength(body)'
}

export function describeContentVerdicts(effort: Effort): void {
  describe('Q44: the contents that a group writes', function () {
    this.timeout(600_000)
    let project: Project
    beforeEach(async () => {
      project = await Project.create()
      await project.release({ code: FIRST, fields: RESERVED })
    })
    afterEach(() => project.remove())

    for (const [title, args] of Object.entries(MISTAKES))
      it(`stops a version that ${title}`, async () => {
        const { ok, findings } = await project.check(sending(args), '--effort', effort)
        assert.equal(ok, false)
        assert.ok(findings.some(({ isOfGroup }) => isOfGroup))
      })

    it('passes a version that counts the same bytes, and knows the types of a reserved method', async () => {
      await project.write(sending('body, new TextEncoder().encode(body).length'))
      const { code, out } = await project.run('check')
      assert.equal(code, 0, out)
      assert.doesNotMatch(out, /the result types of keep/)
    })
  })
}
