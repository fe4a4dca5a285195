/** Tests which code the clients of older versions run after an upgrade, and what `pack` says about it (SPEC V16). */
import assert from 'node:assert/strict'
import { mkdtemp } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { readParents } from '../../../../../node/authoring/pack/parent-files.ts'
import { packWithRollback } from '../../../../../node/authoring/pack/rollback/pack-rollback.ts'
import { firstReplicated, replicatedClasses } from '../../../../../node/authoring/scaffold/replicated-scaffold.ts'
import { firstVersion, type Sources, upgradeFile } from '../../../../../node/authoring/scaffold/scaffold.ts'
import { removeDirectory } from '../../../../harness/removal.ts'
import { FAR, testFleet } from '../../../../src/upgrade/fleet.ts'
import { PackedNode } from '../../../library/forms/packed-node.ts'
import { rollbackOf } from '../../../library/forms/packed-versions.ts'
import { writeSources } from '../sets.ts'

const { fleet } = testFleet().trust
const WRAPPING = "{ 'text/': { from: (text: any) => ({ text }), to: (note: any) => note.text } }"
const marking = (mark: string): string =>
  `get(name: string): string | null { return '${mark}' + String(super.get(name)) }`

const next = (version: number, members: string, { form = '{}', serves = true, base = version - 1 } = {}): Sources => ({
  'upgrade.ts': upgradeFile(version, 'next', [`Cart: { object: './cart.ts' }`]),
  'cart.ts': `import { nextForm } from 'upstart-peer/forms'
import Former from '../v${base}/cart.ts'
export default class Cart extends Former {
  static form = nextForm(Former, ${form})
  ${serves ? 'static servesOldClients = true' : ''}
  ${members}
}`
})

describe('the clients of older versions', function () {
  this.timeout(300_000)
  let service: string
  let files: string[]
  let node: PackedNode | undefined
  beforeEach(async () => {
    service = await mkdtemp(join(tmpdir(), 'upstart-old-clients-'))
    files = []
  })
  afterEach(async () => {
    await node?.close()
    node = undefined
    removeDirectory(service)
  })

  /** Packs the next version, and returns what `pack` says about old clients. */
  async function pack(sources: Sources, retired = 0): Promise<string> {
    const source = await writeSources(join(service, `v${files.length + 1}`), sources)
    const init = { source, fleet, parents: await readParents(files), files: [...files], retired, expiresMs: FAR }
    const { oldClients, path } = await packWithRollback({ ...init, out: `${source}.upgrade` })
    files.push(path)
    return oldClients.join()
  }
  async function start(): Promise<PackedNode> {
    node = await PackedNode.start(join(service, 'node'), 'Cart', files)
    await node.call(1, 'put', 'ann', 'apples')
    return node
  }
  const readAt = async (...versions: number[]): Promise<string[]> => {
    const read: string[] = []
    for (const version of versions) read.push(await node!.call(version, 'get', 'ann'))
    return read
  }

  it('V16: run every fix, and lose the last one again in its rollback', async () => {
    await pack(firstVersion(['Cart']))
    const added = "static methods = { ...Former.methods, size: 'observer' }\n  size(): number { return 7 }"
    assert.deepEqual([await pack(next(2, marking('a'))), await pack(next(3, `${marking('b')}\n  ${added}`))], ['', ''])
    files.push(await rollbackOf(files[2]!))
    assert.equal(await pack(next(5, marking('c'), { base: 2 })), 'the clients of version 3 of Cart keep the old code')
    const peer = await start()
    for (const version of [2, 3]) await peer.upgrade(version)
    await peer.call(1, 'put', 'ann', 'pears')
    assert.deepEqual(await readAt(1, 2, 3), Array(3).fill('bapears'))
    await peer.upgrade(4)
    assert.deepEqual([await readAt(1, 2, 3, 4), await peer.call(3, 'size')], [Array(4).fill('apears'), 7])
    await peer.upgrade(5)
    assert.deepEqual(await readAt(1, 2, 3, 4, 5), Array(5).fill('capears'))
  })

  it('V16: keep the code from before a change of the data, and are named until they are retired', async () => {
    await pack(firstVersion(['Cart']))
    const reading = "get(name: string): string | null { return this.context.state.get('text/' + name).text }"
    assert.match(await pack(next(2, reading, { form: WRAPPING })), /version 1 of Cart .*, because .* changes the data$/)
    assert.equal(await pack(next(3, marking('a'))), 'the clients of version 1 of Cart keep the old code')
    const peer = await start()
    for (const version of [2, 3]) await peer.upgrade(version)
    assert.deepEqual(await readAt(1, 2, 3), ['apples', 'aapples', 'aapples'])
    assert.equal(await pack(next(4, ''), 1), '')
  })

  it('keep the old code unless the new version is known to be compatible', async () => {
    await pack(firstVersion(['Cart']))
    for (const [sources, why] of [
      [next(2, 'get(name: string): number { return 1 }'), /the signature of get\(\) has changed/],
      [next(2, 'get(name: string) { return super.get(name) }'), /types are not known.*'subtype'/],
      [next(2, "static methods = { put: 'mutator', get: 'observer' }"), /has no remove\(\)/],
      [next(2, 'valid(): boolean { return true }'), /changes the data/],
      [next(2, marking('a'), { serves: false }), /servesOldClients/],
      [next(2, 'get(renamed: string): null | string { return super.get(renamed) }'), /^$/]
    ] as const) {
      assert.match(await pack(sources), why)
      files.pop()
    }
  })

  it('run the fix of a replicated class, and lose it in its rollback', async () => {
    await pack(firstReplicated(['Cart']))
    const running = { name: 'Cart', code: '../v1/cart.ts', models: null, ways: [] }
    const { classes, sources } = replicatedClasses(2, [{ ...running, interface: { methods: {}, calls: { Cart: 1 } } }])
    const withMember = (member: string): Sources => ({
      ...sources,
      'upgrade.ts': upgradeFile(2, 'next', classes),
      'cart.ts': sources['cart.ts']!.replace(/^}/m, `  ${member}\n}`)
    })
    assert.match(await pack(withMember('async get(name: string): Promise<number> { return 1 }')), /version 1 .*get\(\)/)
    files.pop()
    const fix = "async get(name: string): Promise<string | null> { return 'a' + (await super.get(name)) }"
    assert.equal(await pack(withMember(fix)), '')
    files.push(await rollbackOf(files[1]!))
    const peer = await start()
    await peer.upgrade(2)
    assert.deepEqual(await readAt(1, 2), ['aapples', 'aapples'])
    await peer.upgrade(3)
    assert.deepEqual(await readAt(1, 2, 3), ['apples', 'apples', 'apples'])
  })
})
