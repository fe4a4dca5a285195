/** Draws the signatures of a class, and values of their types as source code in TypeScript and in Python. */
import type { Generator } from '../../../../src/prng.ts'

/** One value in both languages. */
export interface Drawn {
  js: string
  py: string
  /** Whether the JSON notation cannot tell the value from another one of its type. */
  isLossy?: boolean
}

export interface DrawnType {
  text: string
  /** @param isAmbiguous whether Python has to mark a bigint, because the type also allows a number */
  value(isAmbiguous?: boolean): Drawn
}

const both = (js: string, py = js): Drawn => ({ js, py })
const quoted = (text: string): Drawn => both(JSON.stringify(text))
const lossy = (drawn: Drawn, isLossy = true): Drawn => ({ ...drawn, isLossy: isLossy || drawn.isLossy === true })
export const listOf = (items: readonly Drawn[]): Drawn =>
  lossy(
    both(`[${items.map(({ js }) => js).join(', ')}]`, `[${items.map(({ py }) => py).join(', ')}]`),
    items.some(({ isLossy }) => isLossy)
  )
function objectOf(fields: readonly (readonly [string, Drawn])[]): Drawn {
  const text = (language: 'js' | 'py') =>
    `{${fields.map(([name, one]) => `${JSON.stringify(name)}: ${one[language]}`).join(', ')}}`
  return lossy(
    both(text('js'), text('py')),
    fields.some(([, one]) => one.isLossy)
  )
}

const PIECES = [
  '',
  'a',
  '"',
  "'",
  '\\',
  '\n',
  '\0',
  'é',
  '東',
  '😀',
  '\u2028',
  '\ufeff',
  '\ufffd',
  '\uffff',
  'a,b;'.repeat(20)
]
const FIELDS = ['id', 'from', 'class', 'a-b', 'constructor', 'toJSON', 'base64', 'type', 'größe', '__x', 'self', '']
const NUMBERS = [
  ...['0', '-1', '0.1', '-2.5e-300', '4294967296', '-4294967297', '9007199254740991', '1e+21', '5e-324'].map((one) =>
    both(one)
  ),
  lossy(both('-0', '-0.0')),
  both('2 ** 60', '2.0 ** 60'),
  both('NaN', "float('nan')"),
  both('-Infinity', "float('-inf')")
]
const BIGINTS = [0n, 5n, -1n, 2n ** 53n + 1n, 2n ** 64n - 1n, 2n ** 64n, -(2n ** 64n), -(10n ** 40n)]
const TIMES = [0, -1, 1_700_000_000_123, 5_349_399_755_792, -62_135_596_800_000, 253_402_300_799_999]

const some = <Item>(draw: Generator, item: () => Item): Item[] => Array.from({ length: draw.below(4) }, item)

function leaves(draw: Generator): Record<string, DrawnType['value']> {
  return {
    string: () => quoted((draw.chance(0.2) ? '\ufeff' : '') + some(draw, () => draw.pick(PIECES)).join('')),
    number: () => (draw.chance(0.3) ? both(String(draw.fraction() * 2e6 - 1e6)) : draw.pick(NUMBERS)),
    boolean: () => draw.pick([both('true', 'True'), both('false', 'False')]),
    null: () => both('null', 'None'),
    bigint(isAmbiguous) {
      const integer = draw.pick(BIGINTS)
      return both(`${integer}n`, isAmbiguous ? `BigInt(${integer})` : `Declared(${integer})`)
    },
    Date() {
      const ms = draw.chance(0.5) ? draw.pick(TIMES) : Math.floor(draw.fraction() * 1e13)
      const far = [both('new Date(8.64e15)', 'RawDate(8.64e15)'), lossy(both('new Date(NaN)', "RawDate('nan')"))]
      return draw.chance(0.1)
        ? draw.pick(far)
        : both(`new Date(${ms})`, `EPOCH + datetime.timedelta(milliseconds=${ms})`)
    },
    Uint8Array() {
      const bytes = some(draw, () => draw.below(256)).join(', ')
      return both(`Uint8Array.of(${bytes})`, `bytes([${bytes}])`)
    }
  }
}

export class Types {
  readonly declarations: string[] = ['export interface Tree<Item> { item: Item; children: Tree<Item>[] }']
  readonly #draw: Generator
  readonly #leaves: DrawnType[]

  constructor(draw: Generator) {
    this.#draw = draw
    this.#leaves = Object.entries(leaves(draw)).map(([text, value]) => ({ text, value }))
  }

