/** The two programs as users start them: `upstart` against one real `upstart-peer`. */
import assert from 'node:assert/strict'
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { type Client, createClient } from '../../../node/client.ts'
import type { Status } from '../../../node/peer/status/report/status.ts'
import { until } from '../../harness/fleet.ts'
import { COLOR_SET, INT_SET, writeSources } from '../authoring/pack/sets.ts'
import { type Ended, inProcess } from './in-process.ts'

const BIN = resolve(import.meta.dirname, '../../../node/bin')
const BOUND_MS = 60_000

describe('upstart and upstart-peer @long', function () {
  this.timeout(150_000)
  let directory: string
  let peer: ChildProcess
  let client: Client
  /** The commands that have already run as a process. Later runs stay in this process, because a new process would test nothing new. */
  const started = new Set<string>()

  const upstart = async (...args: string[]): Promise<Ended> => {
    if (started.has(args[0]!)) return await inProcess(directory, args, 'upstart')
    started.add(args[0]!)
    const { promise, resolve: end } = Promise.withResolvers<Ended>()
    const child = execFile(process.execPath, [join(BIN, 'upstart.js'), ...args], { cwd: directory }, (_, out, error) =>
      end({ code: child.exitCode ?? -1, out, error })
    )
    return await promise
  }
  const json = async (...args: string[]): Promise<any> => {
    const { code, out, error } = await upstart(...args, '--json')
    assert.equal(code, 0, `${args.join(' ')}: ${out}${error}`)
    return JSON.parse(out)
  }
  /** Waits for a version through a client, because starting a process for each poll would be too slow. */
  const serves = async (version: number): Promise<void> => {
    const isServing = ({ objects }: Status) =>
      objects['IntSet']?.version === version && objects['IntSet'].serving === true
    const looks = () => client.status()
    await until(`version ${version} serves`, async () => isServing(await looks()), BOUND_MS, looks)
    assert(isServing(await json('status')))
  }

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-main-'))
    await writeSources(join(directory, 'v1'), INT_SET)
    // The methods of these sources are stubs, which neither the check nor a rehearsal would pass.
    await writeSources(join(directory, 'v2'), {
      ...COLOR_SET,
      'upgrade.ts': COLOR_SET['upgrade.ts']!.replace("rolling({ by: 'group', unavailable: 1 })", '').replace(
        'becomes:',
        "rehearse: 'none', becomes:"
      )
    })
    await json('keygen', 'me.key')
    await json('root', 'new', '--open', '--root', 'me.key.pub', '--sign', 'me.key')
    const flags = [
      '--data',
      join(directory, 'data'),
      '--root',
      join(directory, 'root.json'),
      '--listen',
      '/ip4/127.0.0.1/tcp/0'
    ]
    peer = spawn(process.execPath, [join(BIN, 'upstart-peer.js'), ...flags], { stdio: ['ignore', 'pipe', 'ignore'] })
    const [line] = await once(peer.stdout!, 'data')
    const { addresses } = JSON.parse(String(line)) as { addresses: string[] }
    Object.assign(process.env, { UPSTART_ROOT: 'root.json', UPSTART_PEER: addresses[0] })
    client = await createClient({ root: await readFile(join(directory, 'root.json')), peers: addresses })
  })
  after(async () => {
    for (const name of ['UPSTART_ROOT', 'UPSTART_PEER']) delete process.env[name]
    await client.close()
    const ended = once(peer, 'exit')
    peer.kill('SIGTERM')
    await ended
    await rm(directory, { recursive: true })
  })

  it('an incompatible upgrade from sources to calls at both versions', async () => {
    await json('pack', 'v1', '--sign', 'me.key')
    await json('inject', 'v1.upgrade')
    await serves(1)
    await json('call', 'IntSet', 'insert', '1', '--at', '1')
    assert.equal((await json('call', 'IntSet', 'contains', '1', '--at', '1')).result, true)
    await json('pack', 'v2', '--parent', 'v1.upgrade', '--no-strict', '--sign', 'me.key')
    await json('inject', 'v2.upgrade')
    await serves(2)
    assert.equal((await json('call', 'ColorSet', 'getColor', '1', '--at', '2')).result, 'none')
    assert.equal((await json('call', 'IntSet', 'contains', '1', '--at', '1')).result, null)
  })

  it('errors of a peer keep their names', async () => {
    const call = await upstart('call', 'ColorSet', 'vanish', '--at', '2', '--json')
    assert.deepEqual([call.code, JSON.parse(call.out).error.name], [1, 'NoSuchMethod'])
    const plain = await upstart('call', 'ColorSet', 'vanish', '--at', '2')
    assert.match(plain.error, /^upstart: NoSuchMethod: .*\n$/)
    const again = await json('inject', 'v2.upgrade')
    assert.equal(again.version, 2)
    const gone = await upstart('status', '--peer', process.env['UPSTART_PEER']!.replace(/tcp\/\d+/, 'tcp/1'), '--json')
    assert.deepEqual([gone.code, JSON.parse(gone.out).error.name], [1, 'Unreachable'])
  })
})
