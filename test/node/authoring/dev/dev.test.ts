/** `upstart dev`, tested through its command line. */

import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { createInterface } from 'node:readline'
import { freePort } from '../../../harness/free-port.ts'
import { until } from '../../peer/processes/fixture.ts'

const UPSTART = resolve(import.meta.dirname, '../../../../node/bin/upstart.js')

describe('upstart dev', function () {
  this.timeout(60_000)
  let directory: string
  let child: ChildProcess
  let said = ''

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-dev-test-'))
    for (const name of ['tmp', 'shop/lib']) await mkdir(join(directory, name), { recursive: true })
    await writeFile(join(directory, 'package.json'), '{ "type": "module" }')
    await writeFile(
      join(directory, 'shop/upgrade.ts'),
      `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: 1, description: 'a till', classes: { Till: { object: './till.ts' }, Seats: { object: './seats.ts' } } })`
    )
    await writeFile(
      join(directory, 'shop/seats.ts'),
      `import { observer, Replicated } from 'upstart-peer/replicated'
export default class Seats extends Replicated<string> {
  static override methods = { ...Replicated.methods, sold: observer }
  static override calls = { Seats: 1 }
  async sold(): Promise<number> { return (await this.list()).length }
}`
    )
    await writeFile(join(directory, 'shop/lib/text.ts'), 'export const text = (cents: number) => `${cents} cents`')
    await writeFile(
      join(directory, 'shop/till.ts'),
      `import type { ObjectContext } from 'upstart-peer'
import { text } from './lib/text.ts'
export default class Till {
  static methods = { add: 'mutator', total: 'observer' } as const
  constructor(readonly context: ObjectContext) {}
  add(cents: number): void {
    if (cents < 0) throw new Error('less than nothing')
    this.context.state.put('total', ((this.context.state.get('total') as number) ?? 0) + cents)
  }
  total(): string {
    return text((this.context.state.get('total') as number) ?? 0)
  }
}`
    )
  })
  after(async () => {
    child.kill('SIGKILL')
    await rm(directory, { recursive: true })
  })

  it('no debugger unless it is asked for, and no other user reads the state', async () => {
    const state = join(directory, 'state')
    child = spawn(process.execPath, [UPSTART, 'dev', 'shop', '--json', '--data', state], {
      cwd: directory,
      stdio: ['ignore', 'pipe', 'ignore']
    })
    const ended = once(child, 'exit')
    const [line] = await once(createInterface(child.stdout!), 'line')
    assert.equal(JSON.parse(String(line)).inspector, null)
    for (const place of [state, join(state, 'Till')]) assert.equal((await stat(place)).mode & 0o777, 0o700)
    child.kill('SIGINT')
    await ended
  })

  it('serves calls over HTTP, keeps the state across reloads, ignores broken code, and cleans up on Ctrl-C', async () => {
    const temporary = join(directory, 'tmp')
    const port = await freePort()
    child = spawn(process.execPath, [UPSTART, 'dev', 'shop', '--json', '--inspector', String(port)], {
      cwd: directory,
      env: { ...process.env, TMPDIR: temporary },
      stdio: ['ignore', 'pipe', 'pipe']
    })
    child.stderr!.setEncoding('utf8').on('data', (text: string) => {
      said += text
    })
    const ended = once(child, 'exit')
    const lines = createInterface(child.stdout!)[Symbol.asyncIterator]()
    const { url, inspector, ...others } = JSON.parse(String((await lines.next()).value))
    assert.deepEqual(others, { class: 'Till', version: 1, methods: ['add', 'total'] })
    const group = JSON.parse(String((await lines.next()).value))
    assert.deepEqual([group.class, group.methods], ['Seats', ['sold']], 'without what its members call')
    const call = async (method: string, ...args: unknown[]): Promise<any> =>
      await (await fetch(`${url}/call/Till/${method}`, { method: 'POST', body: JSON.stringify(args) })).json()
    await call('add', 5)
    assert.equal(await call('total'), '5 cents')
    assert.match((await call('add', -1)).detail, /less than nothing/)
    await until('the stack is told', () => /at Till\.add \(\/.*\/shop\/till\.ts:7:/.test(said))
    const [debugged] = (await (await fetch(`http://127.0.0.1:${inspector}/json/list`)).json()) as { type: string }[]
    assert.equal(debugged!.type, 'node')

    const library = join(directory, 'shop/lib/text.ts')
    const text = await readFile(library, 'utf8')
    await writeFile(library, text.replace('cents`', 'ct`'))
    await until('it is reloaded', () => said.includes('reloaded'))
    assert.equal(await call('total'), '5 ct')
    await writeFile(library, 'export const text = ')
    await until('the mistake is told', () => /not reloaded, .*text\.ts:1: /.test(said))
    assert.equal(await call('total'), '5 ct')

    child.kill('SIGINT')
    assert.deepEqual(await ended, [0, null])
    assert.deepEqual(await readdir(temporary), [])
  })
  it('exits immediately, even while a class hangs during startup', async function () {
    // A start may take a minute.
    this.timeout(45_000)
    await mkdir(join(directory, 'slow'))
    await writeFile(
      join(directory, 'slow/upgrade.ts'),
      `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: 1, description: 'slow', classes: { Slow: { object: './slow.ts' } } })`
    )
    await writeFile(
      join(directory, 'slow/slow.ts'),
      `export default class Slow {
  static methods = { get: 'observer' } as const
  start() { console.log('it starts'); return new Promise(() => setInterval(() => undefined, 1000)) }
  get() { return null }
}`
    )
    child = spawn(process.execPath, [UPSTART, 'dev', 'slow'], {
      cwd: directory,
      env: { ...process.env, TMPDIR: join(directory, 'tmp') },
      stdio: ['ignore', 'ignore', 'pipe']
    })
    const ended = once(child, 'exit')
    for await (const line of createInterface(child.stderr!)) if (line.includes('it starts')) break
    child.kill('SIGTERM')
    assert.deepEqual(await ended, [0, null])
    await until('nothing is left', async () => (await readdir(join(directory, 'tmp'))).length === 0)
  })
})
