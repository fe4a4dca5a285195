/** The commands that test an upgrade accept relative paths, although their child processes run in other directories. */
import assert from 'node:assert/strict'
import { existsSync, mkdirSync } from 'node:fs'
import { relative } from 'node:path'
import { classOf, formed, Project } from '../../authoring/check/authored-upgrades.ts'
import { runUpstart } from '../run-upstart.ts'

const NOTES = classOf(
  { put: 'mutator', get: 'observer' },
  `put(name: string, text: string): void { this.state.put('note/' + name, text) }
  get(name: string): string | null { return this.state.get('note/' + name) ?? null }`
)

describe('the commands that test an upgrade, with relative paths', function () {
  this.timeout(120_000)
  let project: Project
  const at = (name: string) => relative('', project.path(name))
  before(async () => {
    project = await Project.create()
    await project.release({ code: NOTES })
    await project.write({ code: formed(1, '{}') })
  })
  after(() => project.remove())

  it('pack shows the progress of its check, and writes the file', async () => {
    const shares: number[] = []
    const progress = (text: string, share?: number) => {
      if (text === 'Store: comparing responses') shares.push(share!)
    }
    const paths = [at('v2'), '--parent', at('v1.upgrade'), '--root', at('root.json'), '-o', at('v2.upgrade')]
    const args = ['pack', ...paths, '--sign', at('key'), '--effort', 'short']
    const { code, error } = await runUpstart(args, undefined, { progress })
    assert.equal(code, 0, error)
    assert.ok(existsSync(project.path('v2.upgrade')))
    assert.ok(shares.length > 0 && shares.every((share) => share >= 0 && share <= 1), `shares: ${shares}`)
  })

  it('check writes its report', async () => {
    const paths = [at('v2'), '--parent', at('v1.upgrade'), '--html', at('report.html')]
    const { code, out, error } = await runUpstart(['check', ...paths, '--effort', 'short'])
    assert.equal(code, 0, out + error)
    assert.ok(existsSync(project.path('report.html')))
  })

  it('rehearse starts a first version in its work directory', async () => {
    mkdirSync(project.path('copies'))
    const { code, out, error } = await runUpstart(['rehearse', at('v1.upgrade'), '--work', at('copies')])
    assert.equal(code, 0, out + error)
  })
})
