/** Rehearses an upgrade of a service on a copy of its data, with recorded client requests (SPEC Q34). */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { text } from 'node:stream/consumers'
import { ShelfService } from '../../../harness/shelf-service.ts'
import { inProcess } from '../in-process.ts'

const UPSTART = join(import.meta.dirname, '../../../../node/bin/upstart.js')

describe('a service on a copy of its data', function () {
  this.timeout(400_000)
  let shelf: ShelfService
  let directory: string
  let requests: string
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-requests-'))
    requests = join(directory, 'requests.jsonl')
    shelf = await ShelfService.start({ recordRequests: requests })
    await shelf.old('POST', 'one')
    // Clients of release 2 are served by its future simulation object, which starts with the first of them.
    await shelf.upstart('pause --sign me')
    await shelf.upstart('inject v2.upgrade')
    assert.equal((await shelf.young('POST', '/api/books', { title: 'two' })).status, 200)
    assert.deepEqual((await shelf.old('GET')).body, ['one', 'two'])
    await shelf.upstart('backup copy --data p')
  })
  after(async () => {
    await shelf.close()
    await rm(directory, { recursive: true })
  })
  const rehearse = async (more: string) => {
    const line = `rehearse v2.upgrade --state copy --parent v1.upgrade --sandbox none --requests ${requests} --json`
    const { code, out, error } = await inProcess(shelf.directory, `${line}${more}`.split(' '), 'upstart')
    return { code, text: out + error, object: JSON.parse(out).objects?.[0] }
  }

  it('is rehearsed with its rollback, using the requests of clients of both releases', async () => {
    assert.equal((await stat(requests)).mode & 0o777, 0o600)
    assert.doesNotMatch(await readFile(requests, 'utf8'), /Bearer shelf/)
    const without = await rehearse('')
    const [name] = without.object.requests.lacking
    assert.match(name, /^authorization_\w+$/)
    assert.equal(without.object.requests.played, 2)
    await writeFile(shelf.at('credentials'), `${name}=shelf\n`)
    const { code, object } = await rehearse(' --credentials credentials')
    assert.equal(code, 0, JSON.stringify(object))
    assert.deepEqual([object.to, object.rollback.to, object.rollback.ok], [2, 3, true])
    assert.deepEqual(object.requests, { played: 3, refused: 0, example: null, lacking: [] })
    assert.deepEqual(object.rollback.requests, object.requests)
  })

  it('fails the rehearsal if no request would be sent', async () => {
    const lines = (await readFile(requests, 'utf8')).split('\n')
    const sent = async (changed: readonly string[]) => {
      await writeFile(shelf.at('changed'), changed.map((line) => `${line}\n`).join(''))
      return await rehearse(' --requests changed')
    }
    assert.match((await sent([])).text, /no requests, .* serves Shelf 1, Shelf 2\b.*--record-requests/)
    const others = lines.slice(0, 1).map((line) => line.replace('"class":"Shelf"', '"class":"Library"'))
    assert.match((await sent(others)).text, /would be sent: .* Library 1, .* serves Shelf 1/)
    const { code, object } = await sent(lines.filter((line) => line.includes('{{')))
    assert.equal(code, 1)
    assert.match(object.failure.reason, /^none .* authorization_/)
  })

  it('fails the rehearsal if it refuses clients of release 1', async () => {
    const past = await readFile(shelf.at('up/v2/past-shelf.ts'), 'utf8')
    const wrong = past.replace("headers = { authorization: 'Bearer shelf' }", 'headers = {}')
    assert.notEqual(wrong, past)
    await writeFile(shelf.at('up/v2/past-shelf.ts'), wrong)
    await shelf.upstart('pack up/v2 --parent v1.upgrade -o v2.upgrade')
    const { code, object } = await rehearse('')
    await writeFile(shelf.at('up/v2/past-shelf.ts'), past)
    assert.equal(code, 1)
    assert.equal(object.failure.step, 'requests after the upgrade')
    assert.match(object.failure.reason, /(GET|POST) \/books /)
  })

  it('is served to clients of both releases by "upstart dev"', async () => {
    const args = [UPSTART, 'dev', 'up/v2', '--state', 'copy', '--parent', 'v1.upgrade', '--json']
    const child = spawn(process.execPath, args, { cwd: shelf.directory, stdio: ['ignore', 'pipe', 'pipe'] })
    const said = text(child.stderr)
    const ended = once(child, 'exit')
    const lines = createInterface(child.stdout)[Symbol.asyncIterator]()
    const newer = JSON.parse((await lines.next()).value!)
    const older = JSON.parse((await lines.next()).value!)
    assert.deepEqual([newer.version, older.version], [2, 1])
    assert.deepEqual(await (await fetch(`${older.url}/books`)).json(), ['one', 'two'])
    const headers = { authorization: 'Bearer shelf' }
    const books = (await (await fetch(`${newer.url}/api/books`, { headers })).json()) as { title: string }[]
    assert.equal(books[1]!.title, 'two')
    child.kill('SIGTERM')
    assert.deepEqual(await ended, [0, null])
    assert.match(await said, /^upgrading a copy of copy first\n {2}Shelf: .*\n(.*\n)* {2}Shelf: transform\n/)
  })
})
