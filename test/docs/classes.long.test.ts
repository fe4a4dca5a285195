/** Checks the pages on classes: their files compile with their own tsconfig, their tests pass, and their commands print what they show. */
import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { createTestGroup, runTransform } from '../../node/authoring/testing/index.ts'
import { tryForm } from '../../node/library/forms/laws.ts'
import { type Block, blocksOf, readPage } from './pages.ts'
import { Reader } from './reader.ts'

const ROOT = resolve(import.meta.dirname, '../..')
const PAGES = ['docs/tasks/classes.md', 'docs/tasks/migrations.md']

describe('the pages on classes', function () {
  this.timeout(120_000)
  let reader: Reader
  const isCommands = ({ language }: Block): boolean => language === 'sh'
  // Excerpts of the examples are not whole files. excerpts.test.ts compares them with their sources.
  const blocks = PAGES.map(readPage)
    .flatMap(blocksOf)
    .filter(({ text }) => !/^(#|\/\/) examples\//.test(text))
  before(async () => {
    reader = await Reader.begin('docs/tasks/classes.md', { awaited: /^$/, ports: [] })
    await writeFile(join(reader.directory, 'package.json'), '{ "type": "module" }\n')
  })
  after(() => reader.close())

  it('their files compile, their tests pass, and their commands print what they show', async () => {
    for (const block of blocks.filter((one) => !isCommands(one))) await reader.write(block)
    for (const block of blocks.filter(isCommands)) await reader.run(block)
  })

  it('the hand-written adapters serve both versions, and the reverse migration restores the state', async () => {
    const files = ['v1/phones', 'v2/phones', 'v2/transform', 'v2/undo/transform', 'v2/past', 'v2/future']
    const [former, object, transform, undo, past, future] = await Promise.all(
      files.map(async (file) => (await import(join(reader.directory, `phones/${file}.ts`))).default)
    )
    await using group = await createTestGroup({
      classes: { Phones: { object: former, upgrades: [{ object, transform, past, future }] } }
    })
    const peer = group.peers[0]!
    const v1 = peer.object<any>('Phones', 1)
    const v2 = peer.object<any>('Phones', 2)
    await v1.set('ann', '1')
    await v2.save('bob', { phone: '2' })
    assert.deepEqual([await v2.find('ann'), await v1.get('bob'), await v2.find('eve')], [{ phone: '1' }, '2', null])
    await peer.upgrade('Phones')
    await v1.set('cy', '3')
    assert.deepEqual([await v2.find('ann'), await v1.get('bob'), await v1.get('eve')], [{ phone: '1' }, '2', null])
    const undone = await runTransform(undo, { old: peer.stored('Phones') })
    assert.deepEqual(undone.new, { 'phone/ann': '1', 'phone/bob': '2', 'phone/cy': '3' })
  })

  it('the form for common changes satisfies the laws, and preserves data that the older version cannot represent', async () => {
    const shown = blocks.find(({ text }) => text.includes("was: 'user/'"))!.text
    const path = join(reader.directory, 'members.js')
    await writeFile(
      path,
      `import { nextForm } from '${ROOT}/node/library/forms/index.ts'\nclass Former {}\n${shown}\nexport { form }\n`
    )
    const { form } = await import(path)
    const ann = { mail: 'a@b', fee: 1.5, name: 'Ann Mary Lee', status: 'active' }
    const known = { email: 'a@b', cents: 150, first: 'Ann Mary', family: 'Lee', status: 'paused' }
    const older = [ann, { ...ann, name: 'Ann', fee: 0.29, status: 'left' }].map((one) => ['user/1', one] as const)
    const report = tryForm(form, older, [['member/1', known]])
    assert.deepEqual(report, { tried: 3, broken: [], changed: [], untried: [] })
    assert.deepEqual(form.entries['member/'].from({ ...ann, fee: 2 }, known), { ...known, cents: 200 })
  })
})
