/** Tests that the sources that `init` generates compile, pack and pass the check unchanged, over several versions. */

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { cp, mkdir, mkdtemp, readdir, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { unpackUpgrade } from '../../../../node/authoring/pack/parent-files.ts'
import { typeErrors } from '../../../../node/authoring/types/type-errors.ts'
import { ENTRY_FILES } from '../../../../node/base/types/own-package.ts'
import { openTrust } from '../../../../src/trust/trust.ts'
import { envelopeOf } from '../../library/forms/packed-versions.ts'
import { ADDRESS, concernOf, FakeFleet } from '../fake-fleet.ts'
import { type Ended, inProcess } from '../in-process.ts'

const ROOT = resolve(import.meta.dirname, '../../../..')

describe('upstart init', function () {
  this.timeout(120_000)
  let directory: string
  let fleet: FakeFleet

  const upstart = (line: string): Promise<Ended> => inProcess(directory, line.split(' '), 'upstart', fleet.connect)
  const json = async (line: string): Promise<any> => {
    const { code, out } = await upstart(`${line} --json`)
    assert.equal(code, 0, `${line}: ${out}`)
    return JSON.parse(out)
  }

  /** Generates version 1, as in a fleet that has no version yet. */
  const initFirst = async (line: string): Promise<any> => {
    const { status } = fleet
    fleet.status = { ...status, head: { ...status.head, version: 0 }, log: [] }
    return await json(line).finally(() => {
      fleet.status = status
    })
  }

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-init-'))
    fleet = new FakeFleet()
    await json('keygen me')
    await json('root new --open --root me.pub --sign me')
    fleet.trust = openTrust(new Uint8Array(await readFile(join(directory, 'root.json'))))
    Object.assign(process.env, { UPSTART_ROOT: 'root.json', UPSTART_PEER: ADDRESS })
  })
  after(async () => {
    for (const name of ['UPSTART_ROOT', 'UPSTART_PEER']) delete process.env[name]
    await rm(directory, { recursive: true })
  })

  it('generates a first and a second version, with a specification that is checked @long', async () => {
    const first = await initFirst('init shop --service Cart --service PriceList')
    assert.deepEqual([first.version, first.classes], [1, ['Cart', 'PriceList']])
    const cart = join(directory, 'shop/v1/cart.ts')
    // A class that keeps files cannot use forms.
    const keepsFiles = '  place(): string {\n    return this.context.directory\n  }\n  get('
    await writeFile(cart, (await readFile(cart, 'utf8')).replace('  get(', keepsFiles))
    await json('pack shop/v1 --sign me -o v1.upgrade')
    assert.equal((await json('check shop/v1 --effort short')).ok, true)
    const next = await json('init shop --parent v1.upgrade')
    assert.deepEqual([next.directory, next.version], ['shop/v2', 2])
    const packed = await json('pack shop/v2 --parent v1.upgrade --sign me -o v2.upgrade')
    assert.deepEqual(packed.checked.classes, ['Cart', 'PriceList'])
    assert(packed.checked.calls > 1000)
  })

  it('generates forms for classes that keep all their data in `context.state` @long', async () => {
    await initFirst('init plain --service Cart')
    await json('pack plain/v1 --sign me -o plain1.upgrade')
    const next = await json('init plain --parent plain1.upgrade')
    assert.deepEqual(next.files, ['cart-spec.ts', 'cart.ts', 'models.ts', 'upgrade.ts'])
    const packed = await json('pack plain/v2 --parent plain1.upgrade --sign me -o plain2.upgrade')
    assert.deepEqual([packed.warnings, packed.checked.classes], [[], ['Cart']])
    const again = await json('init plain --parent plain1.upgrade --parent plain2.upgrade --repack')
    assert.deepEqual(again.files, ['cart.ts', 'models.ts', 'upgrade.ts'])
    await json('pack plain/v3 --parent plain1.upgrade --parent plain2.upgrade --no-check')
  })

  it('the sources that extend bundled code with a form have no type errors @long', async () => {
    const parents = '--parent plain1.upgrade --parent formed2.upgrade'
    await json('pack plain/v2 --parent plain1.upgrade --no-check --sign me -o formed2.upgrade')
    assert((await json(`init orphan ${parents}`)).files.includes('former/cart.js'))
    assert.match(await readFile(join(directory, 'orphan/v3/cart.ts'), 'utf8'), /static override form/)
    await symlink(join(ROOT, 'node_modules'), join(directory, 'orphan/node_modules'))
    const report = await typeErrors(join(directory, 'orphan/v3'), ['./cart.ts'])
    assert.deepEqual(report, { errors: [], unchecked: undefined })
  })

  it('the check also passes with the generated migration @long', async () => {
    await cp(join(directory, 'shop/v2'), join(directory, 'shop/v2-transformed'), { recursive: true })
    const file = join(directory, 'shop/v2-transformed/upgrade.ts')
    await writeFile(file, (await readFile(file, 'utf8')).replace('// transform:', 'transform:'))
    const report = await json('check shop/v2-transformed --parent v1.upgrade --effort short')
    assert.equal(report.ok, true)
  })

  it('uses the bundled code if the sources of the running version are missing @long', async () => {
    await json('inject v1.upgrade')
    const [hash] = fleet.upgrades.keys()
    fleet.status.log = fleet.status.log.map((one) => ({ ...one, hash: hash! }))
    const next = await json('init elsewhere --running --service Cart')
    assert(next.files.includes('former/cart.js'))
    assert.deepEqual(
      await readFile(join(directory, 'elsewhere/v1.upgrade')),
      await readFile(join(directory, 'v1.upgrade'))
    )
    assert.equal((await json('check elsewhere/v2 --parent elsewhere/v1.upgrade --effort short')).ok, true)
    const { warnings } = await json('pack elsewhere/v2 --parent elsewhere/v1.upgrade')
    assert.equal(warnings.length, 1, 'that it has no transform function')
  })

  it('a class that extends the bundled code is packed with its additions @long', async () => {
    const path = join(directory, 'elsewhere/v2/cart.ts')
    const added = "{ ...Former.methods, size: 'observer' } as const\n  size(): number { return 7 }"
    await writeFile(path, (await readFile(path, 'utf8')).replace('{ ...Former.methods } as const', added))
    const upgrade = join(directory, 'elsewhere/v2/upgrade.ts')
    await writeFile(upgrade, (await readFile(upgrade, 'utf8')).replace(/^ *future: .*\n/m, ''))
    await json('pack elsewhere/v2 --parent elsewhere/v1.upgrade --no-check -o sized.upgrade')
    const { content } = await envelopeOf(join(directory, 'sized.upgrade'))
    assert.deepEqual(content.classes[0]!.interface.methods['size'], { kind: 'observer' })
  })

  it('keeps the access lists, and pack reports what a version allows in addition', async () => {
    await initFirst('init bank --service Vault')
    const upgrade = async (version: number, edit: (text: string) => string) => {
      const path = join(directory, `bank/v${version}/upgrade.ts`)
      await writeFile(path, edit(await readFile(path, 'utf8')))
    }
    const limits = "access: { put: { classes: ['Clerk'] }, get: { operators: true } }, needs: { files: ['/etc/rates'] }"
    const few = "schedule: { when: where({ role: ['bank'] }), constraints: [rolling({ by: 'group', unavailable: 1 })] }"
    await upgrade(1, (text) =>
      text.replace("'./vault.ts'", `'./vault.ts', ${limits}, ${few}`).replace('import {', 'import { rolling, where,')
    )
    await json('pack bank/v1 --no-check -o bank1.upgrade')
    await json('init bank --parent bank1.upgrade')
    const allowed = async (): Promise<string[]> => {
      const { warnings } = await json('pack bank/v2 --no-check --parent bank1.upgrade -o bank2.upgrade')
      return warnings.filter((one: string) => one.includes('allows more'))
    }
    assert.deepEqual(await allowed(), [])
    const written = await readFile(join(directory, 'bank/v2/upgrade.ts'), 'utf8')
    assert.ok(written.includes("when: where({ role: ['bank'] }),"), `it would come to every peer: ${written}`)
    assert.ok(
      written.includes("constraints: [rolling({ by: 'group', unavailable: 1 }), guard({ failedAbove: 0,"),
      written
    )
    await upgrade(2, (text) =>
      text
        .replace(/ +access: .*\n/, "      access: { put: { classes: ['Clerk', 'Guard'] } },\n")
        .replace('needs: {', 'needs: { network: true,')
    )
    assert.deepEqual(await allowed(), [
      'Vault: this version allows more: class Guard may now also call put',
      'Vault: this version allows more: any caller may call get, which was restricted to operators',
      'Vault: this version allows more: its code may use network'
    ])
  })

  it('the next version of a program starts with its files and with adapters that forward every call @long', async () => {
    const at = (name: string) => join(directory, 'tools/v1', name)
    await mkdir(at('lib'), { recursive: true })
    for (const name of ['sum.py', 'well.py', 'list.py', 'lib/serving.py']) await writeFile(at(name), `# ${name}\n`)
    await writeFile(
      at('upgrade.ts'),
      `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: 1, description: 'tools', classes: {
  Sum: { object: { command: ['python3', './sum.py'], files: ['./lib'], health: ['python3', './well.py'], methods: { add: 'mutator', sum: 'observer' } } },
  List: { object: { command: ['sh', '-c', 'exec python3 list.py $PORT'], files: ['./list.py'], http: true, listen: 'port' } }
} })
`
    )
    await json('pack tools/v1 --sign me -o tools.upgrade')
    const next = await json('init tools --parent tools.upgrade')
    assert.deepEqual(next.classes, ['Sum', 'List'])
    for (const name of ['sum.py', 'well.py', 'list.py', 'lib/serving.py'])
      assert.equal(await readFile(join(directory, 'tools/v2', name), 'utf8'), `# ${name}\n`)
    assert.match(await readFile(join(directory, 'tools/v2/upgrade.ts'), 'utf8'), /health: \['python3', '.\/well.py'\]/)
    assert.equal((await readFile(join(directory, 'tools/v2/upgrade.ts'), 'utf8')).match(/past: 'subtype'/g)?.length, 2)
    const { warnings, classes } = await json('pack tools/v2 --parent tools.upgrade')
    assert.equal(classes.length, 2)
    assert.equal(warnings.length, 2, `that they have no transform function: ${warnings}`)
    // A directory without the sources gets the files from the bundle.
    await json('init other --parent tools.upgrade --service Sum')
    for (const name of ['sum.py', 'well.py', 'lib/serving.py'])
      assert.equal(await readFile(join(directory, 'other/v2', name), 'utf8'), `# ${name}\n`)
  })

  it('R2: after an abort, the next version replaces the aborted version and migrates from each version that peers may run @long', async () => {
    for (const [from, to] of [
      ['shop/v1', 'way/v1'],
      ['shop/v2-transformed', 'way/v2']
    ] as const)
      await cp(join(directory, from), join(directory, to), { recursive: true })
    await writeFile(
      join(directory, 'way/v2/transform.ts'),
      `import type { TransformContext } from 'upstart-peer'
export default ({ to, future, new: next }: TransformContext): void => {
  next.state.put('made', [to, future!.directory])
}
`
    )
    await json('pack way/v2 --parent v1.upgrade --no-check --sign me -o way2.upgrade')
    await json('inject way2.upgrade')
    const [first, second] = [...fleet.upgrades.keys()]
    const { status } = fleet
    const [one] = status.log
    fleet.status = {
      ...status,
      log: [
        { ...one!, hash: first! },
        { ...one!, version: 2, hash: second!, aborted: true }
      ]
    }
    const parents = '--parent v1.upgrade --parent way2.upgrade'
    const next = await json(`init way ${parents}`)
    assert.deepEqual(next.replaces, [2])
    assert.match(next.notes.join(), /^version 2 .*aborted.* version 3 /)
    const { classes } = await json(`pack way/v3 ${parents} --no-strict`)
    assert.equal(classes.length, 2)

    await unpackUpgrade(join(directory, 'v3.upgrade'), join(directory, 'way3'))
    const { default: way } = await import(join(directory, 'way3/cart-from-1.js'))
    const empty = { state: { get: () => undefined, entries: () => [] } }
    const made: unknown[] = []
    await way({
      ...{ from: 1, to: 3, old: empty, past: empty },
      skipped: [{ version: 2, future: { directory: 'what callers of 2 wrote' }, past: empty }],
      new: { state: { ...empty.state, put: (...entry: unknown[]) => made.push(entry) } }
    })
    assert.deepEqual(made, [['made', [2, 'what callers of 2 wrote']]])

    const without = await upstart(`init way ${parents} --service Cart`)
    assert.match(without.error, /Usage: version 2 .*--service PriceList/)
    const partly = await upstart('init way --parent way2.upgrade')
    assert.match(partly.error, /StaleParent: version 2 .*aborted.* --parent/)
  })

  it('R2: replaces an aborted version even if its sources are missing @long', async () => {
    const next = await json('init far --running')
    assert.deepEqual(next.replaces, [2])
    assert(next.files.includes('former/v2/transform.js'))
    await json('pack far/v3 --parent far/v1.upgrade --parent far/v2.upgrade --no-check')
  })

  it('R2: replaces a version that works on no peer, and lets the author decide if it works on some @long', async () => {
    const before = fleet.status
    const [first] = fleet.upgrades.keys()
    const one = { ...before.log[0]!, classes: [{ name: 'Cart', object: 'Cart', calls: {} }] }
    const health = {
      version: 1,
      run: 1,
      well: 0,
      unreachable: 0,
      failed: 0,
      restarts: 9,
      failing: 0,
      unwell: {},
      calls: null,
      before: null
    }
    const versions = (more: object) => [
      { object: 'Cart', className: 'Cart', versions: [{ ...health, cases: [], ...more }] }
    ]
    const reason = 'waits for the data of the service (the last try failed: no shelves)'
    const waiting: any = { Cart: { version: 0, failed: [], why: { kind: 'adoption', peers: [] }, reason } }
    const failed: any = { Cart: { version: 1, failed: [{ version: 1, reason }], reason } }
    const states: [what: string, more: object, objects: any, replaces: number[], notes: RegExp][] = [
      ['it ends again and again', {}, {}, [1], /^version 1 does not work.* version 2 /],
      ['peers went back', { run: 0, failed: 2 }, {}, [1], /"ways" in upgrade\.ts/],
      ['a service could not be adopted', { run: 0 }, waiting, [1], /data format/],
      ['it works here, and not there', { run: 2, well: 1 }, failed, [], /upstart abort 1;/],
      ['it works', { well: 1 }, {}, [], /^$/],
      ['no peer has begun', { run: 0 }, {}, [], /^$/]
    ]
    try {
      for (const [at, [what, more, objects, replaces, notes]] of states.entries()) {
        const peers = [
          { ...before.peers[0]!, objects, waits: { Cart: { kind: 'adoption', hasFailed: true as const } } }
        ]
        fleet.status = {
          ...before,
          log: [{ ...one, hash: first!, aborted: false }],
          // The fake fleet draws its own conclusions from a status that has none.
          concerns: [concernOf({ kind: 'version', grade: 'bad', text: what, fix: 'correct it' })],
          health: versions(more),
          peers
        }
        const next = await json(`init state${at} --running`)
        assert.deepEqual(next.replaces, replaces, what)
        assert.match(next.notes.join(), notes, what)
        await json(`pack state${at}/v2 --parent state${at}/v1.upgrade --no-check`)
      }
    } finally {
      fleet.status = before
    }
  })

  it('R3: says that a version that is generated from files does not resolve a fork @long', async () => {
    const { status } = fleet
    const fork = ['c', 'd'].map((digit) => ({ version: 3, hash: digit.repeat(64) }))
    fleet.status = { ...status, fork }
    const { notes } = await json('init disputed --parent v1.upgrade --service Cart')
    assert.match(notes.join(), /version 3 .* fork.*upstart init --running/)
    fleet.status = status
  })

  it('the generated sources compile @long', async () => {
    const paths = Object.fromEntries([...ENTRY_FILES].map(([name, file]) => [name, [file]]))
    const { compilerOptions } = JSON.parse(await readFile(join(ROOT, 'tsconfig.json'), 'utf8'))
    const options = {
      ...compilerOptions,
      rootDir: '/',
      types: ['node'],
      typeRoots: [join(ROOT, 'node_modules/@types')],
      paths
    }
    await writeFile(
      join(directory, 'tsconfig.json'),
      JSON.stringify({ compilerOptions: options, include: ['shop', 'plain', 'elsewhere', 'tools', 'way', 'far'] })
    )
    await promisify(execFile)(join(ROOT, 'node_modules/.bin/tsc'), ['--singleThreaded', '-p', directory]).catch(
      (error) => assert.fail(error.stdout)
    )
  })

  it('overwrites nothing, and suggests corrections @long', async () => {
    const before = await readdir(join(directory, 'shop/v1'))
    const again = await upstart('init shop')
    assert.match(again.error, /^upstart: Usage: shop\/v2 exists; .*--parent/)
    assert.deepEqual(await readdir(join(directory, 'shop/v1')), before)
    assert.match((await upstart('init shop/v1')).error, /Usage: shop\/v1 .*: shop$/m)
    assert.match((await upstart('init shop --service cart')).error, /Usage: --service cart: /)
    assert.match(
      (await upstart('init x --parent v1.upgrade --service Carts')).error,
      /UnknownClass: .*Cart, PriceList.* Cart\?/
    )
  })
})
