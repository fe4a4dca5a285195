/** Type errors, as the author's own compiler finds them. */
import assert from 'node:assert/strict'
import { mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, relative } from 'node:path'
import { typeErrors } from '../../../../node/authoring/types/type-errors.ts'
import { writeSources } from '../pack/sets.ts'

const LIBRARIES = join(import.meta.dirname, '../../../../node_modules')

const SOURCES = {
  'hall.ts': `import type { ObjectContext } from 'upstart-peer'
export default class Hall {
  readonly context: ObjectContext
  constructor(context: ObjectContext) {
    this.context = context
  }
  price(seat: string): number {
    return this.context.state.gett(seat)
  }
}
`,
  'other.ts': 'export const other: string = 1\n'
}

describe('type errors', function () {
  this.timeout(60_000)
  let directory: string
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-type-errors-'))
    await writeSources(join(directory, 'v1'), SOURCES)
  })
  after(() => rm(directory, { recursive: true }))

  it('are not checked if the project has no compiler, and the report says so', async () => {
    const { errors, unchecked } = await typeErrors(join(directory, 'v1'), ['./hall.ts'])
    assert.deepEqual(errors, [])
    assert.match(unchecked!, /npm install --save-dev typescript/)
    assert.equal((await typeErrors(join(directory, 'v1'), ['./hall.js'])).unchecked, undefined)
  })

  it('are reported only for the modules of the upgrade, using the options of the project', async () => {
    await mkdir(join(directory, 'node_modules'))
    for (const name of ['typescript', '@typescript', '@types'])
      await symlink(join(LIBRARIES, name), join(directory, 'node_modules', name))
    const hall = relative('', join(directory, 'v1/hall.ts'))
    const found = await typeErrors(join(directory, 'v1'), ['./hall.ts'])
    assert.equal(found.unchecked, undefined)
    assert.equal(found.errors.length, 1, found.errors.join('\n'))
    assert.ok(found.errors[0]!.startsWith(`${hall}:8: Property 'gett' does not exist`), found.errors[0]!)
    const options = { module: 'nodenext', outDir: 'dist', types: ['node'] }
    await writeFile(join(directory, 'tsconfig.json'), JSON.stringify({ compilerOptions: options }))
    assert.deepEqual(await typeErrors(join(directory, 'v1'), ['./hall.ts']), found)
    await writeFile(
      join(directory, 'tsconfig.json'),
      '{ "compilerOptions": { "target": "esnext", "types": ["nothing"] } }'
    )
    const { errors, unchecked } = await typeErrors(join(directory, 'v1'), ['./hall.ts'])
    assert.match([...errors, unchecked].join('\n'), /nothing/)
  })

  it('are not checked if the compiler stops at the syntax of a dependency', async () => {
    await writeSources(join(directory, 'node_modules/newer'), { 'index.d.ts': 'export declare const = ;\n' })
    await writeSources(directory, { 'tsconfig.json': '{}', 'user.ts': "import 'newer'\nexport const a: string = 1\n" })
    const { errors, unchecked } = await typeErrors(directory, ['./user.ts'])
    assert.deepEqual(errors, [])
    assert.match(unchecked ?? '', /newer\/index\.d\.ts/)
  })

  it('are not checked if the compiler is killed after it has printed the error of a dependency', async () => {
    const project = join(directory, 'killed')
    await writeSources(join(project, 'node_modules/typescript'), { 'package.json': '{}' })
    await writeSources(join(project, 'node_modules/typescript/bin'), {
      tsc: `console.log('node_modules/other/index.ts(1,1): error TS2322: wrong')
process.kill(process.pid, 'SIGKILL')`
    })
    assert.match((await typeErrors(project, ['./hall.ts'])).unchecked ?? '', /was killed by SIGKILL/)
  })
})
