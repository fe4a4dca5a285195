import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pack } from '../../../node/authoring/pack/pack.ts'
import { openUpgradeFile } from '../../../node/peer/bundles/upgrade-file.ts'
import { runUpstart } from '../../node/cli/run-upstart.ts'

const SETS = join(import.meta.dirname, '../../../examples/sets')

describe('examples/sets', function () {
  this.timeout(60_000)
  let directory: string
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-sets-'))
  })
  after(async () => await rm(directory, { recursive: true, force: true }))

  /** Packs the versions in order, each with the earlier versions as its parents. */
  async function packed(...sources: string[]): Promise<string[]> {
    const files: string[] = []
    for (const source of sources) {
      const parents = []
      for (const file of files) {
        const opened = await openUpgradeFile(file)
        parents.push(opened.envelope)
        await opened.close()
      }
      const out = join(directory, `${source.replaceAll('/', '-')}.upgrade`)
      const expiresMs = Date.parse('2090-01-01T00:00:00Z')
      await pack({ source: join(SETS, source), fleet: 'ab'.repeat(32), parents, expiresMs, out })
      files.push(out)
    }
    return files
  }

  const check = (source: string, parents: readonly string[]) => {
    const options = parents.flatMap((file) => ['--parent', file])
    return runUpstart(['check', join(SETS, source), ...options, '--effort', 'short'])
  }

  it('IntSet → ColorSet → FlavorSet: versions 1, 2 and 3 can be packed, and each upgrade passes the check @long', async () => {
    const files = await packed('v1', 'v2', 'v3')
    for (const [source, parents] of [
      ['v2', files.slice(0, 1)],
      ['v3', files.slice(0, 2)]
    ] as const) {
      const { code, out } = await check(source, parents)
      assert.equal(code, 0, out)
      assert.match(out, /nothing wrong was found\n$/)
    }
  })

  it('GrowSet → IntSet: can be packed, and passes the check', async () => {
    const { code, out } = await check('grow/v2', (await packed('grow/v1', 'grow/v2')).slice(0, 1))
    assert.equal(code, 0, out)
    assert.match(out, /delete@2 +mutator +delegated +intercepted/)
  })
})
