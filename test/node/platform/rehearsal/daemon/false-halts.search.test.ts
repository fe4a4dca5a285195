/**
 * Lets a peer rehearse each correct upgrade many times under load, and expects that no rehearsal halts it. `UPSTART_ROLLOUTS` sets
 * the number of rehearsals of each upgrade. Each has its own snapshot and its own requests.
 *
 * To save CPU time, one peer repeats the rehearsal before it commits. `UPSTART_PER_PEER` limits the number of repetitions, so with
 * the value 1, each rehearsal is part of a whole roll-out on a new peer.
 */
import assert from 'node:assert/strict'
import { cp, mkdir, readdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { findProgram } from '../../../../../node/base/os/processes.ts'
import { readSigners } from '../../../../../node/cli/options.ts'
import { sequenceAt } from '../../../../../node/cli/rollout/statement.ts'
import { trySandbox } from '../../../../../node/peer/processes/sandbox.ts'
import { signStatement } from '../../../../../src/trust/signed-metadata.ts'
import type { Value } from '../../../../../src/versions/author-api.ts'
import { until } from '../../../../harness/fleet.ts'
import { freePort } from '../../../../harness/free-port.ts'
import { installPackage } from '../../../../harness/installed-packages.ts'
import { removeDirectory } from '../../../../harness/removal.ts'
import { ask, BOUND_MS, Site, Traffic, useJournal } from './site.ts'

const ROLLOUTS = Number(process.env['UPSTART_ROLLOUTS'] ?? 20)
const PER_PEER = Number(process.env['UPSTART_PER_PEER'] ?? ROLLOUTS)
/** Peers do not rehearse servers. */
const SERVERS = ['etcd', 'nats', 'postgres', 'recipes', 'redis']
/** The tests of the manual deploy these examples, which includes a rehearsal. */
const TESTED_ELSEWHERE = ['alembic', 'notes']
const ROOT = join(import.meta.dirname, '../../../../..')

interface Clients {
  /** Calls version 1. */
  call(method: string, ...args: Value[]): Promise<Value>
  /** The port of a proxy for version 1. */
  port: number
}

interface Service {
  object: string
  /** The newest version. @default 2 */
  versions?: number
  isHttp?: true
  /** A program that has to be installed. */
  program?: string
  /** Writes the versions to the directory `up`. @default they are copied from the example with the service's name */
  write?(site: Site): Promise<void>
  /** Makes a write and some reads. */
  use(clients: Clients, step: number): Promise<unknown>
}

/** Generates version 1 from a published package, as `upstart init --code` does for a running service. */
async function wrapPackage(site: Site, object: string, [installed, name]: string[], command: string, writes: string) {
  await installPackage(installed!, name!, site.at('service'))
  const options = `--code service --service ${object} --port 4000 --writes ${writes} --each-host --command`
  await site.upstart(`init up ${options}`, 0, `node_modules/.bin/${command}`)
  await site.upstart('pack up/v1 -o v1.upgrade')
}

const S3_HEADERS = {
  authorization:
    'AWS4-HMAC-SHA256 Credential=MINE/20260101/us-east-1/s3/aws4_request, SignedHeaders=host, Signature=00',
  'x-amz-content-sha256': 'UNSIGNED-PAYLOAD'
}

const SERVICES: Record<string, Service> = {
  'a service with times, random ids and unordered lists': {
    object: 'Journal',
    isHttp: true,
    async write(site) {
      await site.copyJournal()
      await cp(site.at('journal'), site.at('up'), { recursive: true })
    },
    use: ({ port }, step) => useJournal(port, step)
  },
  'box-office': {
    object: 'BoxOffice',
    versions: 3,
    async use({ call }, step) {
      await call('sell', `A${step}`, 10 + step / 4)
      if (step % 3 === 0) await call('refund', `A${step}`)
      await Promise.all([call('order', `A${step >> 1}`), call('revenue')])
    }
  },
  sets: {
    object: 'IntSet',
    versions: 3,
    use: ({ call }, step) => Promise.all([call(step % 3 ? 'insert' : 'delete', step % 17), call('contains', step % 19)])
  },
  tracker: {
    object: 'Tracker',
    async write(site) {
      await cp(join(ROOT, 'examples/tracker/v1'), site.at('up/v1'), { recursive: true })
      await cp(join(ROOT, 'examples/tracker/split'), site.at('up/v2'), { recursive: true })
    },
    async use({ call }, step) {
      await call('assign', `bug-${step % 9}`, `owner ${step % 4}`)
      await call('comment', `bug-${step % 9}`, `comment ${step}`)
      await Promise.all([call('get', `bug-${step % 11}`), call('ownedBy', `owner ${step % 5}`)])
    }
  },
  files: {
    object: 'PermFS',
    async use({ call }, step) {
      const path = `docs/file${step % 15}`
      await call('create', path, 'ann')
      await call('write', path, `text ${step}`)
      await Promise.all([call('read', path), call('getMode', path), call('list', 'docs')])
    }
  },
  seats: {
    object: 'Seats',
    async use({ call }, step) {
      await call(step % 4 ? 'book' : 'cancel', `A${step % 9}`, `guest ${step % 5}`)
      await Promise.all([call('seat', `A${step % 11}`), call('sold')])
    }
  },
  kv: {
    object: 'KV',
    use: ({ call }, step) => call('put', `key${step % 13}`, `value ${step}`).then(() => call('get', `key${step % 7}`))
  },
  python: {
    object: 'Stock',
    program: 'python3',
    async use({ call }, step) {
      await call(step % 3 ? 'add' : 'take', `article ${step % 7}`, 1 + (step % 4))
      await call('count', `article ${step % 9}`)
    }
  },
  java: {
    object: 'Prices',
    isHttp: true,
    program: 'java',
    async use({ port }, step) {
      const path = `/prices/${['tea', 'coffee', 'sugar', 'milk'][step % 4]}`
      await ask(port, 'PUT', path, (151 + 10 * step) / 100)
      await ask(port, 'GET', path)
    }
  },
  s3: {
    object: 'Store',
    isHttp: true,
    async write(site) {
      await mkdir(site.at('service/data'), { recursive: true })
      await wrapPackage(site, 'Store', ['s3rver-2', 's3rver'], 's3rver -d data -p 4000', 'data')
      await cp(join(ROOT, 'examples/s3/v2'), site.at('up/v2'), { recursive: true })
      await installPackage('s3rver-3', 's3rver', site.at('up/v2/service'))
    },
    async use({ port }, step) {
      const headers = { ...S3_HEADERS, date: new Date().toUTCString() }
      if (step === 0) await ask(port, 'PUT', '/box', undefined, headers)
      await ask(port, 'PUT', `/box/a/${step % 12}.txt`, `content ${step}`, headers)
      await ask(port, 'GET', step % 3 ? `/box/a/${step % 12}.txt` : '/box', undefined, headers)
    }
  },
  'json-server': {
    object: 'Blog',
    isHttp: true,
    async write(site) {
      await mkdir(site.at('service'))
      await writeFile(site.at('service/db.json'), JSON.stringify({ posts: [{ id: 1, title: 'first' }], comments: [] }))
      const command = 'json-server db.json --host 127.0.0.1 --port 4000'
      await wrapPackage(site, 'Blog', ['json-server-0', 'json-server'], command, 'db.json')
      await site.upstart('init up --parent v1.upgrade --root root.json')
      await cp(join(ROOT, 'test/fixtures/json-server'), site.at('up/v2'), { recursive: true })
      removeDirectory(site.at('up/v2/service/node_modules'))
      await installPackage('json-server-1', 'json-server', site.at('up/v2/service'))
      await site.edit('up/v2/upgrade.ts', "'subtype'", "'./past-blog.ts'")
      // Release 1 gives a new post a random id instead of the next number, and no adapter can hide that.
      await site.edit('up/v2/upgrade.ts', "// transform: './t", "changes: ['POST /posts id'], transform: './t")
      // Otherwise release 1 reloads its own file while it writes. In this mode it needs the directory `public`.
      await site.edit('up/v2/upgrade.ts', 'exec node_modules', 'NODE_ENV=production exec node_modules')
      await mkdir(site.at('up/v2/service/public'))
    },
    async use({ port }, step) {
      const { id } = JSON.parse(await ask(port, 'POST', '/posts', { title: `post ${step}` }))
      await ask(port, 'GET', [`/posts/${id}`, '/posts?_limit=3', '/comments'][step % 3]!)
    }
  }
}

/** A `retry` that arrives during a rehearsal makes the peer rehearse again instead of committing. */
async function orderRetry(site: Site, version: number): Promise<void> {
  const { fleet, log } = await site.client.status()
  const target = log.find((one) => one.version === version)!.hash
  const sequence = sequenceAt(Date.now())
  const body = { format: 1, fleet, sequence, note: '', what: 'retry', target, peer: null } as const
  const signers = await readSigners({ sign: [site.at('me')] })
  await site.client.injectStatement(signStatement(body, Date.now() + BOUND_MS, signers))
}

/** Injects a version, and returns the number of its rehearsals. That is less than `wanted` if a `retry` came too late. */
async function upgrade(site: Site, object: string, version: number, wanted: number): Promise<number> {
  const before = site.readRehearsals().begun
  const hasBegun = (count: number): boolean => site.readRehearsals().begun > before + count
  const isCommitted = async () => (await site.client.status()).objects[object]!.version === version
  await site.upstart(`inject v${version}.upgrade`)
  let done = 0
  for (; done < wanted; done++) {
    await until('the peer goes on', async () => hasBegun(done) || (await isCommitted()), BOUND_MS)
    if (!hasBegun(done)) break
    if (done + 1 < wanted) await orderRetry(site, version)
    await until('the rehearsal ends', () => site.readRehearsals().results.length > before + done, 2 * BOUND_MS)
    const { level, compared, skipped } = site.readRehearsals().results[before + done]!
    if (level !== undefined || compared === undefined) assert.fail(await site.upstart('findings --data a'))
    console.log(`      ${object} ${version}: compared ${[compared, ...skipped].join('; not compared: ')}`)
  }
  assert.ok(done > 0, `version ${version} was not rehearsed`)
  await site.untilRuns(object, version)
  return done
}

/** Takes a new peer through all versions, and returns how often each of them was rehearsed at least. */
async function rollOut(site: Site, { object, versions = 2, isHttp, use }: Service, wanted: number): Promise<number> {
  const port = await freePort()
  await site.start('a', isHttp ? ['--proxy', `${object}@1=127.0.0.1:${port}`] : [])
  await site.upstart('roster --group g')
  await site.upstart('inject v1.upgrade')
  await site.untilRuns(object, 1)
  const call: Clients['call'] = (method, ...args) =>
    site.client.call({ class: object, version: 1, method, args, timeoutMs: 60_000 })
  await using traffic = new Traffic((step) => use({ call, port }, step), 100)
  let least = wanted
  for (let version = 2; version <= versions; version++) {
    await traffic.more(20)
    least = Math.min(least, await upgrade(site, object, version, wanted))
  }
  return least
}

describe('rehearsals of correct upgrades under load', function () {
  this.timeout(ROLLOUTS * 600_000)
  it('cover every example', async () => {
    const examples = (await readdir(join(ROOT, 'examples'), { withFileTypes: true })).filter((one) => one.isDirectory())
    assert.deepEqual(
      examples
        .map(({ name }) => name)
        .filter((name) => !(name in SERVICES))
        .sort(),
      [...SERVERS, ...TESTED_ELSEWHERE].sort()
    )
  })

  for (const [name, service] of Object.entries(SERVICES))
    it(`${name}: no halt in ${ROLLOUTS} rehearsals`, async function () {
      const { program, versions = 2 } = service
      const isMissing = (await trySandbox()).bwrap === null || (program !== undefined && findProgram(program) === null)
      if (isMissing) return this.skip() // lacks: bubblewrap, python3 or java
      const site = await Site.create()
      try {
        await (service.write?.(site) ?? cp(join(ROOT, 'examples', name), site.at('up'), { recursive: true }))
        for (let version = 1, parents = ''; version <= versions; parents += ` --parent v${version++}.upgrade`)
          if (version > 1 || !['s3', 'json-server'].includes(name))
            await site.upstart(`pack up/v${version}${parents} --no-check -o v${version}.upgrade`)
        for (let left = ROLLOUTS; left > 0; await site.reset())
          left -= await rollOut(site, service, Math.min(left, PER_PEER))
      } finally {
        await site.close()
      }
    })
})
