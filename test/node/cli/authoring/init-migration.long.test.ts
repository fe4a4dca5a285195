/** Tests the sources of `init --migration`, and that the generated subclasses can rename a method. */
import assert from 'node:assert/strict'
import { mkdtemp, readFile, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { typeErrors } from '../../../../node/authoring/types/type-errors.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { PackedNode } from '../../library/forms/packed-node.ts'
import { rollbackOf } from '../../library/forms/packed-versions.ts'
import { inProcess } from '../in-process.ts'

const ROOT = resolve(import.meta.dirname, '../../../..')
const parents = (count: number): string =>
  Array.from({ length: count }, (_, at) => `--parent v${at + 1}.upgrade`).join(' ')

/** Version 3 stores each word of a text in an entry of its own. */
const SPLIT = `  override put(name: string, text: string): void {
    this.remove(name)
    for (const [at, word] of text.split(' ').entries()) this.context.state.put(\`word/\${name}/\${at}\`, word)
  }
  override remove(name: string): void {
    for (const [key] of this.context.state.entries({ prefix: \`word/\${name}/\` })) this.context.state.delete(key)
  }
  override get(name: string): string | null {
    return [...this.context.state.entries({ prefix: \`word/\${name}/\` })].map(([, word]) => word).join(' ')
  }
}`

describe('upstart init, for changes that need more than an empty form', function () {
  this.timeout(300_000)
  let directory: string
  const upstart = async (line: string, expected = 0): Promise<any> => {
    const { code, out } = await inProcess(directory, [...line.split(' '), '--json'], 'upstart')
    assert.equal(code, expected, `${line}: ${out}`)
    return JSON.parse(out)
  }
  const pack = (version: number, flags = '--no-check') =>
    upstart(`pack shop/v${version} ${parents(version - 1)} ${flags} --root root.json`.replace('  ', ' '))
  async function edit(path: string, from: string | RegExp, to: string): Promise<void> {
    const before = await readFile(join(directory, path), 'utf8')
    assert.notEqual(
      before.replace(from, () => to),
      before
    )
    await writeFile(
      join(directory, path),
      before.replace(from, () => to)
    )
  }
  const assertCompiles = async (...modules: string[]) =>
    assert.deepEqual(await typeErrors(directory, modules), { errors: [], unchecked: undefined })

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-migration-'))
    await symlink(join(ROOT, 'node_modules'), join(directory, 'node_modules'))
    await writeFile(join(directory, 'package.json'), '{ "type": "module" }')
    for (const line of ['keygen me', 'root new --open --root me.pub --sign me', 'init shop --service Cart'])
      await upstart(line)
    await pack(1)
    await upstart(`init shop ${parents(1)}`)
    const renamed =
      "{ write: 'mutator', remove: 'mutator', get: 'observer' } as const\n  write(name: string, text: string): void { this.put(name, text) }"
    await edit('shop/v2/cart.ts', '{ ...Former.methods } as const', renamed)
    await edit('shop/v2/upgrade.ts', /spec: .*/, '')
  })
  after(() => removeDirectory(directory))

  it('a generated subclass can rename a method, and its inherited methods keep their types', async () => {
    await upstart('init hall --replicated --service Seats')
    await upstart('pack hall/v1 --no-check --root root.json -o hall.upgrade')
    await upstart('init hall --parent hall.upgrade')
    await edit('hall/v2/seats.ts', '{ ...Former.methods }', '{ replicaVote: Former.methods.put }')
    await assertCompiles('shop/v2/cart.ts', 'hall/v2/seats.ts', 'hall/v2/future-seats.ts')
    assert.deepEqual((await pack(2)).warnings, [])
  })

  it('--migration generates a migration, its reverse and both adapters, which compile and pass the check', async () => {
    const { files, notes } = await upstart(`init shop ${parents(2)} --migration`)
    const roles = ['future', 'older', 'past', 'transform', 'undo'].map((role) => `${role}-cart.ts`)
    assert.deepEqual(files, ['cart.ts', ...roles, 'upgrade.ts'])
    await assertCompiles(...files.map((file: string) => `shop/v3/${file}`))
    assert.match(notes.join(), /version 1 need a translation of put: write it in shop\/v3\/older-cart\.ts/)
    const unwritten = await upstart(`pack shop/v3 ${parents(2)} --effort short --root root.json`, 1)
    assert.match(unwritten.error.message, /does not translate put\(\) yet/)
    await edit('shop/v3/older-cart.ts', /throw .*/, 'return await this.context.delegate.write(..._args)')
    const { rollback, warnings } = await pack(3, '--effort short')
    assert.deepEqual([rollback, warnings], [true, []])
  })

  it('an entry is split by editing only the class and the two migrations', async () => {
    await edit('shop/v3/cart.ts', /^}/m, SPLIT)
    const copy = 'next.state.put(key, value)'
    await edit(
      'shop/v3/transform-cart.ts',
      copy,
      "String(value).split(' ').forEach((word, at) => next.state.put('word/' + key.slice(5) + '/' + at, word))"
    )
    await edit(
      'shop/v3/undo-cart.ts',
      copy,
      "const text = 'text/' + key.split('/')[1]\n    next.state.put(text, [next.state.get(text) ?? [], value].flat().join(' '))"
    )
    await pack(3)
    const files = [1, 2, 3].map((version) => join(directory, `v${version}.upgrade`))
    const node = await PackedNode.start(join(directory, 'node'), 'Cart', [...files, await rollbackOf(files[2]!)])
    try {
      await node.call(1, 'put', 'ann', 'red apples')
      for (const version of [2, 3]) await node.upgrade(version)
      await node.call(1, 'put', 'bob', 'green pears')
      assert.deepEqual(
        [await node.call(1, 'get', 'ann'), await node.call(3, 'get', 'bob')],
        ['red apples', 'green pears']
      )
      await node.upgrade(4)
      assert.deepEqual(
        [await node.call(3, 'get', 'ann'), await node.call(1, 'get', 'bob')],
        ['red apples', 'green pears']
      )
    } finally {
      await node.close()
    }
  })

  it('--migration is refused without a previous version, and for a replicated class', async () => {
    assert.match((await upstart('init new --migration', 2)).error.message, /add --running/)
    assert.match((await upstart('init other --parent hall.upgrade --migration', 2)).error.message, /replicated/)
  })
})
