import assert from 'node:assert/strict'
import { mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { listAssetPaths, readRequestedPath } from '../../../../../../node/platform/applications/assets/asset-paths.ts'
import { sendAsset } from '../../../../../../node/platform/applications/daemon/assets/asset-response.ts'
import { searchAsset } from '../../../../../../node/platform/applications/daemon/assets/asset-search.ts'
import { AssetStore } from '../../../../../../node/platform/applications/daemon/assets/asset-store.ts'
import { CrossOriginHeaders } from '../../../../../../node/platform/applications/daemon/assets/cross-origin-headers.ts'
import {
  findTimeLeft,
  takeFitting
} from '../../../../../../node/platform/applications/daemon/assets/recent-releases.ts'
import { removeDirectory } from '../../../../../harness/removal.ts'

const [FIRST, SECOND] = ['1', '2'].map((digit) => digit.repeat(64)) as [string, string]
const toAssets = (files: Record<string, string>) =>
  Object.entries(files).map(([path, text]) => ({ paths: [path], contents: [Buffer.from(text)] }))

describe('Y42: the paths of assets', () => {
  it('only the visible files below a named directory have one, unless they were behind a symlink', () => {
    const assets = { directories: { '/_next/static/': '.next/static', '/': 'public' }, symlinks: ['public/linked'] }
    assert.deepEqual(listAssetPaths(assets, '.next/static/a/b.js'), ['/_next/static/a/b.js'])
    assert.deepEqual(listAssetPaths(assets, 'public/linked.js'), ['/linked.js'])
    for (const file of ['public/.env', 'public/.git/a', 'public/linked', 'public/linked/a', 'public2/a', 'public'])
      assert.deepEqual(listAssetPaths(assets, file), [], file)
  })

  it('only a GET or HEAD with a valid path asks for one', () => {
    assert.equal(readRequestedPath('HEAD', '/a/%5Bid%5D%20b.js?v=%'), '/a/[id] b.js')
    assert.equal(readRequestedPath('POST', '/a.js'), undefined)
    assert.equal(readRequestedPath('GET', '/%E0'), undefined)
  })
})

describe('Y42: the store of assets', () => {
  let top: string
  let store: AssetStore
  const open = (name = 'Shop') => new AssetStore(join(top, name))
  const read = (entries: string[], path: string) => {
    const file = store.find(entries, path)
    return file && readFileSync(file, 'utf8')
  }
  const countFiles = () => readdirSync(join(top, 'Shop/files')).length
  beforeEach(async () => {
    top = mkdtempSync(join(tmpdir(), 'upstart-assets-'))
    store = open()
    await store.add(FIRST, toAssets({ '/same.js': 'same', '/app.css': 'first', '/old.js': 'old' }))
    await store.add(SECOND, toAssets({ '/same.js': 'same', '/app.css': 'other', '/empty': '' }))
  })
  afterEach(() => removeDirectory(top))

  it('releases share equal files, are searched in order, and survive a restart', () => {
    store.recordRunning(FIRST)
    store.recordRunning(SECOND)
    store = open()
    assert.deepEqual([read([SECOND, FIRST], '/app.css'), read([FIRST, SECOND], '/app.css')], ['other', 'first'])
    assert.deepEqual([read([SECOND, FIRST], '/old.js'), read([SECOND], '/old.js')], ['old', undefined])
    assert.deepEqual([countFiles(), store.findPrevious(SECOND), store.findPrevious('next')], [5, FIRST, SECOND])
  })

  it('the files of a dropped release and of an interrupted extraction are removed', async () => {
    async function* failing() {
      yield* toAssets({ '/new.js': 'new' })
      throw new Error('interrupted')
    }
    await assert.rejects(store.add('3'.repeat(64), failing()), /interrupted/)
    assert.equal(open().has('3'.repeat(64)), false)
    await store.keepOnly([SECOND])
    assert.deepEqual([countFiles(), open().has(FIRST), read([SECOND], '/same.js')], [3, false, 'same'])
    await store.keepOnly([])
    assert.deepEqual(readdirSync(top), [])
  })

  it('a release with a damaged list counts as missing, and its files are written again', async () => {
    writeFileSync(store.find([FIRST], '/old.js')!, 'torn')
    writeFileSync(join(top, 'Shop', `${FIRST}.json`), '[["/old.js", "../../peer.key"]]')
    store = open()
    assert.equal(store.has(FIRST), false)
    await store.add(FIRST, toAssets({ '/old.js': 'old' }))
    assert.equal(read([FIRST], '/old.js'), 'old')
  })

  it('a replaced release stays for a day, across restarts, unless its prefix is withdrawn', async () => {
    const DAY = 24 * 3_600_000
    const now = 100 * DAY
    store.recordReplaced([SECOND], ['/'], now)
    await store.keepOnly([FIRST, SECOND])
    store = open()
    store.recordReplaced([SECOND], ['/'], now + 1000)
    const listLeft = (at: number) => [FIRST, SECOND].map((entry) => findTimeLeft(store, entry, at))
    assert.deepEqual(listLeft(now + DAY - 1), [1, DAY])
    assert.deepEqual(listLeft(now - 2 * DAY), [-DAY, DAY])
    store.recordReplaced([SECOND], ['/other/'], now)
    store.recordReplaced([SECOND], ['/'], now)
    assert.ok(findTimeLeft(store, FIRST, now) < 0)
  })

  it('the newest of the recent releases stay within the limits, and a shared file counts once', async () => {
    const recent = ['a', 'b', 'c'].map((letter) => letter.repeat(64))
    for (const [at, letter] of ['x', 'x', 'y'].entries())
      await store.add(recent[at]!, toAssets({ '/large.js': letter.repeat(100_000) }))
    const count = async (releases: number, bytes: number) =>
      (await takeFitting(store, recent, [SECOND], { releases, bytes })).length
    assert.deepEqual([await count(9, 250_000), await count(9, 150_000), await count(9, 50_000)], [3, 2, 0])
    assert.equal(await count(1, 250_000), 1)
  })

  /** Returns a function that takes the application's response, and returns the headers of the peer's, if there is one. */
  function serve() {
    const crossOrigin = new CrossOriginHeaders()
    const search = { store, entries: [SECOND, FIRST], running: SECOND, prefixes: ['/'], crossOrigin, onFailed() {} }
    return async (target: string, status: number, headers: Record<string, string> = {}) => {
      const answer = searchAsset(search, 'HEAD', target)?.(status, Object.entries(headers))
      return answer && Object.fromEntries((await answer({ method: 'HEAD', target, headers: [], body: null })).headers)
    }
  }

  it('a page is replaced only where it stands for a script that the running release lacks', async () => {
    await store.add(FIRST, toAssets({ '/old.js': '', '/old.php': '', '/old.html': '' }))
    const respond = serve()
    const page = { 'Content-Type': 'text/html; charset=utf-8' }
    assert.ok(await respond('/old.js', 200, page))
    assert.ok(await respond('/old.js', 302, { Location: '/' }))
    assert.equal(await respond('/old.js', 302, { Location: '/login?next=/' }), undefined)
    for (const path of ['/same.js', '/old.php', '/old.html', '/never.js'])
      assert.equal(await respond(path, 200, page), undefined, path)
    for (const status of [304, 401, 403, 500]) assert.equal(await respond('/old.js', status, page), undefined)
    assert.equal(await respond('/old.js', 200, { 'Content-Type': 'text/javascript' }), undefined)
    assert.equal(await respond('/old.js', 301, { Location: '/new.js' }), undefined)
  })

  it('the CORS headers are those of the replaced response, or else those of a similar file', async () => {
    const respond = serve()
    const ALLOW = 'Access-Control-Allow-Origin'
    assert.equal((await respond('/old.js', 404))![ALLOW], undefined)
    await respond('/same.js', 200, { [ALLOW]: '*' })
    assert.equal((await respond('/old.js', 404))![ALLOW], '*')
    assert.equal((await respond('/app.css', 404))![ALLOW], undefined)
    const sent = (await respond('/old.js', 404, { [ALLOW]: 'https://a.example', Vary: 'Origin', 'Set-Cookie': 'a' }))!
    assert.deepEqual([sent[ALLOW], sent['Vary'], sent['Set-Cookie']], ['https://a.example', 'Origin', undefined])
  })

  it('each origin gets what the application has allowed it, whoever has asked since', () => {
    const remembered = new CrossOriginHeaders()
    const allow = (origin: string): [string, string][] => [['Access-Control-Allow-Origin', origin]]
    for (const sent of [allow('*'), allow('a'), allow('b'), []]) remembered.noteSent('/new.js', sent)
    const chosen = ['a', 'b', 'c'].map((origin) => remembered.choose('/old.js', [['Origin', origin]], []))
    assert.deepEqual(chosen, [allow('a'), allow('b'), []])
  })

  async function ask(file: string, headers: Record<string, string> = {}, method = 'GET') {
    const response = await sendAsset(file, { method, target: '', headers: Object.entries(headers), body: null })
    let text = ''
    for (let bytes = await response.body?.read(); bytes != null; bytes = await response.body!.read()) text += bytes
    return { status: response.status, text, headers: Object.fromEntries(response.headers) }
  }

  it('a response has the type, supports ranges, and is validated by the contents on any host', async () => {
    const file = store.find([FIRST], '/app.css')!
    const { status, text, headers } = await ask(file)
    assert.deepEqual([status, text, headers['Content-Type']], [200, 'first', 'text/css; charset=utf-8'])
    const other = open('elsewhere')
    await other.add(SECOND, toAssets({ '/app.css': 'first' }))
    const condition = { 'If-None-Match': headers['ETag']! }
    assert.equal((await ask(other.find([SECOND], '/app.css')!, condition)).status, 304)
    assert.equal((await ask(store.find([SECOND], '/app.css')!, condition)).text, 'other')
    const date = new Date().toUTCString()
    assert.equal((await ask(file, { 'If-Modified-Since': date })).text, 'first')
    assert.equal((await ask(file, { Range: 'bytes=1-2' })).text, 'ir')
    assert.equal((await ask(file, { Range: 'bytes=1-2', 'If-Range': date })).text, 'first')
    assert.equal((await ask(file, { Range: 'bytes=9-' })).status, 416)
    const head = await ask(file, {}, 'HEAD')
    assert.deepEqual([head.text, head.headers['Content-Length']], ['', '5'])
    assert.equal((await ask(store.find([SECOND], '/empty')!)).status, 200)
  })
})
