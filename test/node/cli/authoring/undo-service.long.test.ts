/**
 * Adopts json-server, upgrades it across a breaking release, rolls it back, corrects it and upgrades it again, while clients of
 * both releases write (SPEC U14, Y3). No acknowledged write may be lost, and no request may be refused.
 */
import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { cp, mkdir, mkdtemp, readFile, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { isPortTaken } from '../../../../node/base/os/listening-ports.ts'
import { createPeer, type RunningPeer } from '../../../../node/index.ts'
import { freePort } from '../../../harness/daemons.ts'
import { until } from '../../../harness/fleet.ts'
import { installPackage } from '../../../harness/installed-packages.ts'
import { LedgerClient } from '../../../harness/ledger-client.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { inProcess } from '../in-process.ts'

const UPGRADE = resolve(import.meta.dirname, '../../../fixtures/json-server')
const FIRST = { posts: [{ id: 1, title: 'first' }], comments: [{ id: 1, postId: 1, text: 'before' }] }
const BOUND_MS = 120_000

describe('the rollback of a published service', function () {
  this.timeout(600_000)
  let directory: string
  let service: ChildProcess | undefined
  let peer: RunningPeer | undefined
  let port: number
  /** Clients of release 0 and of release 1. */
  let old: LedgerClient
  let young: LedgerClient
  const at = (...path: string[]): string => join(directory, ...path)

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-blog-'))
    port = await freePort()
    const newPort = await freePort()
    old = new LedgerClient(port)
    young = new LedgerClient(newPort)
    await upstart('keygen me')
    await upstart('root new --open --root me.pub --sign me')
    await startService()
    const proxy = [`Blog@1=127.0.0.1:${port}`, `Blog@2=127.0.0.1:${newPort}`]
    peer = await createPeer({
      data: at('p'),
      root: at('root.json'),
      http: 'off',
      sandbox: 'auto',
      adopt: ['Blog'],
      proxy
    })
    Object.assign(process.env, { UPSTART_ROOT: 'root.json', UPSTART_PEER: peer.addresses()[0]! })
  })
  after(async () => {
    for (const name of ['UPSTART_ROOT', 'UPSTART_PEER']) delete process.env[name]
    service?.kill('SIGKILL')
    await peer?.close()
    await Promise.all([old.end(), young.end()])
    removeDirectory(directory)
  })

  async function upstart(line: string, ...more: string[]): Promise<void> {
    const { code, out, error } = await inProcess(directory, [...line.split(' '), ...more], 'upstart')
    assert.equal(code, 0, `upstart ${line}: ${out}${error}`)
  }

  async function edit(path: string, from: string, to: string): Promise<void> {
    const text = await readFile(at(path), 'utf8')
    assert.ok(text.includes(from), `${path} has no ${from}`)
    await writeFile(at(path), text.replace(from, to))
  }

  const command = (): string => `node_modules/.bin/json-server db.json --host 127.0.0.1 --port ${port}`

  async function startService(): Promise<void> {
    await mkdir(at('service'))
    await installPackage('json-server-0', 'json-server', at('service'))
    await writeFile(at('service/db.json'), JSON.stringify(FIRST))
    service = spawn(process.execPath, command().split(' '), { cwd: at('service'), stdio: 'ignore' })
    await until('the service listens', () => isPortTaken(port), BOUND_MS)
  }

  async function packVersions(): Promise<void> {
    await upstart(
      `init up --code service --service Blog --port ${port} --writes db.json --each-host --command`,
      command()
    )
    await upstart('pack up/v1 --sign me -o v1.upgrade')
    await upstart('init up --parent v1.upgrade')
    await cp(UPGRADE, at('up/v2'), { recursive: true })
    removeDirectory(at('up/v2/service/node_modules'))
    await installPackage('json-server-1', 'json-server', at('up/v2/service'))
    await edit('up/v2/upgrade.ts', "// transform: './t", "transform: './t")
    await edit('up/v2/upgrade.ts', "'subtype'", "'./past-blog.ts'")
    // Otherwise release 1 reloads its own file while it writes, and loses concurrent writes. In this mode it needs the
    // directory `public`.
    await edit('up/v2/upgrade.ts', 'exec node_modules', 'NODE_ENV=production exec node_modules')
    await mkdir(at('up/v2/service/public'))
    // A rehearsal would stop this version for the fault that the test wants to roll back.
    await edit('up/v2/upgrade.ts', "transform: './t", "rehearse: 'none', transform: './t")
    await upstart('pack up/v2 --parent v1.upgrade --sign me -o v2.upgrade')
  }

  /** Starts two writers. After each post they read a page, using the API of their release. */
  function write(client: LedgerClient, name: string): void {
    const post = (title: string) => client.ask('POST', '/posts', { title })
    const read = async (): Promise<void> => {
      if (client === old) assert.deepEqual((await old.ask('GET', '/posts?_limit=1')).body, FIRST.posts)
      else
        assert.deepEqual((await young.ask('GET', '/posts?_page=1&_per_page=1')).body.data, [
          { id: '1', title: 'first' }
        ])
    }
    for (const writer of ['a', 'b']) client.write(`${name}-${writer}`, post, read)
  }

  async function audit(...clients: LedgerClient[]): Promise<void> {
    for (const client of clients) {
      await client.more(20)
      const acknowledged = [...old.acknowledged, ...young.acknowledged]
      const titles = ((await client.ask('GET', '/posts')).body as { title: string }[]).map(({ title }) => title)
      const stored = new Set(titles)
      assert.deepEqual(
        acknowledged.filter((title) => !stored.has(title)),
        [],
        'lost'
      )
      assert.equal(titles.length, stored.size, 'none is stored twice')
      assert.deepEqual(client.refused, [])
    }
  }

  /**
   * On SIGTERM, json-server exits immediately, even in the middle of a response or a file write. This function acts as its
   * supervisor, and stops the clients until the peer has taken over the port.
   */
  async function stopWhenAsked(): Promise<void> {
    await until('the service is to stop', () => existsSync(at('stop')), BOUND_MS)
    await old.end()
    const isStored = async () => {
      const text = await readFile(at('service/db.json'), 'utf8')
      return old.acknowledged.every((title) => text.includes(`"${title}"`))
    }
    await until('it has stored all', isStored)
    service!.kill()
    await once(service!, 'exit')
    await until('the peer has the port', () => isPortTaken(port))
    write(old, 'adopted')
  }

  async function adopt(): Promise<void> {
    await upstart('inject v1.upgrade')
    write(old, 'alone')
    const data = `--data p --from service/db.json=db.json --port ${port} --each-host`
    const adopted = upstart(`adopt Blog ${data} --disable true --enable true --start false --stop`, 'touch stop')
    await Promise.all([adopted, stopWhenAsked()])
  }

  /** Returns the comments that release 1 finds for the first post. */
  const comments = async (): Promise<string[]> =>
    (await young.ask('GET', '/posts/1?_embed=comments')).body.comments.map(({ text }: { text: string }) => text)

  /** Returns the framework of the release that responded directly, or undefined if an adapter built the response. */
  const answerer = async (client: LedgerClient) => (await client.ask('GET', '/posts/1')).headers['x-powered-by']

  it('upgrades and rolls back while clients of both releases write', async () => {
    await packVersions()
    await adopt()
    await audit(old)

    await upstart('inject v2.upgrade')
    write(young, 'young')
    await upstart('wait 2 --for 5m')
    await audit(old, young)
    assert.deepEqual([await answerer(old), await answerer(young)], [undefined, 'tinyhttp'])
    assert.deepEqual(await comments(), [], 'the fault of this version')

    assert.equal(peer!.status().log.at(-1)!.rollback, true)
    await upstart('undo --sign me')
    await upstart('wait 3 --for 5m')
    await audit(old, young)
    assert.deepEqual([await answerer(old), await answerer(young)], ['Express', undefined])
    assert.deepEqual(await comments(), ['before'])
    assert.equal(peer!.status().log.at(-1)!.rollback, false, 'so that "status" does not advise what is refused')
    const repeated = await inProcess(directory, ['undo', '--sign', 'nobody'], 'upstart')
    assert.match(repeated.error, /Usage: version 3 .*upstart init --again 2/)

    await upstart('init up --running')
    const begun = JSON.parse(await readFile(at('up/v4/service/node_modules/json-server/package.json'), 'utf8'))
    assert.equal(begun.version, '0.17.4', 'the files of version 1')
    removeDirectory(at('up/v4'))
    await upstart('init up --again 2')
    await edit('up/v4/ids.ts', "name === 'id'", "name === 'id' || name.endsWith('Id')")
    const parents = [1, 2, 3].map((version) => `--parent up/v${version}.upgrade`).join(' ')
    await upstart(`pack up/v4 ${parents} --sign me -o v4.upgrade`)
    await upstart('inject v4.upgrade')
    await upstart('wait 4 --for 5m')
    await old.ask('POST', '/comments', { postId: 1, text: 'after' })
    assert.deepEqual(await comments(), ['before', 'after'], 'transform and simulation object are the corrected ones')
    assert.deepEqual([await answerer(old), await answerer(young)], [undefined, 'tinyhttp'])
    await audit(old, young)
  })
})
