/** SPEC Y30: a host gets each file that is committed below `data` once, and only where the path is missing. */
import assert from 'node:assert/strict'
import { mkdirSync, readdirSync, symlinkSync, unlinkSync } from 'node:fs'
import { join } from 'node:path'
import { initialPath, PRESUMED_FILE } from '../../../../src/upgrade/application/initial-contents.ts'
import { type Files, Site, shell } from './application-fixture.ts'

describe("the initial contents of an application's data", function () {
  this.timeout(30_000)
  let site: Site
  beforeEach(() => {
    site = new Site()
  })
  afterEach(() => site.remove())

  const data = ['store']
  /** @param presumed null leaves the list out */
  function release(initial: Files, more: object = {}, presumed: string[] | null = []) {
    const files = Object.entries(initial).map(([name, contents]) => [initialPath(`store/${name}`), contents])
    if (presumed !== null) files.push([PRESUMED_FILE, JSON.stringify(presumed)])
    return site.version(Object.fromEntries(files), { data, ...more })
  }
  const readStore = (): Record<string, string> =>
    Object.fromEntries(
      Object.entries(site.read()).flatMap(([path, text]) => (/^store\/./.test(path) ? [[path.slice(6), text]] : []))
    )
  const remove = (name: string): void => unlinkSync(join(site.live, 'store', name))

  it('Y30: arrive before "migrate", and are neither replaced nor brought back', async () => {
    const migrate = shell('cat store/*/* > store/seen')
    await site.install(await release({ 'a/changed': '1', 'a/deleted': '2', 'a/same': '3' }, { migrate }))
    assert.equal(readStore()['seen'], '123')
    site.write({ 'store/a/changed': 'own', 'store/a/taken': 'own' })
    remove('a/deleted')
    const next = { 'a/changed': '4', 'a/deleted': '5', 'a/same': '6', 'a/taken': '7', 'b/new': '8' }
    await site.upgrade(await release(next, { migrate }))
    const kept = { 'a/changed': 'own', 'a/same': '3', 'b/new': '8', seen: 'own3own8' }
    assert.deepEqual(readStore(), { ...kept, 'a/taken': 'own' })
    remove('a/taken')
    await site.upgrade(await release(next))
    assert.deepEqual(readStore(), kept)
  })

  it('Y30: the record outlasts a release without them, and a rollback', async () => {
    await site.install(await release({ a: '1' }))
    remove('a')
    const without = await release({})
    const again = await release({ a: '1', b: '2' })
    await site.upgrade(without)
    await site.upgrade(again)
    assert.deepEqual(readStore(), { b: '2' })
    remove('b')
    await site.rollBack(again, without)
    await site.upgrade(again)
    assert.deepEqual(readStore(), {})
  })

  it('Y30: a failed attempt does not count as a delivery', async () => {
    await site.install(await release({ a: '1' }))
    await assert.rejects(site.upgrade(await release({ b: '2' }, { migrate: shell('false') })))
    assert.deepEqual(readStore(), { a: '1' })
    await site.upgrade(await release({ b: '2' }))
    assert.deepEqual(readStore(), { a: '1', b: '2' })
  })

  it('Y30: adopted data takes precedence', async () => {
    site.write({ 'store/a': 'adopted' })
    await site.install(await release({ a: '1', b: '2' }))
    assert.deepEqual(readStore(), { a: 'adopted', b: '2' })
  })

  it('Y30: a file that the running version shipped as code counts as received', async () => {
    await site.install(await site.version({ 'store/changed': '1', 'store/deleted': '1' }, { data: [] }))
    site.write({ 'store/changed': 'own' })
    remove('deleted')
    await site.upgrade(await release({ changed: '2', deleted: '2', added: '2' }))
    assert.deepEqual(readStore(), { changed: 'own', added: '2' })
  })

  for (const [presumed, expected] of [
    [['store/old'], { added: '2' }],
    [null, {}]
  ] as const)
    it(`Y30: a host without a record counts ${presumed ? 'the listed files' : 'all files'} as received`, async () => {
      await site.install(await site.version({ a: '1' }, { data }))
      await site.upgrade(await release({ old: '1', added: '2' }, {}, presumed && [...presumed]))
      assert.deepEqual(readStore(), expected)
      await site.upgrade(await release({ old: '1', added: '2', later: '3' }, {}, null))
      assert.deepEqual(readStore(), { ...expected, later: '3' })
    })

  it('Y30: nothing is written through a symlink, and the file arrives once the way is free', async () => {
    await site.install(await release({ a: '1' }))
    const outside = join(site.root, 'outside')
    mkdirSync(outside)
    symlinkSync(outside, join(site.live, 'store/linked'))
    await site.upgrade(await release({ 'linked/b': '2' }))
    assert.deepEqual(readdirSync(outside), [])
    assert.match(site.said.join('\n'), /were not added, .*: store\/linked\/b/)
    remove('linked')
    await site.upgrade(await release({ 'linked/b': '2' }))
    assert.deepEqual(readStore(), { a: '1', 'linked/b': '2' })
  })
})
