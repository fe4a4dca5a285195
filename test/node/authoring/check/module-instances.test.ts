import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { ModuleInstances } from '../../../../node/authoring/check/module-instances.ts'

describe('fresh instances of modules', () => {
  let directory: string
  const load = (instances: ModuleInstances, file = 'main.js'): Promise<any> => instances.load(join(directory, file))
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-modules-'))
    writeFileSync(
      join(directory, 'counter.js'),
      'let count = 0\nconst next = () => ++count\nexport { next as default }'
    )
    const main = `import next from './counter.js'
      import * as path from 'node:path'
      import { basename as nameOf } from 'node:path'
      const text = await Promise.resolve('import.meta stays text')
      const main = { next, text, name: nameOf(import.meta.filename), separator: path.sep, isStrict: (function () { return !this })() }
      export { main as default }
      //# sourceMappingURL=main.js.map`
    writeFileSync(join(directory, 'main.js'), main)
  })
  after(() => rmSync(directory, { recursive: true }))

  it('behave like imported modules', async () => {
    const { next: _, ...values } = (await load(new ModuleInstances())).default
    assert.deepEqual(values, {
      text: 'import.meta stays text',
      name: basename('main.js'),
      separator: '/',
      isStrict: true
    })
  })

  it('share their variables within a process, but not between processes', async () => {
    const one = new ModuleInstances()
    assert.equal((await load(one)).default.next(), 1)
    assert.equal((await load(one, 'counter.js')).default(), 2)
    assert.equal((await load(new ModuleInstances())).default.next(), 1)
  })

  it('are freed', async () => {
    setFlagsFromString('--expose-gc')
    const instance = new WeakRef((await load(new ModuleInstances())).default)
    await setImmediate()
    runInNewContext('gc')()
    assert.equal(instance.deref(), undefined)
  })
})
