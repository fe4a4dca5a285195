/** Which versions ask peers for a rehearsal. */
import assert from 'node:assert/strict'
import { mkdtemp } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { packWithRollback } from '../../../../node/authoring/pack/rollback/pack-rollback.ts'
import { writeRollback } from '../../../../node/authoring/pack/rollback/rollback-file.ts'
import { unpackBundle } from '../../../../node/peer/bundles/archive.ts'
import { openUpgradeFile } from '../../../../node/peer/bundles/upgrade-file.ts'
import { readRehearsalSettings } from '../../../../node/platform/rehearsal/settings.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { FAR, testFleet } from '../../../src/upgrade/fleet.ts'
import { INT_SET, writeSources } from './sets.ts'

describe('the settings for rehearsals in a bundle', function () {
  this.timeout(60_000)
  const init = { fleet: testFleet().trust.fleet, expiresMs: FAR }
  let directory: string
  let count = 0
  const newPath = () => join(directory, String(++count))
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-settings-'))
    const source = await writeSources(newPath(), INT_SET)
    await packWithRollback({ ...init, source, parents: [], out: join(directory, '1.upgrade') })
  })
  after(() => removeDirectory(directory))

  const peersOf = async (path: string) => (await settingsOf(path, 'IntSet')).peers

  async function settingsOf(path: string, className: string) {
    const file = await openUpgradeFile(path)
    const code = newPath()
    await unpackBundle(file.bundle(), code, file.envelope.content.bundle).finally(() => file.close())
    return await readRehearsalSettings(code, className)
  }

  async function packSecond(isRehearsed: boolean, choice = ''): Promise<string> {
    const files = [join(directory, '1.upgrade')]
    const first = await openUpgradeFile(files[0]!)
    await first.close()
    const definition = `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: 2, description: 'sets',
  classes: { IntSet: { object: './int-set.ts', past: 'subtype', ${choice} } } })
`
    const source = await writeSources(newPath(), { ...INT_SET, 'upgrade.ts': definition })
    const out = `${newPath()}.upgrade`
    await packWithRollback({
      ...init,
      source,
      parents: [first.envelope],
      files,
      isRehearsed,
      out,
      verify: async () => undefined
    })
    return out
  }

  it('ask the canaries to rehearse a version, but not its rollback', async () => {
    const path = await packSecond(true)
    const out = `${newPath()}.upgrade`
    const file = await openUpgradeFile(path)
    await writeRollback({ upgrade: file.envelope, bundle: file.bundle(), out, expiresMs: FAR, signers: async () => [] })
    await file.close()
    assert.deepEqual([await peersOf(path), await peersOf(out)], ['canaries', undefined])
  })

  it('Q49: may declare a change of the reads at the new version, for a method that exists', async () => {
    await packSecond(true, "changes: ['contains@2']")
    await assert.rejects(packSecond(true, "changes: ['missing@2']"), { code: 'Malformed' })
  })

  it('Q49: list the reads of a class with a form, but none that a hand-written adapter translates', async () => {
    const listed = async (example: string, className: string): Promise<unknown> => {
      const source = (version: string): string => join(import.meta.dirname, '../../../../examples', example, version)
      const files = [`${newPath()}.upgrade`]
      await packWithRollback({ ...init, source: source('v1'), parents: [], out: files[0]! })
      const first = await openUpgradeFile(files[0]!)
      await first.close()
      const out = `${newPath()}.upgrade`
      await packWithRollback({
        ...init,
        source: source('v2'),
        parents: [first.envelope],
        files,
        isRehearsed: true,
        out
      })
      return (await settingsOf(out, className)).repeatedReads
    }
    assert.deepEqual(await listed('box-office', 'BoxOffice'), { 1: ['order'] })
    assert.equal(await listed('dhash', 'DHash'), undefined)
  })

  it("follow the author's choice", async () => {
    assert.equal(await peersOf(await packSecond(true, "rehearse: 'none'")), 'none')
    assert.equal(await peersOf(await packSecond(false, "rehearse: 'all'")), 'all')
  })
})
