/** SPEC Z12: `upstart leave --export` exports every acknowledged write, whatever the peer is doing at that moment. */
import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Client, createClient } from '../../../../node/index.ts'
import { mark } from '../../../../node/platform/export/export-files.ts'
import { privateKeyFromSeed } from '../../../../src/trust/keys.ts'
import type { Value } from '../../../../src/versions/author-api.ts'
import { allAt, type Daemon, FIXTURES, LiveFleet, until } from '../../../harness/fleet.ts'
import { runUpstart } from '../../cli/run-upstart.ts'

const UPSTART = join(import.meta.dirname, '../../../../node/bin/upstart.js')
/** The seed of the operator's key in every test fleet. */
const OPERATOR_SEED = new Uint8Array(32).fill(5)

describe('upstart leave --export, in every state of a peer', function () {
  this.timeout(120_000)
  const fleet = LiveFleet.ofSuite()
  let client: Client
  let key: string
  const at = (...path: string[]) => join(fleet.directory, ...path)

  const upstart = async (...words: string[]) => await runUpstart(words, (root, peers) => createClient({ root, peers }))
  const leave = async ({ name, addresses }: Daemon, ...more: string[]): Promise<string> => {
    const own = ['--root', at('root.json'), '--peer', addresses[0]!, '--data', at(name), '--export', at(`${name}.out`)]
    const { code, out, error } = await upstart('leave', ...own, ...more)
    assert.equal(code, 0, error)
    return error + out
  }
  const entriesOf = (name: string, className: string): Record<string, unknown> => {
    const lines = readFileSync(at(`${name}.out`, className, 'entries.jsonl'), 'utf8')
      .trim()
      .split('\n')
    return Object.fromEntries(lines.map((line) => JSON.parse(line)).map(({ key, value }) => [key, value]))
  }
  const call = (to: Daemon, method: string, ...args: Value[]) =>
    client.call({ class: 'Slow', version: 1, method, args, to: { peer: to.peer } })
  const open = (name: string) => writeFileSync(at(name), '')

  before(async () => {
    key = at('operator.key')
    const pem = privateKeyFromSeed(OPERATOR_SEED).export({ format: 'pem', type: 'pkcs8' }) as string
    writeFileSync(key, pem, { mode: 0o600 })
    for (const name of ['p0', 'p1', 'p2', 'p3']) await fleet.spawn(name, name === 'p1' ? 'g1' : 'g0')
    client = await fleet.client()
    await client.injectUpgrade(await fleet.pack('', join(FIXTURES, 'slow1')))
    await fleet.rosters(client, 4)
    await until('version 1 runs', async () => allAt(await client.status(), 'Slow', 1, 4), 60_000)
    for (const [number, one] of fleet.daemons.entries()) await call(one, 'put', 'x', number)
  })

  it('serving: the export has all acknowledged writes, and the output says where calls go now', async () => {
    const leaver = fleet.daemons[1]!
    // The command counts the peers that the leaver knows of, and news may reach the leaver later than it reaches the first peer.
    const own = await fleet.client(leaver.addresses)
    await until('the leaver knows that all peers serve', async () => allAt(await own.status(), 'Slow', 1, 4), 60_000)
    const exit = once(leaver.process, 'exit')
    const said = await leave(leaver, '--sign', key)
    assert.match(said, /leaves the fleet[\s\S]*Slow 1: 2 entries in \S+\ncalls to Slow reach 3 other peers\n/)
    assert.equal((await exit)[0], 0)
    assert.equal(entriesOf('p1', 'Slow')['value/x'], 1)
    const again = await upstart('leave', '--root', at('root.json'), '--data', at('p1'), '--export', at('twice'))
    assert.match(again.error, /p1\.out already contains an export/)
  })

  it('with a full disk: the peer stays in its fleet or, if it has already left, exports everything once there is space', async function () {
    const disk = at('small')
    mkdirSync(disk)
    if (spawnSync('mount', ['-t', 'tmpfs', '-o', 'size=16k', 'tmpfs', disk]).status !== 0) return this.skip() // lacks: the right to mount a small disk
    const exportOf = (name: string, ...more: string[]) =>
      upstart('leave', '--root', at('root.json'), '--data', at(name), '--export', join(disk, 'out'), ...more)
    try {
      const serving = fleet.daemons[0]!
      const early = await exportOf('p0', '--peer', serving.addresses[0]!, '--sign', key)
      assert.match(early.error, /^upstart: NoSpace: /m)
      await call(serving, 'put', 'x', 0)
      rmSync(at('p1.out'), { recursive: true })
      assert.match((await exportOf('p1')).error, /^upstart: NoSpace: /m)
      // The peer has left, so the partial export is kept for the next run of the command.
      assert.deepEqual(readdirSync(disk), ['out.partial'])
      assert.equal(spawnSync('mount', ['-o', 'remount,size=128m', disk]).status, 0)
      assert.equal((await exportOf('p1')).code, 0)
      assert.match(readFileSync(join(disk, 'out/Slow/entries.jsonl'), 'utf8'), /"value\/x".*1/)
    } finally {
      spawnSync('umount', ['-l', disk])
    }
  })

  it("with the peer's own disk full: the error names that disk", function () {
    const data = at('full')
    mkdirSync(data)
    if (spawnSync('mount', ['-t', 'tmpfs', '-o', 'size=4k', 'tmpfs', data]).status !== 0) return this.skip() // lacks: the right to mount a small disk
    try {
      writeFileSync(join(data, 'filler'), Buffer.alloc(4096))
      const marked = () => mark(data, { format: 1, at: '', to: '/elsewhere', services: [] })
      assert.throws(marked, { code: 'NoSpace', fix: `free up some space in ${data}` })
    } finally {
      spawnSync('umount', ['-l', data])
    }
  })

  it('restarted after leaving: the peer is idle, and its data can still be exported', async () => {
    rmSync(at('p1.out'), { recursive: true, force: true })
    const idle = await fleet.spawn('p1', 'g1')
    await leave(idle)
    assert.equal(entriesOf('p1', 'Slow')['value/x'], 1)
    assert.equal((await fetch(new URL('/readyz', idle.http))).status, 503)
    await fleet.processes.stop(idle)
  })

  it('Z15: the exported state becomes the initial state of the class in another fleet', async () => {
    const other = await LiveFleet.create(1)
    try {
      const start = () => other.embed('q')
      let peer = await start()
      const elsewhere = await other.client()
      await elsewhere.injectUpgrade(await other.pack('', join(FIXTURES, 'slow1')))
      await until('it runs there', () => peer.status().objects['Slow']?.serving === true)
      const back = ['return', '--data', join(other.directory, 'q'), '--from', at('p1.out')]
      assert.match((await upstart(...back)).error, /the peer of \S+ is running/)
      await peer.close()
      assert.equal((await upstart(...back)).code, 0)
      peer = await start()
      const call = { class: 'Slow', version: 1, method: 'get', args: ['x'] }
      assert.equal(await peer.call(call), 1)
      await peer.close()
      assert.match((await upstart(...back)).error, /Slow has 2 entries.*--discard-changes/)
    } finally {
      await other.close()
    }
  })

  it('upgrading: the peer finishes first or, if killed, exports the previous version; it returns without losing data', async () => {
    const [, , killed, leaver] = fleet.daemons as [Daemon, Daemon, Daemon, Daemon]
    open('open')
    await call(fleet.daemons[0]!, 'gates', at('open'), at('open'))
    for (const one of [killed, leaver]) await call(one, 'gates', at(one.name, 'gate'), at('open'))
    await client.injectUpgrade(await fleet.pack('', join(FIXTURES, 'slow2')))
    const phaseOf = async ({ peer }: Daemon) =>
      (await client.status()).peers.find((one) => one.peer === peer)?.objects['Slow']?.phase
    for (const one of [killed, leaver])
      await until(`${one.name} converts`, async () => (await phaseOf(one)) === 'transforming', 60_000)

    await fleet.processes.stop(killed)
    const stopped = await leave(killed)
    assert.match(stopped, /note: the fleet may still count this peer \(no peer could be asked\); .*upstart leave \w+/)
    assert.doesNotMatch(stopped, /no longer counts/)
    assert.match(stopped, /Slow 1: 4 entries/)
    assert.equal(entriesOf('p2', 'Slow')['value/x'], 2)

    // The command is killed while it waits, and repeated without the key.
    const own = [
      '--root',
      at('root.json'),
      '--peer',
      leaver.addresses[0]!,
      '--data',
      at('p3'),
      '--export',
      at('p3.out')
    ]
    // Of the two members that remain, one is down.
    assert.match((await upstart('leave', ...own, '--sign', key)).error, /would be left without a majority/)
    const first = spawn(process.execPath, [UPSTART, 'leave', ...own, '--sign', key, '--force'], { stdio: 'pipe' })
    let said = ''
    first.stderr.on('data', (part) => {
      said += part
    })
    await until(
      'it waits',
      () => said.includes('the peer waits until the upgrade of Slow ends'),
      60_000,
      () => said
    )
    first.kill('SIGKILL')
    await once(first, 'exit')
    assert.deepEqual([existsSync(at('p3.out')), existsSync(at('p3.out.partial'))], [false, true])
    const leaving = leave(leaver)
    open('p3/gate')
    assert.match(await leaving, /Slower 2: 4 entries/)
    assert.equal(entriesOf('p3', 'Slower')['value/x'], 3)

    open('p2/gate')
    assert.equal((await upstart('return', '--data', at('p2'))).code, 0)
    await fleet.spawn('p2')
    await until('it goes on to version 2', async () => (await phaseOf(killed)) === 'idle', 60_000)
    assert.equal(await call(killed, 'get', 'x'), 2)
  })
})
