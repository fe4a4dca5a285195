/** `upstart dev` serves callers of older versions of a class. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { createInterface } from 'node:readline'
import { firstReplicated, replicatedClasses } from '../../../../node/authoring/scaffold/replicated-scaffold.ts'
import { upgradeFile } from '../../../../node/authoring/scaffold/scaffold.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { packVersions } from '../../library/forms/packed-versions.ts'
import { writeSources } from '../pack/sets.ts'

const ROOT = resolve(import.meta.dirname, '../../../..')
const exampleAt = (version: number) => join(ROOT, `examples/box-office/v${version}`)

type Call = (version: number, method: string, ...args: unknown[]) => Promise<unknown>

/** Runs `upstart dev`, and returns what it wrote to stderr. @param versions the versions that must get a port, in this order */
async function withDev(args: string[], versions: number[], use: (call: Call) => Promise<void>): Promise<string> {
  const child = spawn(process.execPath, [join(ROOT, 'node/bin/upstart.js'), 'dev', '--json', ...args])
  const closed = once(child, 'close')
  let said = ''
  child.stderr.on('data', (text) => {
    said += text
  })
  try {
    const listeners: { version: number; url: string; methods: string[] }[] = []
    for await (const line of createInterface(child.stdout))
      if (listeners.push(JSON.parse(line)) === versions.length) break
    child.stdout.resume()
    assert.deepEqual(
      listeners.map(({ version }) => version),
      versions,
      said
    )
    assert.ok(!listeners.some(({ methods }) => methods.includes('formRead')))
    await use(async (version, method, ...args) => {
      const { url } = listeners.find((one) => one.version === version)!
      return await (
        await fetch(`${url}/call/BoxOffice/${method}`, { method: 'POST', body: JSON.stringify(args) })
      ).json()
    })
  } finally {
    child.kill('SIGINT')
    await closed
  }
  return said
}

describe('upstart dev for callers of older versions', function () {
  this.timeout(300_000)
  let directory: string
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-dev-test-'))
  })
  after(() => removeDirectory(directory))

  function secondVersion(name: string, code: string, fields = ''): string {
    const source = join(directory, name)
    mkdirSync(source)
    writeFileSync(join(source, 'box-office.ts'), code)
    writeFileSync(
      join(source, 'upgrade.ts'),
      `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: 2, description: 'next', classes: { BoxOffice: { object: './box-office.ts', ${fields} } } })`
    )
    return source
  }

  it('with a form, the previous version gets a port and shares the state', async () => {
    await withDev([exampleAt(2)], [2, 1], async (call) => {
      await call(1, 'sell', 'A1', 1.5)
      assert.deepEqual(await call(2, 'order', 'A1'), { price: 150, zone: 'hall' })
      await call(2, 'sell', 'A2', 250, 'box')
      assert.equal(await call(1, 'revenue'), 4)
    })
  })

  it('V16: the previous version runs a bug fix', async () => {
    const code = `import { nextForm } from 'upstart-peer/forms'
import Former from '${exampleAt(1)}/box-office.ts'
export default class BoxOffice extends Former {
  static form = nextForm(Former, {})
  static servesOldClients = true
  revenue(): number { return 7 }
}`
    await withDev([secondVersion('fix', code)], [2, 1], async (call) => assert.equal(await call(1, 'revenue'), 7))
  })

  it('V16: the previous version of a replicated class runs a bug fix', async () => {
    const running = { name: 'BoxOffice', code: '../r1/box-office.ts', models: null, ways: [] }
    const { classes, sources } = replicatedClasses(2, [
      { ...running, interface: { methods: {}, calls: { BoxOffice: 1 } } }
    ])
    await writeSources(join(directory, 'r1'), firstReplicated(['BoxOffice']))
    const source = await writeSources(join(directory, 'r2'), {
      ...sources,
      'upgrade.ts': upgradeFile(2, 'next', classes),
      'box-office.ts': sources['box-office.ts']!.replace(/^}/m, "  async get(): Promise<string> { return 'fixed' }\n}")
    })
    await withDev([source], [2, 1], async (call) => assert.equal(await call(1, 'get', 'a'), 'fixed'))
  })

  it('with a subtype, the previous version gets a port too', async () => {
    const code = `export { default } from '${exampleAt(1)}/box-office.ts'`
    await withDev([secondVersion('subtype', code, "past: 'subtype'")], [2, 1], async (call) => {
      await call(1, 'sell', 'A1', 2)
      assert.equal(await call(2, 'revenue'), 2)
    })
  })

  it('with the upgrade files, every earlier version has a port', async () => {
    const parents = (await packVersions(directory, [exampleAt(1), exampleAt(2)])).flatMap(({ file }) => [
      '--parent',
      file
    ])
    await withDev([exampleAt(3), ...parents], [3, 2, 1], async (call) => {
      await call(3, 'sell', 'A1', 250, 'box', 'ann')
      assert.deepEqual(await call(1, 'order', 'A1'), { price: 2.5 })
      assert.deepEqual(await call(2, 'order', 'A1'), { price: 250, zone: 'box' })
    })
  })

  it('a derived adapter that does not start is reported, and the class runs without it', async () => {
    const code = `import { nextForm } from 'upstart-peer/forms'
class Former { static methods = { get: 'observer' }; constructor() { throw new Error('the old class is broken') } get() {} }
export default class BoxOffice { static form = nextForm(Former, {}); static methods = { get: 'observer' }; get() { return 7 } }`
    const said = await withDev([secondVersion('broken', code)], [2], async (call) =>
      assert.equal(await call(2, 'get'), 7)
    )
    assert.match(said, /the old class is broken/)
  })
})
