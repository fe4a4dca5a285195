/**
 * SPEC Y21: an existing third-party server becomes version 1, unchanged and with its data. It is then upgraded
 * to an incompatible release while clients of both releases are active.
 */
import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { cp, mkdir, writeFile } from 'node:fs/promises'
import { type IncomingMessage, type RequestOptions, request } from 'node:http'
import { join, resolve } from 'node:path'
import { text } from 'node:stream/consumers'
import { freePort } from '../../harness/daemons.ts'
import { allAt, LiveFleet, until } from '../../harness/fleet.ts'
import { installPackage } from '../../harness/installed-packages.ts'
import { inProcess } from '../../node/cli/in-process.ts'

const EXAMPLE = resolve(import.meta.dirname, '../../../examples/s3')

interface Answer {
  status: number
  body: string
  who: unknown
}

/** Creates a client that signs with the given key and knows nothing about upgrades. */
const clientOf =
  (place: RequestOptions, key: string) =>
  async (method: string, path: string, content?: string): Promise<Answer> => {
    const headers = {
      date: new Date().toUTCString(),
      authorization: `AWS4-HMAC-SHA256 Credential=${key}/20260101/us-east-1/s3/aws4_request, SignedHeaders=host, Signature=00`,
      'x-amz-content-sha256': 'UNSIGNED-PAYLOAD'
    }
    const more = content === undefined ? {} : { 'content-type': 'text/plain', 'x-amz-meta-who': key }
    const sent = request({ ...place, method, path, headers: { ...headers, ...more } }).end(content)
    const [answer] = (await once(sent, 'response')) as [IncomingMessage]
    return { status: answer.statusCode!, body: await text(answer), who: answer.headers['x-amz-meta-who'] }
  }
type Client = ReturnType<typeof clientOf>

const keysIn = ({ body }: Answer): string[] => [...body.matchAll(/<Key>(.*?)<\/Key>/g)].map(([, key]) => key!)

describe('examples/s3: an existing service', function () {
  this.timeout(180_000)
  let fleet: LiveFleet
  let service: ChildProcess | undefined
  before(async () => {
    fleet = await LiveFleet.create()
  })
  after(async () => {
    service?.kill('SIGKILL')
    await fleet.close()
  })
  const at = (...path: string[]): string => join(fleet.directory, ...path)

  async function put(client: Client, key: string): Promise<void> {
    const { status, body } = await client('PUT', `/box/${key}`, `content of ${key}`)
    assert.equal(status, 200, `${key}: ${body}`)
  }

  /** Starts release 2 without a peer. @returns its port */
  async function startService(): Promise<number> {
    const port = await freePort()
    await mkdir(at('store/data'), { recursive: true })
    await writeFile(at('store/package.json'), `{ "scripts": { "start": "s3rver -d data -p ${port}" } }`)
    await installPackage('s3rver-2', 's3rver', at('store'))
    const command = ['node_modules/.bin/s3rver', '-d', 'data', '-p', String(port)]
    service = spawn(process.execPath, command, { cwd: at('store'), stdio: 'ignore' })
    const answers = () =>
      clientOf({ port }, 'MINE')('PUT', '/box').then(
        ({ status }) => status === 200,
        () => false
      )
    await until('it answers', answers)
    return port
  }

  async function upstart(...args: string[]): Promise<void> {
    const { code, out, error } = await inProcess(fleet.directory, args, 'upstart')
    assert.equal(code, 0, `upstart ${args.join(' ')}: ${out}${error}`)
  }

  /** `init` generates version 1 from the running service. Version 2 is the example, with the new release. */
  async function writeVersions(port: number): Promise<void> {
    const options = ['--code', 'store', '--command', 'npm start', '--port', String(port), '--writes', 'data']
    await upstart('init', 'up', '--service', 'Store', ...options, '--each-host')
    await cp(join(EXAMPLE, 'v2'), at('up/v2'), { recursive: true })
    await installPackage('s3rver-3', 's3rver', at('up/v2/service'))
  }

  it('is adopted with its data and upgraded to an incompatible release, and no client of either release sees a failure', async () => {
    const port = await startService()
    const old = clientOf({ port }, 'MINE')
    const before = ['a/one.txt', 'a/two.txt', 'three']
    for (const key of before) await put(old, key)
    await writeVersions(port)

    const proxy = ['--proxy', `Store@1=127.0.0.1:${port}`, '--proxy', `Store@2=unix:${at('store-2')}`]
    await fleet.spawn('p0', 'g0', [], { flags: ['--adopt', 'Store', ...proxy] })
    const client = await fleet.client()
    await fleet.rosters(client, 1)
    const runs = async (version: number) => allAt(await client.status(), 'Store', version, 1)
    await client.injectUpgrade(await fleet.pack('v1', at('up/v1')))
    await until(
      'the peer waits for the data',
      async () => (await client.status()).objects['Store']?.reason.startsWith('waits for the data') === true
    )
    const supervisor = ['--stop', `kill ${service!.pid}`, '--disable', 'true', '--enable', 'true', '--start', 'false']
    await upstart('adopt', 'Store', '--data', 'p0', '--from', `${at('store/data')}=data`, ...supervisor)
    await until('release 2 runs there', () => runs(1))
    assert.deepEqual(keysIn(await old('GET', '/box')), before)

    await client.injectStatement(fleet.statement({ what: 'pause', target: null }))
    await client.injectUpgrade(await fleet.pack('v2', at('up/v2')))
    const young = clientOf({ socketPath: at('store-2') }, 'S3RVER')
    const bothAreServed = async (): Promise<void> => {
      assert.equal((await old('GET', '/box/a/one.txt')).who, 'MINE')
      assert.equal((await young('GET', '/box/a/one.txt')).body, 'content of a/one.txt')
      const list = await young('GET', '/box?list-type=2&start-after=a%2Fone.txt&prefix=a')
      assert.deepEqual(keysIn(list), ['a/two.txt'], list.body)
      assert.match(list.body, /<KeyCount>1</)
      const stranger = clientOf({ socketPath: at('store-2') }, 'MINE')
      assert.equal((await stranger('GET', '/box/three')).status, 403, 'release 3 checks keys')
    }
    await bothAreServed()

    const [pause] = (await client.status()).pauses
    await client.injectStatement(fleet.statement({ what: 'resume', lifts: pause!.hash }))
    const during: string[] = []
    while (!(await runs(2))) {
      assert.deepEqual((await client.status()).alarms, [])
      during.push(`during/${String(during.length).padStart(5, '0')}`)
      await put(during.length % 2 === 0 ? old : young, during.at(-1)!)
    }
    const all = [...before.slice(0, 2), ...during, 'three']
    assert.deepEqual(keysIn(await old('GET', '/box')), all.slice(0, 1000))
    for (const key of during) assert.equal((await young('GET', `/box/${key}`)).body, `content of ${key}`)
    await bothAreServed()
  })
})
