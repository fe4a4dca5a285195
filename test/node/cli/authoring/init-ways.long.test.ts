/** Tests that peers which skip versions keep their data, with the migrations that `init` and `pack` generate (SPEC U14). */
import assert from 'node:assert/strict'
import { mkdtemp } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { readParents } from '../../../../node/authoring/pack/parent-files.ts'
import { planNextVersion } from '../../../../node/cli/authoring/init-next.ts'
import { ServiceDirectories } from '../../../../node/cli/authoring/service-directories.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { writeSources } from '../../authoring/pack/sets.ts'
import { PackedNode } from '../../library/forms/packed-node.ts'
import { packVersions, rollbackOf } from '../../library/forms/packed-versions.ts'
import { FakeFleet } from '../fake-fleet.ts'
import { CLASS, NOTE } from '../states/services.ts'

/** Each version wraps the note once more, and adds a mark that the versions before it cannot represent. */
const wrapping = (version: number, from = '(inner: any, last: any) => ({ inner, mark: last?.mark ?? null })') => ({
  'upgrade.ts': `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, description: 'wrapped', classes: { Cart: { object: './cart.ts' } } })`,
  'cart.ts': `import { nextForm } from 'upstart-peer/forms'
import Former from '../v${version - 1}/cart.ts'
export default class Cart extends Former {
  static form = nextForm(Former, { 'note/': { from: ${from}, to: ({ inner }: any) => inner } })
}`
})

describe('a peer that skips versions', function () {
  this.timeout(600_000)
  let service: string
  let node: PackedNode
  beforeEach(async () => {
    service = await mkdtemp(join(tmpdir(), 'upstart-ways-'))
  })
  afterEach(async () => {
    await node.close()
    removeDirectory(service)
  })

  async function start(...versions: Record<string, string>[]): Promise<string[]> {
    const sources = [CLASS.first(1), ...versions].map((one, at) => writeSources(join(service, `v${at + 1}`), one))
    const files = (await packVersions(service, await Promise.all(sources))).map(({ file }) => file)
    node = await PackedNode.start(join(service, 'node'), 'Cart', files)
    return files
  }

  it('applies the forms of two aborted versions and of their replacement, and keeps what their callers wrote', async () => {
    const paths = await start(wrapping(2), wrapping(3))
    const written = { inner: { inner: NOTE, mark: 2 }, mark: 3 }
    await node.call(3, 'put', written)
    const { status } = new FakeFleet()
    status.log = (await readParents(paths)).map(({ hash }, at) => ({
      ...status.log[0]!,
      version: at + 1,
      hash,
      aborted: at === 1
    }))
    const directories = new ServiceDirectories(service, undefined)
    const { sources, previous } = await planNextVersion(
      { service, directories, status, paths, rivals: [], notes: [] },
      {}
    )
    await writeSources(previous.directory, { ...sources, 'cart.ts': wrapping(4)['cart.ts'] })
    await previous.write()
    await node.learn((await packVersions(service, [previous.directory], paths))[0]!.file)
    await node.upgrade(4)
    for (const [at, seen] of [NOTE, written.inner, written, { inner: written, mark: null }].entries())
      assert.deepEqual(await node.call(at + 1, 'get'), seen)
  })

  it('U14: installs the rollback of a version whose form fails on its data', async () => {
    const files = await start(wrapping(2, "() => { throw new Error('no shelves') }"))
    await node.call(1, 'put', NOTE)
    await node.learn(await rollbackOf(files[1]!))
    await node.upgrade(3)
    assert.deepEqual([await node.call(1, 'get'), await node.call(3, 'get')], [NOTE, NOTE])
  })
})
