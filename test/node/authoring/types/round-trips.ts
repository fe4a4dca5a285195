/**
 * The property of values (SPEC U21, H16): a value that a generated client, a JSON client or the library sends goes through the gateway, the store, an upgrade and its
 * rollback, and comes back equal to both clients. Otherwise it is refused before anything is executed.
 */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { resultToJson } from '../../../../node/library/program/json-values.ts'
import { Generator } from '../../../../src/prng.ts'
import type { Value } from '../../../../src/versions/author-api.ts'
import { assertSameValue } from '../../base/encoding/odd-values.ts'
import { writeSources } from '../pack/sets.ts'
import { type Drawn, type DrawnMethod, drawMethods, listOf, Types, UNSENDABLE } from './drawn-signatures.ts'
import { runPython } from './generated-clients.ts'

/** A peer with the class Shop. */
export interface Subject {
  /** Writes the clients of version 1 into a directory. */
  writeClients(lib: string): Promise<void>
  /** The gateway for callers of version 1 or 2. */
  url(version: number): string
  /** Calls as the library does. */
  call(version: number, method: string, ...args: Value[]): Promise<Value>
  /** Upgrades to version 2 on the first call, and rolls back on the second call. */
  advance(): Promise<void>
  close(): Promise<void>
}

export interface Size {
  methods: number
  hasRollback: boolean
}

/** The form of version 2 drops a field on purpose, for which a rehearsal would halt it. */
const upgradeOf = (version: number): string => `import { defineUpgrade, manual } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, description: 'a shop', classes: { Shop: { object: './shop.ts'${version === 1 ? '' : ', rehearse: "none", schedule: { when: manual(), constraints: [] }'} } } })`

function methodText({ name, parameters }: DrawnMethod): string {
  const declared = parameters.map(({ name, type, preset }) => `${name}: ${type.text}${preset ? ` = ${preset.js}` : ''}`)
  const result = `[${parameters.map(({ type }) => type.text).join(', ')}]`
  return `  ${name}(key: string, ${declared.join(', ')}): ${result} { return this.keep(key, [${parameters.map(({ name }) => name)}]) }
  get_${name}(key: string): ${result} { return this.stored(key) }`
}

const firstClass = (methods: readonly DrawnMethod[], types: Types): string => `${types.declarations.join('\n')}
export default class Shop {
  static methods = { stored: 'observer', count: 'observer', ${methods.map(({ name }) => `${name}: 'mutator', get_${name}: 'observer'`)} } as const
  context: any
  constructor(context: any) { this.context = context }
  keep(key: string, args: any): any { this.context.state.put('call/' + key, this.entry(args)); return args }
  entry(args: any): any { return { args, own: args } }
  stored(key: string): any { const { args, own = args } = this.context.state.get('call/' + key); return own }
  count(): number { return [...this.context.state.entries({ prefix: 'call/' })].length }
${methods.map(methodText).join('\n')}
}`

/** The form moves the values, and drops the field from which version 1 reads them. So they pass through a conversion and a side row. */
const SECOND_CLASS = `import { nextForm } from 'upstart-peer/forms'
import Former from '../v1/shop.ts'
export default class Shop extends Former {
  static form = nextForm(Former, { 'call/': { from: ({ args }: any) => ({ moved: [args] }), to: ({ moved }: any) => ({ args: moved[0] }) } })
  entry(args: any): any { return { moved: [args] } }
  stored(key: string): any { return this.context.state.get('call/' + key).moved[0] }
}`

const PYTHON = `import datetime, math
from shop import BigInt, CallError, RawDate, Shop
from shop import _OMITTED as OMITTED
EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.timezone.utc)
class Declared(int):
    """A plain int as far as the client knows. It has to come back as a bigint."""
def exactly(value):
    if isinstance(value, list): return [exactly(one) for one in value]
    if isinstance(value, dict): return {name: exactly(one) for name, one in value.items()}
    if isinstance(value, (BigInt, Declared)): return 'bigint', int(value)
    if type(value) in (int, float): return 'number', float(value).hex()
    return type(value).__name__, repr(value)
def same(key, found, expected):
    assert exactly(found) == exactly(expected), (key, found, expected)
def refused(key, call):
    try:
        call()
    except CallError as error:
        assert (error.name, error.executed) == ('Malformed', 'no'), (key, error)
    else:
        raise AssertionError(key + ' was not refused')
`

interface Call {
  key: string
  method: string
  args: Drawn[]
  /** What the class has to see, with the defaults of omitted arguments. Undefined if the call must be refused. */
  expected: Drawn | undefined
}

