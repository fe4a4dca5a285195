import assert from 'node:assert/strict'
import { classOf, Project, type Version } from './authored-upgrades.ts'

const STAND_IN = `import { mutator, observer } from 'upstart-peer'
export default () => {
  const posts = []
  return { add: mutator((post) => void posts.push(post)), list: observer(() => posts) }
}`

const SPEC = `import { defineSpec, defineType, oneOf } from 'upstart-peer/spec'
const add = (posts: string[], text: string) => [...posts, text]
const Posts = defineType({ initial: [] as string[], methods: ({ observer, mutator }) => ({
  post: mutator([oneOf('a', 'b')], add),
  list: observer([], (posts) => posts)
}) })
export default defineSpec({
  old: Posts,
  new: Posts,
  invariant: (old, next) => old.join() === next.join(),
  mapping: (old) => old,
  shadows: { old: { post: add }, new: { post: add } }
})`

const versionOf = (stored: string, more: Partial<Version> = {}): Version => ({
  code: classOf(
    { post: 'mutator', list: 'observer' },
    `post(text: string): Promise<void> { return this.context.provided.add(${stored}) }
    list(): Promise<string[]> { return this.context.provided.list() }`
  ),
  fields: "past: 'subtype', needs: { provided: ['add', 'list'] }",
  upgrade: "standIn: './stand-in.ts',",
  files: { 'stand-in.ts': STAND_IN },
  ...more
})

describe('V22: the check with a stand-in for provided functions', function () {
  this.timeout(600_000)
  let project: Project
  before(async () => {
    project = await Project.create()
    await project.release(versionOf('text', { fields: "needs: { provided: ['add', 'list'] }" }))
  })
  after(() => project.remove())

  it('passes a version that stores the same', async () => {
    const { ok, findings, verdict } = await project.check(versionOf("'' + text"))
    assert.deepEqual([ok, findings], [true, []])
    assert.match(verdict, /covering 4 of 4 methods/)
  })

  it('stops a version that stores something else', async () => {
    assert.equal((await project.check(versionOf("text + '!'"))).ok, false)
  })

  it('stops a version that does not name a function that it calls', async () => {
    await project.write(versionOf("'' + text", { fields: "past: 'subtype', needs: { provided: ['list'] }" }))
    const { code, out } = await project.run('check')
    assert.notEqual(code, 0)
    assert.match(out, /version 2 does not declare that it needs add/)
  })

  it('checks the class together with its stand-in against a specification', async () => {
    const fields = "past: 'subtype', spec: './spec.ts', needs: { provided: ['add', 'list'] }"
    await project.write(versionOf("'' + text", { fields, files: { 'stand-in.ts': STAND_IN, 'spec.ts': SPEC } }))
    const { code, out, error } = await project.run('check')
    assert.equal(code, 0, out + error)
  })

  it('says which methods it skips without one', async () => {
    await project.write(versionOf("text + '!'", { upgrade: '' }))
    const { out } = await project.run('check')
    assert.match(out, /not checked: post at versions 1, 2, because "standIn" has no function add/)
    assert.match(out, /inconclusive/)
  })
})
