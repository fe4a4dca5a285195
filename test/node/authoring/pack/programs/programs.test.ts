/** SPEC U3: how `pack` bundles the files of programs. */
import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { chmod, cp, mkdir, mkdtemp, rm, symlink, truncate, utimes, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { extract } from 'tar-stream'
import { buildFiles } from '../../../../../node/authoring/pack/modules/build.ts'
import { packPrograms } from '../../../../../node/authoring/pack/programs/programs.ts'
import { defineUpgrade, type ObjectCommand } from '../../../../../src/index.ts'
import { pieceTable } from '../../../../../src/upgrade/piece-table.ts'

const programsOf = (more: Partial<ObjectCommand>) => {
  const object: ObjectCommand = { command: ['node', 'server.js'], http: true, ...more }
  return defineUpgrade({ version: 1, description: '', classes: { Shop: { object } } }).programs
}

describe('files of programs', function () {
  this.timeout(30_000)
  let directory: string
  const write = async (path: string, text: string | Uint8Array = ''): Promise<string> => {
    const file = join(directory, path)
    await mkdir(dirname(file), { recursive: true })
    await writeFile(file, text)
    return file
  }
  const packed = (more: Partial<ObjectCommand>, from = directory) => packPrograms(from, programsOf(more))

  async function archived(more: Partial<ObjectCommand>): Promise<Record<string, string>> {
    const { files } = await packed(more)
    const found: Record<string, string> = {}
    const reader = extract()
    reader.end(files.get('Shop.object.tar'))
    for await (const entry of reader) {
      const { type, name, mode, linkname } = entry.header
      found[name] = type === 'symlink' ? `→ ${linkname}` : `${type} ${mode!.toString(8)} ${await text(entry)}`.trim()
    }
    return found
  }

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-programs-'))
  })
  afterEach(async () => await rm(directory, { recursive: true }))

  it('a directory is packed unchanged, with its names, modes, symlinks and empty directories', async () => {
    const long = 'long '.repeat(40).trim()
    await write('shop/a b/ü.txt', 'x')
    await write(`shop/${long}`, 'y')
    await chmod(await write('shop/run'), 0o775)
    await chmod(await write('shop/key'), 0o600)
    await write('shop/.git/HEAD')
    await mkdir(join(directory, 'shop/empty'))
    await write('beside/lib.js', 'shared')
    await symlink('../run', join(directory, 'shop/a b/inside'))
    await symlink('../beside', join(directory, 'shop/outside'))
    await symlink('/usr/bin/env', join(directory, 'shop/system'))
    assert.deepEqual(await archived({ directory: './shop' }), {
      'a b': 'directory 755',
      'a b/inside': '→ ../run',
      'a b/ü.txt': 'file 644 x',
      empty: 'directory 755',
      key: 'file 600',
      [long]: 'file 644 y',
      outside: 'directory 755',
      'outside/lib.js': 'file 644 shared',
      run: 'file 755',
      system: '→ /usr/bin/env'
    })
    assert.deepEqual((await packed({ directory: './shop' })).warnings, [
      'these symlinks point outside the bundle, so their targets are packed instead: shop/outside → ../beside',
      'these symlinks point to programs that must be installed on each host: shop/system → /usr/bin/env'
    ])
  })

  it('a file that cannot be packed is reported with the cause', async () => {
    await write('shop/server.js')
    await symlink('nowhere', join(directory, 'shop/link'))
    assert.match((await archived({ directory: './shop' }))['link']!, /nowhere/, 'a link stays as it is')
    await symlink('../nowhere', join(directory, 'shop/outside'))
    await assert.rejects(packed({ directory: './shop' }), {
      name: 'Usage',
      message: /shop\/outside .* dangling symlink/
    })
    await rm(join(directory, 'shop/outside'))
    await writeFile(Buffer.concat([Buffer.from(join(directory, 'shop/')), Buffer.of(0xe9)]), '')
    await assert.rejects(packed({ directory: './shop' }), { name: 'Usage', message: /shop\/.* UTF-8/ })
  })

  it('identical trees give identical bytes, whatever their timestamps and group permissions', async () => {
    const file = await write('shop/node_modules/one/index.js', 'x'.repeat(1000))
    await cp(directory, `${directory}-copy`, { recursive: true })
    try {
      await utimes(file, 1, 1)
      await chmod(file, 0o664)
      const [one, other] = [directory, `${directory}-copy`].map((from) => packed({ directory: './shop' }, from))
      assert.deepEqual(await one, await other)
    } finally {
      await rm(`${directory}-copy`, { recursive: true })
    }
  })

  it('a change in a large tree affects only the pieces around it', async () => {
    const lines = (of: number) => Array.from({ length: 100 }, (_, at) => hash('sha512', `${of} ${at}`)).join('\n')
    for (let at = 0; at < 300; at++) await write(`shop/node_modules/p${at}/index.js`, lines(at))
    const pieces = async (): Promise<string[]> =>
      pieceTable((await packed({ directory: './shop' })).files.get('Shop.object.tar')!).pieces
    const before = new Set(await pieces())
    await write('shop/node_modules/p150/index.js', 'changed')
    const changed = (await pieces()).filter((one) => !before.has(one))
    assert.ok(before.size >= 10 && changed.length <= 2, `${changed.length} of ${before.size}`)
  })

  it('excluded files are not packed, whether they match by path or by name', async () => {
    for (const path of ['server.js', 'server.js.map', 'docs/a.md', 'lib/docs/b.md', 'lib/c.map', '.cache/d'])
      await write(`shop/${path}`)
    const found = await archived({ directory: './shop', exclude: ['*.map', 'shop/docs', './shop/.cache/'] })
    assert.deepEqual(Object.keys(found), ['lib', 'lib/docs', 'lib/docs/b.md', 'server.js'])
  })

  it('U3: oversized files are refused immediately, with the largest files and a fix', async () => {
    await write('shop/server.js')
    await truncate(await write('shop/media/video/film.mp4'), 2 ** 30)
    await truncate(await write('shop/backup.sql'), 2 ** 29)
    await assert.rejects(packed({ directory: './shop' }), {
      name: 'Oversize',
      message:
        /1536 MiB, .* 1024 MiB; .* shop\/media\/video\/film.mp4 \(1024 MiB\), shop\/backup.sql \(512 MiB\); .*exclude: \['shop\/media\/video\/film.mp4'\]/
    })
    const { files } = await packed({ directory: './shop', exclude: ['*.mp4', '*.sql'] })
    assert.equal(files.size, 1)
  })

  it('Y1: a few plain files are packed individually, and many are packed as an archive', async () => {
    await write('lib/one.py')
    assert.deepEqual([...(await packed({ files: ['./lib'] })).files.keys()], ['lib/one.py'])
    for (let at = 0; at < 1100; at++) await write(`lib/${at}.py`)
    assert.deepEqual([...(await packed({ files: ['./lib'] })).files.keys()], ['Shop.object.tar'])
  })

  it('U9: code that reads files relative to itself, or loads native addons, is reported with a fix', async () => {
    await write(
      'node_modules/letters/index.js',
      "module.exports = require('fs').readFileSync(__dirname + '/letter.txt')"
    )
    await write('letters.ts', "import letters from 'letters'\nexport default letters")
    const { warnings } = await buildFiles(directory, ['./letters.ts'])
    assert.match(warnings.join(), /^letters: .* files: \['.\/node_modules'\]/)
    await write('node_modules/fast/index.js', "module.exports = require('./fast.node')")
    await write('node_modules/fast/fast.node')
    await write('fast.ts', "import fast from 'fast'\nexport default fast")
    await assert.rejects(buildFiles(directory, ['./fast.ts']), { name: 'Malformed', message: /fast\.node .*command/ })
  })

  it('U9: files that the code names relative to itself are bundled at the same relative path', async () => {
    const sources: Record<string, string> = {
      'node_modules/letters/index.js':
        "const { join } = require('path')\nmodule.exports = require('fs').readFileSync(join(__dirname, 'text', 'a.txt'), 'utf8')",
      'node_modules/letters/text/a.txt': 'Dear',
      'lib/prices.ts': `import { readdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
const here = dirname(fileURLToPath(import.meta.url))
const list: string[] = readdirSync(join(here, 'lists'))
export default [readFileSync(new URL('./prices.csv', import.meta.url), 'utf8'), ...list]`,
      'lib/prices.csv': 'pear,1',
      'lib/lists/b.txt': '',
      'v1/shop.ts':
        "import letter from 'letters'\nimport prices from '../lib/prices.ts'\nexport default [letter, ...prices]"
    }
    for (const [path, text] of Object.entries(sources)) await write(path, text)
    const { modules, files, warnings } = await buildFiles(directory, ['./v1/shop.ts'])
    const travelling = ['v1/lists/b.txt', 'v1/prices.csv', 'v1/text/a.txt']
    assert.deepEqual([...modules.keys()].filter((path) => !path.includes('.js')).sort(), travelling)
    assert.deepEqual(files.find(({ path }) => path === 'v1/text/a.txt')?.packages, { letters: 4 })
    assert.deepEqual(warnings.sort(), [
      'letters reads these files relative to its own location, so they are included in the bundle: v1/text/a.txt',
      'lib/prices.ts reads these files relative to its own location, so they are included in the bundle: v1/lists/b.txt, v1/prices.csv'
    ])
    for (const [path, bytes] of modules) await write(`built/${path}`, bytes)
    const { default: found } = await import(join(directory, 'built/v1/shop.js'))
    assert.deepEqual(found, ['Dear', 'pear,1', 'b.txt'])
    await write('lib/prices.csv', 'pear,2')
    await write('v1/prices.ts', "export default new URL('./prices.csv', import.meta.url)")
    await write('v1/prices.csv', 'another one of this name')
    await write('v1/both.ts', "import '../lib/prices.ts'\nexport { default } from './prices.ts'")
    const both = await buildFiles(directory, ['./v1/both.ts'])
    assert.match(both.warnings.join(), /prices\.ts: .* files: \['\.\/node_modules'\]/)
  })
  it('U9: secrets and sources are left out of a directory that the code names', async () => {
    const key = '-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2VwBCIEIA==\n-----END PRIVATE KEY-----\n'
    for (const place of ['v1/lib', 'v1/lib/data', 'v1/lib/data/.cache']) {
      await write(`${place}/.env`, 'PASSWORD=1')
      await write(`${place}/private.pem`, key)
      await write(`${place}/notes.ts`, 'export {}')
      await write(`${place}/list.csv`, 'pear')
    }
    await write('v1/lib/data/account.json', JSON.stringify({ private_key: key }))
    await write('v1/lib/data/keys.js', 'export const begin = "-----BEGIN PRIVATE KEY-----\\n"')
    const built = async (code: string) => {
      await write('v1/lib/seats.ts', `export default ${code}`)
      await write('v1/shop.ts', "export { default } from './lib/seats.ts'")
      const { modules, warnings } = await buildFiles(directory, ['./v1/shop.ts'])
      return { paths: [...modules.keys()].filter((path) => !path.startsWith('v1/shop.js')).sort(), warnings }
    }
    for (const name of ['.', './', '..']) {
      const { paths, warnings } = await built(`new URL('${name}', import.meta.url)`)
      assert.deepEqual(paths, [], name)
      assert.match(warnings.join(), /^v1\/lib\/seats\.ts names '.*', .* source directory/)
    }
    const { paths, warnings } = await built("new URL('./data/', import.meta.url)")
    assert.deepEqual(paths, ['v1/data/keys.js', 'v1/data/list.csv'])
    assert.match(warnings[0]!, /: v1\/data\/keys\.js, v1\/data\/list\.csv$/)
    for (const left of ['.env (an environment file)', 'private.pem (a private key)', 'account.json (a private key)'])
      assert.ok(warnings[1]!.includes(`v1/lib/data/${left}`), warnings.join())
    assert.match(warnings[1]!, / files: \['\.\/v1\/lib\/data\//)
    for (const name of ['.env', 'private.pem'])
      assert.deepEqual((await built(`new URL('./${name}', import.meta.url)`)).paths, [], name)
    const own = "const here = fileURLToPath(new URL('.', import.meta.url))"
    await write(
      'v1/own.ts',
      `import { fileURLToPath } from 'node:url'\n${own}\nexport default \`\${here}lib/list.csv\``
    )
    assert.ok((await buildFiles(directory, ['./v1/own.ts'])).modules.has('v1/lib/list.csv'))
  })
})
