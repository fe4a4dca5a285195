/** Tests that a replicated class satisfies the specification that `init` generates for it. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { mkdtemp, readFile, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { ENTRY_FILES } from '../../../../node/base/types/own-package.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { inProcess } from '../in-process.ts'

const ROOT = resolve(import.meta.dirname, '../../../..')

describe('upstart check of the replicated classes that init generates', function () {
  this.timeout(300_000)

  let directory: string
  const upstart = async (line: string): Promise<void> => {
    const { code, out, error } = await inProcess(directory, line.split(' '), 'upstart')
    assert.equal(code, 0, `${line}: ${out}${error}`)
  }

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-init-'))
    await upstart('keygen me')
    await upstart('root new --open --root me.pub --sign me')
    await upstart('init shop --replicated --service Cart')
    await upstart('pack shop/v1 --root root.json --sign me -o v1.upgrade')
    await upstart('init shop --parent v1.upgrade')
  })
  after(() => removeDirectory(directory))

  it('the next version matches its models, whenever the node upgrades', async () => {
    await upstart('check shop/v2 --parent v1.upgrade --effort short')
  })

  it('the hand-written rollback matches its models', async () => {
    await upstart('pack shop/v2 --root root.json --parent v1.upgrade --no-check --sign me -o v2.upgrade')
    await upstart('init shop --undo --parent v1.upgrade --parent v2.upgrade')
    await upstart('check shop/v3 --parent v1.upgrade --parent v2.upgrade --effort short')
  })

  it('all versions compile, even without the sources of the first version', async () => {
    await upstart('init elsewhere --parent v1.upgrade')
    const { compilerOptions } = JSON.parse(await readFile(join(ROOT, 'tsconfig.json'), 'utf8'))
    const paths = Object.fromEntries([...ENTRY_FILES].map(([name, file]) => [name, [file]]))
    const options = {
      ...compilerOptions,
      rootDir: '/',
      types: ['node'],
      typeRoots: [join(ROOT, 'node_modules/@types')],
      paths
    }
    const project = { compilerOptions: options, include: ['shop', 'elsewhere'] }
    await writeFile(join(directory, 'tsconfig.json'), JSON.stringify(project))
    const compiler = join(ROOT, 'node_modules/.bin/tsc')
    await promisify(execFile)(compiler, ['--singleThreaded', '-p', directory]).catch(({ stdout }) =>
      assert.fail(stdout)
    )
  })
})
