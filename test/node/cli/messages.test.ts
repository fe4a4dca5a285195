/**
 * Tests the error messages of both programs. Each failure must print one line with the cause, the subject and
 * the fix to the right stream, exit with the right code, and report the same with `--json`. Most cases need no fleet, and the
 * others share one peer. One case per program and exit code runs as a real process, to test the streams and the exit code. The
 * other cases run inside this process.
 */
import assert from 'node:assert/strict'
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmod, cp, mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { createClient } from '../../../node/client.ts'
import { until } from '../../harness/fleet.ts'
import { COLOR_SET, INT_SET, type Sources, writeSources } from '../authoring/pack/sets.ts'
import { type Ended, inProcess } from './in-process.ts'
import { CASES, type Case, sign } from './mistakes.ts'

const BIN = resolve(import.meta.dirname, '../../../node/bin')
/** The number of concurrent processes. Startup takes most of the time of a case, and half of the startup is spent waiting. */
const AT_ONCE = 3

describe('the error messages of both programs @long', function () {
  this.timeout(240_000)
  let directory: string
  let peer: ChildProcess
  /** The values of the placeholders `@peer`, `@port` and `@id`. */
  const places = { peer: '', port: '', id: '' }
  const said = new Map<Case, Ended>()
  const at = (name: string): string => join(directory, name)
  const placed = (text: string): string =>
    text.replace('@peer', places.peer).replace('@port', places.port).replace('@id', places.id)

  function start({ program = 'upstart', args }: Pick<Case, 'program' | 'args'>): Promise<Ended> {
    const { promise, resolve: end } = Promise.withResolvers<Ended>()
    // The variables of the surrounding environment must not supply missing options.
    const env = { ...process.env, UPSTART_ROOT: undefined, UPSTART_PEER: undefined }
    const line = [join(BIN, `${program}.js`), ...args.map(placed)]
    const child = execFile(process.execPath, line, { cwd: directory, env, timeout: 60_000 }, (_, out, error) =>
      end({ code: child.exitCode ?? -1, out, error })
    )
    return promise
  }

  const upstart = async (...args: string[]): Promise<void> => {
    const { code, error } = await inSame(args)
    assert.equal(code, 0, `upstart ${args.join(' ')}: ${error}`)
  }

  const inSame = (args: readonly string[], program: Case['program'] = 'upstart'): Promise<Ended> =>
    inProcess(directory, args.map(placed), program)

  async function spawnPeer(data: string, listen = '/ip4/127.0.0.1/tcp/0'): Promise<ChildProcess> {
    const line = [join(BIN, 'upstart-peer.js'), '--data', at(data), '--root', at('root.json'), '--listen', listen]
    const child = spawn(process.execPath, line, { stdio: ['ignore', 'pipe', 'ignore'] })
    const [text] = await once(child.stdout!, 'data')
    const { peer: id, addresses } = JSON.parse(String(text))
    Object.assign(places, { id, peer: addresses[0], port: addresses[0].slice(0, addresses[0].indexOf('/p2p/')) })
    return child
  }

  async function makeSources(): Promise<void> {
    const second = COLOR_SET['upgrade.ts']!.replace("rolling({ by: 'group', unavailable: 1 })", '')
    const past = /past: .*\n/
    const version2 = (text: string): Sources => ({ ...COLOR_SET, 'upgrade.ts': text })
    await writeSources(at('v1'), INT_SET)
    await writeSources(at('v2'), version2(second))
    await writeSources(at('noclass'), version2(second.replace('IntSet: {', 'StrSet: {')))
    await writeSources(at('nopast'), version2(second.replace(past, '\n')))
    await writeSources(at('subtype'), version2(second.replace(past, "past: 'subtype',\n")))
    const third = second.replace('version: 2', 'version: 3').replace('IntSet: {', 'ColorSet: {')
    const plain = third.replace(/(becomes|transform|future|spec): .*\n/g, '').replace(past, "past: 'subtype',\n")
    await writeSources(at('v3'), version2(plain))
    const counter =
      "export default class Counter { static methods = { size: 'observer' }; static calls = { IntSet: 1 }; size () { return 1 } }\n"
    const both = "IntSet: { object: './int-set.ts' }, Counter: { object: './counter.ts' }"
    await writeSources(at('two'), {
      ...INT_SET,
      'upgrade.ts': INT_SET['upgrade.ts']!.replace("IntSet: { object: './int-set.ts' }", both),
      'counter.ts': counter
    })
  }

  async function makeFiles(): Promise<void> {
    for (const name of ['me', 'other']) {
      await upstart('keygen', name)
      const out = name === 'me' ? 'root.json' : 'other.json'
      await upstart('root', 'new', '--open', '--root', `${name}.pub`, '--sign', name, '--out', out)
    }
    const one = ['--root', 'root.json', ...sign, '--out']
    await upstart('pack', 'v1', ...one, 'v1.upgrade')
    await upstart('pack', 'v1', ...one, 'second.upgrade', '--expires', '20d')
    await upstart('pack', 'two', ...one, 'two.upgrade')
    await upstart('pack', 'v2', ...one, 'v2.upgrade', '--parent', 'v1.upgrade', '--no-check')
    await upstart('pack', 'v3', ...one, 'v3.upgrade', '--parent', 'v2.upgrade', '--no-check')
    await upstart('pack', 'v1', '--root', 'other.json', '--sign', 'other', '--out', 'other.upgrade')
    await upstart('pack', 'v1', ...one, 'late.upgrade', '--expires', '2001-01-01')
    await upstart('keygen', 'third')
    const pair = ['--release', '2:me.pub,other.pub', '--sign', 'me', '--out', 'pair.json']
    await upstart('root', 'new', '--open', '--root', 'me.pub', ...pair)
    await upstart('pack', 'v1', '--root', 'pair.json', '--sign', 'me', '--out', 'one.upgrade')
    await writeFile(at('cut.upgrade'), (await readFile(at('v1.upgrade'))).subarray(0, 2000))
    await writeFile(at('nothing'), '\n')
    await writeFile(at('wide.json'), Buffer.from(`\ufeff${await readFile(at('root.json'), 'utf8')}`, 'utf16le'))
    await writeFile(at('listn.yaml'), 'listn: [/ip4/0.0.0.0/tcp/1]\n')
    await cp(at('me'), at('loose'))
    await chmod(at('loose'), 0o644)
  }

  /** Creates copies of a used data directory, each damaged in a different way. */
  async function makeDamaged(): Promise<void> {
    const copy = async (name: string): Promise<string> => {
      await cp(at('used'), at(name), { recursive: true })
      await chmod(at(name), 0o700)
      return at(name)
    }
    await writeFile(join(await copy('garbage'), 'peer.sqlite'), 'garbage '.repeat(2_000))
    await writeFile(join(await copy('empty'), 'peer.sqlite'), '')
    await rm(join(await copy('nostore'), 'peer.sqlite'))
    await writeFile(join(await copy('badkey'), 'peer.key'), 'no key\n')
    await rm(join(await copy('nokeyfile'), 'peer.key'))
    await writeFile(join(await copy('otherkey'), 'peer.key'), `${'ab'.repeat(32)}\n`)
    await writeFile(join(await copy('badrecord'), 'host', 'processes', '7.json'), 'no record')
    await chmod(await copy('open'), 0o755)
  }

  /** Returns the first case for each program and exit code. */
  function inProcesses(): Set<Case> {
    const kinds = Map.groupBy(CASES, ({ program = 'upstart', code }) => `${program} ${code}`)
    return new Set([...kinds.values()].map(([first]) => first!))
  }

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-messages-'))
    await makeSources()
    await makeFiles()
    // The peer runs once first, so that its data directory can be copied and damaged.
    peer = await spawnPeer('data')
    await upstart('inject', 'v1.upgrade', '--root', 'root.json', '--peer', '@peer')
    const client = await createClient({ root: at('root.json'), peers: [places.peer] })
    await until('version 1 serves', async () => (await client.status()).objects['IntSet']?.serving === true)
    await client.close()
    const ended = once(peer, 'exit')
    peer.kill('SIGTERM')
    await ended
    await mkdir(at('used'), { mode: 0o700 })
    await cp(at('data'), at('used'), { recursive: true })
    peer = await spawnPeer('data')
    await makeDamaged()
    const started = inProcesses()
    const left = started.values()
    const next = async (): Promise<void> => {
      for (const one of left) said.set(one, await start(one))
    }
    for (const one of CASES) if (!started.has(one)) said.set(one, await inSame(one.args, one.program))
    await Promise.all(Array.from({ length: AT_ONCE }, next))
  })

  after(async () => {
    const ended = once(peer, 'exit')
    peer.kill('SIGTERM')
    await ended
    await rm(directory, { recursive: true, force: true })
  })

  const namesAll = (text: string, { names }: Case): void => {
    for (const name of names) assert.ok(text.includes(placed(name)), `${name} is missing: ${text}`)
  }

  /** A message has a fix if a clause follows the cause, or if it mentions an option or a command. */
  const hasFix = (text: string): boolean =>
    text.includes('; ') ||
    /--[a-z]|\bupstart\b.* |UPSTART_|[Dd]id you mean|: give /.test(text.slice(text.indexOf(': ')))

  for (const one of CASES) {
    const { about, program = 'upstart', name, code } = one
    it(about, async () => {
      const ended = said.get(one)!
      assert.equal(ended.out, '', 'failures go to stderr')
      assert.equal(ended.error.trimEnd().split('\n').length, 1, `one line:\n${ended.error}`)
      assert.ok(ended.error.startsWith(`${program}: ${name}: `), ended.error)
      assert.equal(ended.code, code, ended.error)
      namesAll(ended.error, one)
      assert.ok(one.needsNothing ?? hasFix(ended.error), `no fix: ${ended.error}`)
      assert.doesNotMatch(
        ended.error,
        /\bE[A-Z]{5,}\b|undefined|\[object|node_modules|\bat .*:\d+:\d+/,
        'no codes, no stacks'
      )
      if (program !== 'upstart') return
      const json = await inSame([...one.args, '--json'])
      assert.equal(json.error, '', 'with --json nothing goes to stderr')
      assert.equal(json.code, code)
      const { error } = JSON.parse(json.out)
      assert.equal(error.name, name)
      namesAll(error.message, one)
    })
  }

  it('a missing or incomplete command prints the help and exits with 2', async () => {
    for (const [args, line] of [
      [[], 'Usage: upstart [options] [command]'],
      [['root'], 'Usage: upstart root [options] [command]']
    ] as const) {
      const { code, out, error } = await inSame(args)
      assert.deepEqual([code, out, error.split('\n')[0]], [2, '', line])
    }
  })

  it('H3: a missing state is reported, and the object does not restart with an empty state', async () => {
    await cp(at('used'), at('nostate'), { recursive: true })
    await chmod(at('nostate'), 0o700)
    await rm(join(at('nostate'), 'objects'), { recursive: true })
    const { peer: before, port, id } = places
    const other = await spawnPeer('nostate')
    try {
      const client = await createClient({ root: at('root.json'), peers: [places.peer] })
      const alarms = async () => (await client.status()).alarms
      await until(
        'it is told',
        async () => (await alarms()).some((one) => one.name === 'ObjectFailing'),
        20_000,
        alarms
      )
      const [alarm] = await alarms()
      assert.match(alarm!.text, /state\.sqlite .*backup/)
      assert.equal((await client.status()).objects['IntSet']?.serving, false)
      await client.close()
    } finally {
      Object.assign(places, { peer: before, port, id })
      const ended = once(other, 'exit')
      other.kill('SIGTERM')
      await ended
    }
  })
})