function drawCall(draw: Generator, key: string, { name, parameters }: DrawnMethod): Call {
  const given = parameters.map(({ type, preset }) =>
    preset !== undefined && draw.chance(0.5) ? undefined : type.value()
  )
  const args = given.map((one) => one ?? { js: 'undefined', py: 'OMITTED' })
  const expected = listOf(given.map((one, at) => one ?? parameters[at]!.preset!))
  if (draw.chance(0.85)) return { key, method: name, args, expected }
  return {
    key,
    method: name,
    args: args.with(draw.below(args.length), listOf([draw.pick(UNSENDABLE)])),
    expected: undefined
  }
}

const hasNotation = ({ args, expected }: Call): boolean =>
  expected !== undefined && args.every(({ js, isLossy }) => js !== 'undefined' && isLossy !== true)

const evaluated = ({ js }: Drawn): any => new Function(`return ${js}`)()
const inPython = (method: string): string => (['from', 'pass', 'None'].includes(method) ? `${method}_` : method)

/** @returns how many calls were kept and refused */
export async function playRoundTrips(
  directory: string,
  seed: number,
  size: Size,
  start: (sources: string[]) => Promise<Subject>
): Promise<{ kept: number; refused: number; asJson: number }> {
  const draw = new Generator(seed)
  const types = new Types(draw)
  const methods = drawMethods(draw, types, size.methods)
  const subject = await start([
    await writeSources(join(directory, 'v1'), { 'upgrade.ts': upgradeOf(1), 'shop.ts': firstClass(methods, types) }),
    await writeSources(join(directory, 'v2'), { 'upgrade.ts': upgradeOf(2), 'shop.ts': SECOND_CLASS })
  ])
  try {
    const lib = join(directory, 'lib')
    await subject.writeClients(lib)
    const { connectShop } = await import(pathToFileURL(join(lib, 'shop.ts')).href)
    const kept: Call[] = []
    let calls = 0
    let refused = 0
    let asJson = 0
    const drawCalls = () => methods.map((one) => drawCall(draw, `${seed}/${calls++}`, one))
    for (const phase of [
      'before the upgrade',
      'after the upgrade',
      ...(size.hasRollback ? ['after the rollback'] : [])
    ]) {
      if (kept.length > 0) await subject.advance()
      const shops = [1, 2].map((version) => connectShop(subject.url(version)))
      const ofTypescript = drawCalls()
      const ofPython = drawCalls()
      for (const { key, method, args, expected } of ofTypescript) {
        const result = draw.pick(shops)[method](key, ...args.map(evaluated))
        if (expected === undefined) await assert.rejects(result, { name: 'Malformed', executed: 'no' }, key)
        else assertSameValue(await result, evaluated(expected), key)
      }
      const ofJson = drawCalls().filter(hasNotation)
      for (const { key, method, args } of ofJson) {
        const body = resultToJson([key, ...args.map(evaluated)])
        const response = await fetch(`${subject.url(draw.between(1, 2))}/call/Shop/${method}`, { method: 'POST', body })
        assert.equal(response.status, 200, `${key}: ${await response.text()}`)
      }
      const ofLibrary = drawCalls()
      for (const { key, method, args, expected } of ofLibrary) {
        const result = subject.call(draw.between(1, 2), method, key, ...args.map(evaluated))
        if (expected === undefined) await assert.rejects(result, { name: 'ApplicationError', executed: 'no' }, key)
        else assertSameValue(await result, evaluated(expected), key)
      }
      const made = [...ofTypescript, ...ofPython, ...ofJson, ...ofLibrary]
      refused += made.filter(({ expected }) => expected === undefined).length
      asJson += ofJson.length
      kept.push(...made.filter(({ expected }) => expected !== undefined))
      const writes = ofPython.map(({ key, method, args, expected }) => {
        const call = `shops[${draw.below(2)}].${inPython(method)}('${key}', ${args.map(({ py }) => py).join(', ')})`
        return expected === undefined ? `refused('${key}', lambda: ${call})` : `same('${key}', ${call}, ${expected.py})`
      })
      const reads = kept.map(
        ({ key, method, expected }) =>
          `same('${key}', shops[${draw.below(2)}].get_${method}('${key}'), ${expected!.py})`
      )
      const connect = `shops = [Shop('${subject.url(1)}'), Shop('${subject.url(2)}')]`
      await runPython(lib, [PYTHON, connect, ...writes, ...reads, ''].join('\n'))
      for (const { key, method, expected } of kept) {
        assertSameValue(await draw.pick(shops)[`get_${method}`](key), evaluated(expected!), `${key} ${phase}`)
        assertSameValue(
          await subject.call(draw.between(1, 2), 'stored', key),
          evaluated(expected!),
          `${key} in the store ${phase}`
        )
      }
      assert.equal(await subject.call(1, 'count'), kept.length, 'no refused call was executed')
    }
    return { kept: kept.length, refused, asJson }
  } finally {
    await subject.close()
  }
}
