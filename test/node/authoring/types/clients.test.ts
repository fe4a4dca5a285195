/** SPEC U20, U21: a bundle includes the types of its classes, and clients are generated from them. */

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { pino } from 'pino'
import { extractDeclarations } from '../../../../node/authoring/types/declarations.ts'
import { type Gateway, openGateway } from '../../../../node/peer/gateway/gateway.ts'
import { CallError } from '../../../../src/errors.ts'
import type { CallRequest, Value } from '../../../../src/versions/author-api.ts'
import { packedBy } from '../../../harness/frozen-release.ts'
import { runUpstart } from '../../cli/run-upstart.ts'
import { packVersions, rollbackOf } from '../../library/forms/packed-versions.ts'
import { callingPeer } from '../../peer/gateway/calling-peer.ts'
import { writeSources } from '../pack/sets.ts'

const SOURCES = {
  'upgrade.ts': `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({
  version: 1, description: 'a hall',
  classes: { Hall: { object: './hall.ts', access: { clear: { classes: ['Hall'] } } } }
})`,
  'lib/orders.ts': `const ZONES = ['box', 'hall'] as const
export type Zone = (typeof ZONES)[number]
/** Kept by the class. */
type Base = { price: number /* in cents */ }
export type Order = Base & { zone: Zone; note?: string }
export interface Page<Item> { items: Item[]; next: string | null }
`,
  'hall.ts': `import type { Value } from 'upstart-peer'
import { createHash, type Hash } from 'node:crypto'
import type { Order as Sale, Page, Zone } from './lib/orders.ts'
type Problem = { text: string }
class Base {
  async order(seat: string): Promise<Sale | null> { return null }
}
export default class Hall extends Base {
  static methods = {
    sell: 'mutator', order: 'observer', list: 'observer', clear: 'mutator', isOpen: 'observer', hash: 'observer', from: 'observer'
  } as const
  async sell(seat: string, { price }: Sale, zone: Zone = 'hall', times = 1) {}
  list(query: { prefix?: string; limit: number }, ...more: string[]): Page<Sale> { return { items: [], next: null } }
  clear(): void {}
  isOpen(seat: string) { return seat !== '' }
  hash(value: Value): Hash { return createHash('sha256') }
  from(problem: Problem): any { return problem }
}
`
}

const TYPES = `export interface Hall {
  sell(seat: string, argument2: Order, zone?: Zone, times?: number): Promise<void>
  order(seat: string): Promise<Order | null>
  list(query: { prefix?: string; limit: number }, ...more: string[]): Page<Order>
  isOpen(seat: string): boolean
  hash(value: unknown): unknown
  from(problem: Problem2): unknown
}

export type Order = Base & { zone: Zone; note?: string }

export type Zone = (readonly ["box", "hall"])[number]

export interface Page<Item> { items: Item[]; next: string | null }

export type Problem2 = { text: string }

export type Base = { price: number  }
`

