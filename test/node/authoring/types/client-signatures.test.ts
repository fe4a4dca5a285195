/** SPEC U21: the generated modules load for every class, and leave out by name what they cannot call. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { pythonClient } from '../../../../node/authoring/types/python-client.ts'
import { pythonModuleName } from '../../../../node/authoring/types/python-names.ts'
import { typescriptClient } from '../../../../node/authoring/types/typescript-client.ts'
import type { Value } from '../../../../src/versions/author-api.ts'
import { runUpstart } from '../../cli/run-upstart.ts'
import { packVersions } from '../../library/forms/packed-versions.ts'
import { writeSources } from '../pack/sets.ts'
import { gatewayFor, planOf, runPython, sent, writeClients } from './generated-clients.ts'

const MEMBERS = [
  'list(prefix?: string, limit: number): string[]',
  'from(self: None, $: Exception, _: json, args: Promise_, ...result: Quoted[]): OSError | null',
  'from_(this: unknown, lambda: string, lambda_: string, __x: string, größe: string): Response',
  'new(a: string): a is "x"',
  'bytes<T extends bigint>(id: T, tree: Tree, ids: Row["id"][], byName: { [K in "a" | "b"]: Id }): Promise<Date> | CallTarget',
  'shape(one: { kind: "big"; n: bigint } | { kind: "small"; n: number }, page: Page, none: string | undefined): void'
]
const DECLARATIONS = String.raw`export type None = { None: string; __private?: 1 }
export interface Exception { text: string }
export type json = string
export type Promise_ = 1 | -1.5
export type Quoted = 'say "a list"' | "it's" | '\\' | '\n'
export interface OSError extends Exception { self: OSError[] }
export type Response = Exception & Exception & { code: number }
export type CallTarget = { 'a-b': string }
export interface Tree { id: bigint; children: Tree[] }
export type Id = bigint & { brand: symbol }
export interface Row { id: Id }
export type Page<Item = bigint> = { items: Item[]; next?: Page<Item> }
`
const CLASSES = ['Queue', 'Json', 'Http', 'Class', 'class', 'None', 'CallError', 'Date', 'ValueError', 'Record', 'len']

describe('the signatures of generated clients', function () {
  this.timeout(120_000)
  let directory: string
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-signatures-'))
  })
  afterEach(() => rmSync(directory, { recursive: true }))

  it('U21: reserved names, defaults and recursive types work in Python', async () => {
    const module = await writeClients(directory, planOf('Odd', MEMBERS, DECLARATIONS))
    const received: Value[][] = []
    const gateway = await gatewayFor('Odd@1', async ({ method, args }) => void received.push([method, ...sent(args)]))
    try {
      await module.connectOdd(gateway.url).new('x')
      const lines = await runPython(
        directory,
        `from odd import Odd
odd = Odd('${gateway.url}')
odd.list(limit=3)
odd.from__({'None': 'a'}, {'text': 'b'}, 'c', 1, "it's")
odd.from_('a', 'b', 'c', größe='d')
tree = {'id': 0, 'children': []}
for _ in range(8): tree = {'id': 1, 'children': [tree]}
odd.bytes(1, tree, [2], {'a': 3})
odd.shape({'kind': 'big', 'n': 1}, {'items': [], 'next': {'items': [2]}}, None)
odd.shape({'kind': 'small', 'n': 2**60}, {'items': []})
try:
    odd.list('a')
except TypeError:
    print('refused')`
      )
      assert.deepEqual(lines, ['refused'])
    } finally {
      await gateway.close()
    }
    const tree = Array.from({ length: 8 }).reduce((inner) => ({ id: 1n, children: [inner] }), { id: 0n, children: [] })
    assert.deepStrictEqual(received, [
      ['new', 'x'],
      ['list', undefined, 3],
      ['from', { None: 'a' }, { text: 'b' }, 'c', 1, "it's"],
      ['from_', 'a', 'b', 'c', 'd'],
      ['bytes', 1n, tree, [2n], { a: 3n }],
      ['shape', { kind: 'big', n: 1n }, { items: [], next: { items: [2n] } }],
      ['shape', { kind: 'small', n: 2 ** 60 }, { items: [] }]
    ])
  })

  it('U21: a method whose values cannot make the round trip is left out by name', () => {
    const plan = planOf(
      'Shop',
      [
        'map(): Map<string, number>',
        'nested(rows: { tags?: ReadonlySet<string> }[]): void',
        'callback(options: Options): void',
        'service(): Promise<Service>',
        'conditional(id: Pick1<bigint>): void',
        'without(options: Omit<Options, "done">, bytes: Uint8Array<ArrayBuffer>): Pick1<bigint>'
      ],
      `export type Options = { limit: number; done: () => void }
export interface Service { run(): void }
export type Pick1<T> = T extends string ? never : T`
    )
    const typescript = typescriptClient(plan)
    const python = pythonClient(plan)
    assert.deepEqual(
      typescript.leftOut.map(({ method }) => method),
      ['map', 'nested', 'callback', 'service']
    )
    assert.deepEqual(
      python.leftOut.map(({ method }) => method),
      ['map', 'nested', 'callback', 'service', 'conditional']
    )
    assert.doesNotMatch(typescript.text + python.text, /'callback'/)
  })

  it('no generated module shadows a module of the Python standard library', async () => {
    const names = await runPython(
      directory,
      'import keyword, sys\nprint(*sys.stdlib_module_names, *keyword.kwlist, sep="\\n")'
    )
    assert.deepEqual(
      names.filter((name) => /^[a-z]/.test(name) && pythonModuleName(name) === name),
      []
    )
    assert.equal(pythonModuleName('BoxOffice'), 'box_office')
  })

  it('the command names the methods that it leaves out, and a module that it renames @long', async () => {
    const source = await writeSources(join(directory, 'v1'), {
      'upgrade.ts': `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: 1, description: 'jobs', classes: { Queue: { object: './queue.ts' } } })`,
      'queue.ts': `export default class Queue {
  static methods = { tags: 'observer', size: 'observer' } as const
  tags(): Set<string> { return new Set() }
  size(): number { return 0 }
}`
    })
    const [first] = await packVersions(directory, [source])
    const { out } = await runUpstart(['init', '--client', join(directory, 'lib'), '--parent', first!.file, '--json'])
    const { files, notes } = JSON.parse(out)
    assert.deepEqual(files, ['queue.ts', 'queue_client.py'])
    assert.match(notes.join('\n'), /^Queue\.tags .*\bboth\b.* Set\b.*\nQueue: .* queue_client\b/)
  })

  it('U21: a class of any name has modules that work, and that the compiler accepts @long', async () => {
    const members = [...MEMBERS, 'get(at: Date, counts: Record<string, number>): Date']
    for (const [at, className] of CLASSES.entries()) {
      const own = mkdtempSync(join(directory, `${at}-`))
      const module = await writeClients(own, planOf(className, members, DECLARATIONS))
      const gateway = await gatewayFor(`${className}@1`, async ({ args }) => args[0])
      try {
        assert.deepEqual(await module[`connect${className}`](gateway.url).get(new Date(1), {}), new Date(1))
        const program = `import ${pythonModuleName(className)} as module
[Client] = module._Client.__subclasses__()
print(Client('${gateway.url}').get(module.RawDate(1000), {}))`
        assert.deepEqual(await runPython(own, program), ['1970-01-01 00:00:01+00:00'])
      } finally {
        await gateway.close()
      }
    }
    const files = readdirSync(directory, { recursive: true, encoding: 'utf8' }).filter((one) => one.endsWith('.mts'))
    const flags =
      '--noEmit --strict --noUncheckedIndexedAccess --exactOptionalPropertyTypes --target es2022 --module nodenext'
    const tsc = resolve(import.meta.dirname, '../../../../node_modules/.bin/tsc')
    const errors = await promisify(execFile)(tsc, [...flags.split(' '), ...files], { cwd: directory }).catch(
      (error) => error
    )
    assert.equal(errors.stdout + errors.stderr, '')
  })
})