  type(depth: number): DrawnType {
    const draw = this.#draw
    if (depth === 0 || draw.chance(0.3)) return draw.pick(this.#leaves)
    const first = this.type(depth - 1)
    const second = this.type(depth - 1)
    const makers: (() => DrawnType)[] = [
      () => ({ text: `(${first.text})[]`, value: (is) => listOf(some(draw, () => first.value(is))) }),
      () => ({ text: `[${first.text}, ${second.text}]`, value: (is) => listOf([first.value(is), second.value(is)]) }),
      () => ({ text: 'unknown', value: () => lossy(first.value(true)) }),
      () => ({
        text: `Record<string, ${first.text}>`,
        value: (is) => objectOf(draw.sample(FIELDS, draw.below(3)).map((name) => [name, first.value(is)]))
      }),
      () => {
        const members = draw.sample(this.#leaves, 3)
        const hasNumber = members.some(({ text }) => text === 'number')
        return {
          text: members.map(({ text }) => text).join(' | '),
          value: (is) =>
            lossy(draw.pick(members).value(is || hasNumber), hasNumber || members.some(({ text }) => text === 'string'))
        }
      },
      () => this.#object(first, second),
      () => this.#tagged(first, second),
      () => this.#chain(first),
      () => this.#filter(first),
      () => this.#folder(first),
      () => {
        const tree = (levels: number, is?: boolean): Drawn =>
          objectOf([
            ['item', first.value(is)],
            ['children', listOf(levels === 0 ? [] : [tree(levels - 1, is)])]
          ])
        return { text: `Tree<${first.text}>`, value: (is) => tree(draw.pick([0, 1, 7]), is) }
      }
    ]
    const type = draw.pick(makers)()
    if (draw.chance(0.6)) return type
    const name = `Type${this.declarations.length}`
    this.declarations.push(`export type ${name} = ${type.text}`)
    return { ...type, text: name }
  }

  #object(required: DrawnType, optional: DrawnType): DrawnType {
    const [one, other] = this.#draw.sample(FIELDS, 2) as [string, string]
    return {
      text: `{ ${JSON.stringify(one)}: ${required.text}; ${JSON.stringify(other)}?: ${optional.text} }`,
      value: (is) =>
        objectOf([[one, required.value(is)], ...(this.#draw.chance(0.5) ? [[other, optional.value(is)] as const] : [])])
    }
  }

  /** The type lies inside a dozen named types. */
  #chain(inner: DrawnType): DrawnType {
    return Array.from({ length: 12 }).reduce<DrawnType>((next) => {
      const name = `Type${this.declarations.length}`
      this.declarations.push(`export type ${name} = { next: ${next.text} }`)
      return { text: name, value: (is) => objectOf([['next', next.value(is)]]) }
    }, inner)
  }

  /** A recursive union with twelve cases. */
  #filter(leaf: DrawnType): DrawnType {
    const name = `Type${this.declarations.length}`
    const cases = Array.from({ length: 12 }, (_, at) => `{ left: ${name}; right?: ${name}; op: 'op${at}' }`)
    this.declarations.push(`export type ${name} = { op: 'leaf'; value: ${leaf.text} } | ${cases.join(' | ')}`)
    const nest = (left: Drawn): Drawn =>
      objectOf([
        ['left', left],
        ['op', quoted(`op${this.#draw.below(12)}`)]
      ])
    const bottom = (is?: boolean): Drawn =>
      objectOf([
        ['op', quoted('leaf')],
        ['value', leaf.value(is)]
      ])
    return { text: name, value: (is) => Array.from({ length: this.#draw.pick([0, 1, 8]) }).reduce(nest, bottom(is)) }
  }

  /** An interface that contains another one, which extends it. */
  #folder(content: DrawnType): DrawnType {
    const name = `Type${this.declarations.length}`
    this.declarations.push(`export interface ${name} { parts: ${name}Part[] }`)
    this.declarations.push(`export interface ${name}Part extends ${name} { content: ${content.text} }`)
    const part = (levels: number, is?: boolean): Drawn =>
      objectOf([
        ['parts', listOf(levels === 0 ? [] : [part(levels - 1, is)])],
        ['content', content.value(is)]
      ])
    return { text: name, value: (is) => objectOf([['parts', listOf([part(this.#draw.pick([0, 6]), is)])]]) }
  }

  #tagged(...members: DrawnType[]): DrawnType {
    return {
      text: members.map(({ text }, at) => `{ kind: 'k${at}'; value: ${text} }`).join(' | '),
      value: (is) => {
        const at = this.#draw.below(members.length)
        return objectOf([
          ['kind', quoted(`k${at}`)],
          ['value', members[at]!.value(is)]
        ])
      }
    }
  }
}

/** Values that a client must refuse before it sends anything. */
export const UNSENDABLE: readonly Drawn[] = [
  both('"a\\ud83d"'),
  both('{"\\udc00": 1}'),
  both('new Map()', 'set()'),
  both('() => 1', 'print'),
  both('new (class Order {})()', 'object()'),
  both('new Array(1)', '{1: 2}'),
  both('JSON.parse(\'{"__proto__":1}\')', '{"__proto__": 1}'),
  both('new Date(4500000000000021)', 'datetime.datetime(2001, 1, 1)'),
  both('new ArrayBuffer(1)', 'EPOCH + datetime.timedelta(microseconds=1)'),
  both('Array(70).fill().reduce((inner) => [inner], [])', "eval('[' * 70 + ']' * 70)"),
  both('2n ** 9000n', '2**9000')
]

export interface DrawnParameter {
  name: string
  type: DrawnType
  /** The default, in TypeScript and as Python reads it back. */
  preset: Drawn | undefined
}

export interface DrawnMethod {
  /** The name of the mutator that stores its arguments and returns them. The observer that reads them has the prefix `get_`. */
  name: string
  parameters: DrawnParameter[]
}

const METHODS = [
  'list',
  'from',
  'pass',
  'print',
  'call',
  'delete',
  'new',
  'bytes',
  'datetime',
  'None',
  'Tree',
  'json',
  'int'
]
const PARAMETERS = [
  'self',
  'lambda',
  'args',
  'result',
  'from',
  '$',
  '_',
  '__x',
  'größe',
  'list',
  'datetime',
  'None',
  'cbor'
]

export function drawMethods(draw: Generator, types: Types, count: number): DrawnMethod[] {
  return Array.from({ length: count }, (_, at) => ({
    name: METHODS[at] ?? `method${at}`,
    parameters: draw.sample(PARAMETERS, draw.between(1, 4)).map((name) => {
      const type = types.type(3)
      return { name, type, preset: draw.chance(0.3) ? type.value() : undefined }
    })
  }))
}