describe('types for clients', function () {
  this.timeout(60_000)
  let directory: string
  let gateway: Gateway | undefined
  const received: CallRequest[] = []
  const answers: (Value | CallError)[] = []
  let port: number
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-clients-'))
    const [first] = await packVersions(directory, [await writeSources(join(directory, 'v1'), SOURCES)])
    assert.deepEqual(first!.warnings, [
      'Hall: clients get "unknown" for types that pack cannot determine: hash (it uses the type Hash of node:crypto, which clients do not have). Declare these types in ./hall.ts'
    ])
    const out = join(directory, 'lib')
    const { code, out: text, error } = await runUpstart(['init', '--client', out, '--parent', first!.file])
    assert.equal(code, 0, error)
    assert.match(text, /hall\.ts\n {2}hall\.py\n[\s\S]*--gateway Hall@1=/)
    port = 20_000 + (process.pid % 10_000)
    const peer = callingPeer(async (request) => {
      received.push(request)
      const answer = answers.shift()
      if (answer instanceof CallError) throw answer
      return answer
    })
    gateway = await openGateway({ gateway: [`Hall@1=127.0.0.1:${port}`], proxy: [] }, peer, pino({ level: 'silent' }))
  })
  after(async () => {
    await gateway?.close(0)
    await rm(directory, { recursive: true })
  })

  it('U20: the declarations are self-contained, and omit the comments of the author', () => {
    const names = ['sell', 'order', 'list', 'isOpen', 'hash', 'from']
    const { text } = extractDeclarations(join(directory, 'v1/hall.ts'), 'Hall', names)
    assert.equal(text.replace(/^\/\/.*\n/, ''), TYPES)
  })

  it('U20: modules without types, and circular re-exports, do not break packing', async () => {
    const source = await writeSources(join(directory, 'odd'), {
      'zones.json': '{ "box": 1 }',
      'types/index.ts': "export * from './seats.ts'\nexport * from './rows.ts'\n",
      'types/seats.ts': "export * from './index.ts'\n",
      'types/rows.ts': 'export interface Row { seats: number }\n',
      'page.tsx': 'export interface Page { title: string }\nexport const page = <p>a hall</p>\n',
      'hall.ts': `import zones from './zones.json' with { type: 'json' }
import type { Page } from './page.tsx'
import type { Row, Gone } from './types'
export default class Hall {
  row(zone: keyof typeof zones, seats: (typeof zones)['box']): Row { return { seats: 1 } }
  page(gone: Gone): Page { return { title: '' } }
}
`
    })
    const { text, unknown } = extractDeclarations(join(source, 'hall.ts'), 'Hall', ['row', 'page'])
    assert.match(text, /row\(zone: unknown, seats: unknown\): Row\n {2}page\(gone: unknown\): Page\n/)
    assert.match(text, /interface Row \{ seats: number \}[\s\S]*interface Page \{ title: string \}/)
    assert.deepEqual([...new Set(unknown.map(({ method }) => method))], ['row', 'page'])
  })

  const asked = () => received.splice(0).map(({ method, args, id }) => ({ method, args, id }))

  it('U21: the TypeScript client retries only safe calls, with the same id', async () => {
    const { connectHall } = await import(pathToFileURL(join(directory, 'lib/hall.ts')).href)
    const hall = connectHall(`http://127.0.0.1:${port}/`, { timeoutMs: 3_000 })
    const away = new CallError('Unavailable', 'it upgrades', { retryAfterMs: 10 })
    const unknown = new CallError('OutcomeUnknown', 'it was killed')
    answers.push(away, null, unknown, true, unknown)
    assert.equal(await hall.sell('A1', { price: 1, zone: 'box' }, undefined), null)
    const [first, second] = asked()
    assert.deepEqual(first, { method: 'sell', args: ['A1', { price: 1, zone: 'box' }], id: second!.id })
    assert.equal(await hall.isOpen('A1'), true)
    assert.equal(asked().length, 2)
    await assert.rejects(hall.sell('A1', { price: 1, zone: 'box' }), { name: 'OutcomeUnknown', executed: 'maybe' })
    assert.equal(asked().length, 1)
  })

  it('U21: the Python client needs only the standard library', async () => {
    const program = `from hall import CallError, Hall
hall = Hall('http://127.0.0.1:${port}/', timeout=3)
hall.sell('A1', {'price': 1, 'zone': 'box'}, times=2)
print(hall.from_({'text': 'x'}), hall.list({'limit': 1}, 'a', 'b'))
try:
    hall.sell('A1', {'price': 1, 'zone': 'box'})
except CallError as error:
    print(error.name, error.executed)
`
    const away = new CallError('Unavailable', 'it upgrades', { retryAfterMs: 10 })
    answers.push(away, null, 'x', { items: [], next: null }, new CallError('OutcomeUnknown', 'it was killed'))
    const { stdout } = await promisify(execFile)('python3', ['-c', program], { cwd: join(directory, 'lib') })
    assert.equal(stdout, "x {'items': [], 'next': None}\nOutcomeUnknown maybe\n")
    const calls = asked()
    assert.deepEqual(
      calls.map(({ method }) => method),
      ['sell', 'sell', 'from', 'list', 'sell']
    )
    assert.deepEqual(calls[1]!.args, ['A1', { price: 1, zone: 'box' }, undefined, 2])
    assert.deepEqual(calls[3]!.args, [{ limit: 1 }, 'a', 'b'])
  })

  it('classes that an earlier release has packed have the same methods, of unknown types', async () => {
    const out = packedBy('0.1.0-a584021c', 'hall/v1.upgrade', directory)
    const lib = join(directory, 'earlier')
    const { code, out: text } = await runUpstart(['init', '--client', lib, '--parent', out])
    assert.equal(code, 0)
    assert.match(text, /note: Hall: .* types are unknown/)
    assert.match(await readFile(join(lib, 'hall.ts'), 'utf8'), /sell\(\.\.\.args: unknown\[\]\): Promise<unknown>/)
    assert.match(await readFile(join(lib, 'hall.py'), 'utf8'), /def sell\(self, \*args: Any\) -> Any:/)
    const { stdout } = await promisify(execFile)('python3', ['-c', 'import hall; print(hall.Hall)'], { cwd: lib })
    assert.match(stdout, /Hall/)
  })

  it('after a rollback the types are those of the version that it brings back', async () => {
    const next = SOURCES['upgrade.ts']
      .replace('version: 1', 'version: 2')
      .replace("'./hall.ts'", "'./hall.ts', past: 'subtype'")
    const source = await writeSources(join(directory, 'v2'), { ...SOURCES, 'upgrade.ts': next })
    const first = join(directory, 'v1.upgrade')
    const [second] = await packVersions(directory, [source], [first])
    const lib = join(directory, 'back')
    const newest = ['init', '--client', lib, '--parent', await rollbackOf(second!.file)]
    assert.match((await runUpstart(newest)).out, /note: Hall: version 3 .*\bversion 1\b.*--parent/)
    const { out } = await runUpstart([...newest, '--parent', first])
    assert.match(out, /: Hall 3\n {2}hall\.ts\n {2}hall\.py\nprograms call/)
    assert.match(await readFile(join(lib, 'hall.ts'), 'utf8'), /Promise<Page<Order>>/)
  })

  it('a client does not overwrite the source of a class, and conflicting options are refused', async () => {
    const command = ['init', '--client', join(directory, 'v1'), '--parent', join(directory, 'v1.upgrade')]
    assert.match((await runUpstart(command)).error, /Usage: \S*v1\/hall\.ts exists/)
    assert.equal(await readFile(join(directory, 'v1/hall.ts'), 'utf8'), SOURCES['hall.ts'])
    assert.match((await runUpstart([...command, '--again', '2'])).error, /Usage: --client and --again/)
  })

  it('U21: both clients are typed', async () => {
    const text = await readFile(join(directory, 'lib/hall.ts'), 'utf8')
    assert.match(
      text,
      /list\(query: \{ prefix\?: string; limit: number \}, \.\.\.more: string\[\]\): Promise<Page<Order>>/
    )
    assert.doesNotMatch(text, /(?<!')\bany\b/)
    const hints = await readFile(join(directory, 'lib/hall.py'), 'utf8')
    assert.match(hints, /class Order\(Base\):\n {4}zone: Zone\n {4}note: NotRequired\[str\]/)
    assert.match(hints, /def isOpen\(self, seat: builtins\.str\) -> builtins\.bool:/)
  })
})
