/** `check` and `pack` protect the data as `deploy` does, without any option. */
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { unpackUpgrade } from '../../../../node/authoring/pack/parent-files.ts'
import { readRehearsalSettings } from '../../../../node/platform/rehearsal/settings.ts'
import { classOf, Project } from '../../authoring/check/authored-upgrades.ts'

const notesUnder = (prefix: string): string =>
  classOf(
    { put: 'mutator', get: 'observer' },
    `put(name: string, text: string): void { this.state.put('${prefix}' + name, text) }
    get(name: string): string | null { return this.state.get('${prefix}' + name) ?? null }`
  )

describe('a migration that loses every entry', function () {
  this.timeout(120_000)
  let project: Project
  before(async () => {
    project = await Project.create()
    await project.release({ code: notesUnder('note/') })
    await project.write({
      code: notesUnder('notes/'),
      fields: "past: 'subtype', transform: './transform.ts'",
      files: { 'transform.ts': 'export default function transform() {}' }
    })
  })
  after(() => project.remove())

  it('fails "check"', async () => {
    const { code, out } = await project.run('check')
    assert.equal(code, 1)
    assert.match(out, /^difference: Store: get\(/m)
  })

  it('is refused by "pack", which names --no-strict', async () => {
    const { code, error } = await project.run('pack', '--effort', 'short')
    assert.deepEqual([code, existsSync(project.path('v2.upgrade'))], [1, false])
    assert.match(error, /CheckFailed: callers can notice .*pass --no-strict/s)
  })

  for (const flag of ['--no-strict', '--no-check'])
    it(`is still rehearsed by the peers after "pack ${flag}"`, async () => {
      const { code, error } = await project.run('pack', flag, '--effort', 'short')
      assert.equal(code, 0, error)
      await unpackUpgrade(project.path('v2.upgrade'), project.path(flag))
      assert.equal((await readRehearsalSettings(project.path(flag), 'Store')).peers, 'canaries')
    })
})
