/** Checks that docs/reference/api.md lists everything that programs can import, and the types that those exports use, as the compiler sees them. */
import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { mkdtemp, realpath, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { apiPage, entryPoints, openSources, SECTIONS, withoutRules } from '../../scripts/src/docs/api.ts'
import { Declarations } from '../../scripts/src/docs/declarations.ts'
import { blocksOf } from './pages.ts'

const PAGE = resolve(import.meta.dirname, '../../docs/reference/api.md')

const MODULE = `/** The module. */
import type { Used } from './used.ts'
const NAMES = ['a', 'b'] as const

/** A union, with
 * a comment of two lines. */
export type Union = 'one' | 'two' | { three: 3 } | Used
/** Of a value. */
export type Name = (typeof NAMES)[number]
export type Known = { name: Name; all: { [name in Name]?: Name[] } }
export interface Shape<T = any> extends Pick<Union & object, never> {
  /** Of a member. */
  readonly member?: T
}
export abstract class Base implements Shape {
  static count = 1
  #hidden = 2
  private concealed: number = 3
  protected given: Hidden | null = null
  constructor({ member }: Shape, more = 4) {
    this.#hidden = this.concealed = more + Number(member)
  }
  /** Of a method. */
  async method(): Promise<number> {
    return this.#hidden
  }
  get size() {
    return this.concealed
  }
  abstract kind: string
}
class Hidden {
  static readonly all: Hidden[] = []
  constructor(readonly: Base) {}
  last?(...rest: string[]): void
}
export function plain(union: Union): asserts union is 'one' {}
export const arrow = async <T,>(shape: Shape<T>, by?: number) => shape.member
export const value = 5
const local = 6
export { local as renamed }
export type * from './used.ts'
`

const SHOWN = `/** A union, with
 * a comment of two lines. */
export type Union = 'one' | 'two' | { three: 3 } | Used
/** Of a value. */
export type Name = 'a' | 'b'
export type Known = { name: Name; all: { [name in Name]?: Name[] } }
export interface Shape<T = any> extends Pick<Union & object, never> {
  /** Of a member. */
  readonly member?: T
}
export abstract class Base implements Shape {
  static count: number
  protected given: Hidden | null
  constructor(options: Shape, more?: number)
  /** Of a method. */
  method(): Promise<number>
  readonly size: number
  abstract kind: string
}
class Hidden {
  last?(...rest: string[]): void
}
export function plain(union: Union): asserts union is 'one'
export function arrow<T>(shape: Shape<T>, by?: number): Promise<T | undefined>
export const value: 5
const local: 6
export { local as renamed }`

const wordsOf = (text: string): string[] => (text.match(/[\w$'-]+/g) ?? []).sort()

describe('docs/reference/api.md', function () {
  this.timeout(60_000)

  it('is current, and has each export of the package with all its members', async () => {
    const page = readFileSync(PAGE, 'utf8')
    const sources = openSources()
    try {
      assert.equal(page, apiPage(sources), 'run "node scripts/reference.ts"')
      const entries = sources.of(Object.values(entryPoints()))
      for (const name of entries.flatMap(({ exported }) => exported))
        assert.match(page, new RegExp(`^export (?:abstract )?(?:type|interface|class|function|const) ${name}\\b`, 'm'))
      const texts = entries.flatMap(({ declarations }) => declarations.map(({ text }) => withoutRules(text)))
      assert.deepEqual(
        wordsOf(
          blocksOf(page)
            .map(({ text }) => text)
            .join('\n')
        ),
        wordsOf(texts.join('\n'))
      )
    } finally {
      sources.close()
    }
  })

  it('shows every kind of declaration, without bodies and private members', async () => {
    const directory = await realpath(await mkdtemp(join(tmpdir(), 'upstart-declarations-')))
    try {
      const options = { strict: true, noEmit: true, module: 'nodenext', allowImportingTsExtensions: true, types: [] }
      await writeFile(join(directory, 'tsconfig.json'), JSON.stringify({ compilerOptions: options }))
      await writeFile(join(directory, 'module.ts'), MODULE)
      await writeFile(join(directory, 'used.ts'), 'export interface Used { more: More }\ntype More = 7\n')
      const sources = new Declarations(directory, join(directory, 'tsconfig.json'))
      try {
        const [found] = sources.of(['module'])
        const { exported, declarations } = found!
        assert.deepEqual(
          declarations
            .filter(({ module }) => module === 'module')
            .sort((a, b) => a.position - b.position)
            .map(({ text }) => text)
            .join('\n'),
          SHOWN
        )
        const others = declarations.filter(({ module }) => module === 'used').map(({ text }) => text)
        assert.deepEqual(others, ['export interface Used { more: More }', 'type More = 7'])
        assert(exported.includes('Used') && !exported.includes('Hidden'))
      } finally {
        sources.close()
      }
    } finally {
      await rm(directory, { recursive: true })
    }
  })
})

describe('the sections of the API reference', () => {
  it('each prefix matches a source file', () => {
    const sources = globSync('{src,node}/**/*.ts')
    const prefixes = Object.values(SECTIONS).flatMap(Object.keys)
    assert.deepEqual(
      prefixes.filter((prefix) => !sources.some((file) => file.startsWith(prefix))),
      []
    )
  })
})
