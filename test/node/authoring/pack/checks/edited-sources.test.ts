/** The sources of a released version, and the models next to them. */
import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { editedSources } from '../../../../../node/authoring/pack/checks/edited-sources.ts'
import { hasRealModel } from '../../../../../node/authoring/scaffold/real-models.ts'
import { firstVersion } from '../../../../../node/authoring/scaffold/scaffold.ts'
import { envelopeOf } from '../../../library/forms/packed-versions.ts'
import { Project } from '../../check/authored-upgrades.ts'

describe('the sources of a released version', function () {
  this.timeout(60_000)
  const { 'store.ts': code = '', 'models.ts': models = '' } = firstVersion(['Store'])
  let project: Project
  before(async () => {
    project = await Project.create()
    await project.release({ code, files: { 'models.ts': models } })
  })
  after(() => project.remove())

  it('an edit of their code is reported, and an edit of comments is not', async () => {
    const { content } = await envelopeOf(project.parents[0]!)
    const next = { ...content, classes: content.classes.map((one) => ({ ...one, from: 'Store' })) }
    await mkdir(project.path('v2'))
    await writeFile(project.path('v2/upgrade.ts'), '')
    const notesAfter = async (edited: string) => {
      await writeFile(project.path('v1/store.ts'), edited)
      return await editedSources(project.path('v2'), next, project.parents)
    }
    assert.deepEqual(await notesAfter(`// A remark.\n${code.replace('/** Changes to', '/** All changes to')}`), [])
    assert.match((await notesAfter(code.replace('?? null', "?? ''"))).join(), /v1\/store\.ts changed .*\bversion 1\b/)
  })

  it('the placeholder model counts only while the class has the placeholder methods', async () => {
    const [upgrade] = (await envelopeOf(project.parents[0]!)).content.classes
    const isReal = async (source: string, model = models) => {
      await writeFile(project.path('v1/store.ts'), source)
      await writeFile(project.path('v1/models.ts'), model)
      return await hasRealModel(project.path('v1'), upgrade!)
    }
    const rewritten = code.replace('?? null', "?? ''")
    assert.equal(await isReal(code.replaceAll("'", '"')), true)
    assert.equal(await isReal(rewritten), false)
    assert.equal(await isReal(rewritten, models.replace('?? null', "?? ''")), true)
  })
})
