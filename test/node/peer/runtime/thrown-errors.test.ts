/** Tests how an error in a method is reported to the author of the class. */
import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { PACKAGE_JSON } from '../../../../node/authoring/pack/modules/author-modules.ts'
import { buildModules } from '../../../../node/authoring/pack/modules/build.ts'
import { logs } from '../../../../node/cli/monitoring/logs.ts'
import { ProcessHost } from '../../../../node/peer/processes/process-host.ts'
import { formatStack, positionOf, ThrownErrors } from '../../../../node/peer/runtime/thrown-errors.ts'
import type { Value } from '../../../../src/versions/author-api.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { runUpstart } from '../../cli/run-upstart.ts'
import { caller, World } from '../processes/fixture.ts'

const CART = `import { CallError } from 'upstart-peer'
import { priceOf } from './lib/prices.ts'

/** A comment, types and blank lines: the built file has none of them, so that its lines are others. */
interface Item { name: string }

export default class Cart {
  static methods = { add: 'mutator', refuse: 'observer' } as const
  add(item: Item): number {
    console.log('adding \\x1b[31m\\x9b31m%s', item.name)
    return priceOf(item.name)
  }
  refuse(): void {
    throw new CallError('Disallowed', 'not today')
  }
}
`
const PRICES = `type Prices = Record<string, { cents: number }>
const prices: Prices = {}

export function priceOf(name: string): number {
  return prices[name]!.cents
}
`

describe('errors of hosted code', () => {
  let directory: string
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-thrown-'))
  })
  afterEach(() => removeDirectory(directory))

  const write = (path: string, text: string | Uint8Array): void => {
    mkdirSync(dirname(join(directory, path)), { recursive: true })
    writeFileSync(join(directory, path), text)
  }

  it('stack traces name the source line in the peer\'s log and in "upstart logs", and a CallError logs no stack', async () => {
    write('source/cart.ts', CART)
    write('source/lib/prices.ts', PRICES)
    const bundle = `bundles/${'a'.repeat(64)}`
    for (const [path, bytes] of await buildModules(join(directory, 'source'), ['./cart.ts']))
      write(`${bundle}/${path}`, bytes)
    write(`${bundle}/package.json`, PACKAGE_JSON)
    // Peers do not have the sources.
    removeDirectory(join(directory, 'source'))
    const host = new ProcessHost({
      directory: join(directory, 'host'),
      sandbox: 'none',
      outputDirectory: join(directory, 'logs')
    })
    const world = new World()
    const methods = { add: { kind: 'mutator' }, refuse: { kind: 'observer' } } as const
    const link = {
      version: 1,
      className: 'Cart',
      role: 'current',
      module: join(directory, bundle, 'cart.js'),
      interface: { methods, calls: {} },
      intercepts: []
    } as const
    const attemptDirectory = join(directory, 'attempt')
    const plan = { object: 'Cart', peer: 'peer00001', group: null, attemptDirectory }
    try {
      const object = await host.warm({ ...plan, links: [{ ...link, intercepts: [] }] }, world)
      await object.start()
      object.serve()
      await assert.rejects(caller(object)(1, 'refuse'), { name: 'ApplicationError', message: /Disallowed: not today/ })
      await assert.rejects(caller(object)(1, 'add', { name: 'pears' }), { name: 'ApplicationError' })
      await object.stop(1000)
    } finally {
      await host.close()
    }
    const stacks = world.said.flatMap(([text, fields]): [string, Value][] =>
      fields['stack'] === undefined ? [] : [[text, fields['stack']]]
    )
    assert.equal(stacks.length, 1)
    assert.equal(stacks[0]![0], 'add@1 threw')
    const [, { stack: _, ...call }] = world.said.find(([, fields]) => fields['stack'] !== undefined)!
    assert.deepEqual(call, { call: call['call'], arguments: '(object of 1)' })
    assert.match(String(call['call']), /./)
    assert.match(
      String(stacks[0]![1]),
      /^TypeError: .*cents.*\n +at priceOf \(lib\/prices\.ts:5:\d+\): return prices\[name\]\.cents;\n +at Cart\.add \(cart\.ts:11:\d+\)$/
    )

    const { code, out, error } = await runUpstart(['logs', 'Cart', '--data', directory, '--no-follow'])
    assert.deepEqual([code, error], [0, ''])
    assert.match(out, / Cart@1 {2}adding .*pears/)
    assert.match(
      out,
      / Cart@1 {2}add@1 threw .*arguments=\(object of 1\)\n {2}TypeError: .*\n +at priceOf \(lib\/prices\.ts:5:/
    )
    assert.match(out, / peer {2}Cart@1 has ended: /)
    const said = { out: '', error: '' }
    const pipe = {
      out: (text: string | Uint8Array) => {
        said.out += text
      },
      error: (text: string) => {
        said.error += text
      },
      closed: AbortSignal.abort()
    }
    await logs({ data: directory, last: 40 }, 'Cart', pipe)
    assert.equal(said.out, out, 'the same lines, and then the new ones until its reader has gone')
    assert.match(said.error, /^upstart: .*--no-follow\n$/)
    await logs({ data: directory, last: 40, follow: true }, 'Cart', { ...pipe, error: assert.fail })
    const machine = await runUpstart(['logs', 'Cart', '--data', directory, '--last', '1', '--no-follow', '--json'])
    assert.deepEqual(Object.keys(JSON.parse(machine.out)), ['object', 'lines'])
    assert.doesNotMatch(out + machine.out, /[^\P{Cc}\n]/u)
    const wrong = await runUpstart(['logs', 'Crat', '--data', directory])
    assert.match(wrong.error, /^upstart: Usage: Crat: .*Cart\?$/m)
    for (const [name, why] of [
      ['missing', 'there is no such file or directory'],
      ['attempt/file', 'a part of the path is not a directory']
    ] as const) {
      write('attempt/file', '')
      const { error } = await runUpstart(['logs', 'Cart', '--data', join(directory, name)])
      assert.ok(
        error.startsWith(`upstart: Usage: ${join(directory, name)}: cannot be read: ${why}; `) &&
          error.includes('--data'),
        error
      )
    }
  })
  it('the log shows the types and sizes of arguments, and their values only if that is enabled', () => {
    const shown = (...more: boolean[]) => {
      let found: Record<string, Value> = {}
      const errors = new ThrownErrors(
        (_, fields) => {
          found = fields
        },
        () => [],
        ...more
      )
      const args = ['secret', new Uint8Array(3), [1, 2], { ann: 1 }, new Date(0), null, undefined, 7n]
      errors.report('add@1 threw', new Error('x'), { callId: 'abc', args })
      return [found['call'], found['arguments']]
    }
    const kinds = '(string of 6, bytes of 3, array of 2, object of 1, date, null, undefined, bigint)'
    assert.deepEqual(shown(), ['abc', kinds])
    assert.match(String(shown(true)[1]), /^\('secret', .*\{ ann: 1 \}.*7n\)$/)
  })
  it('an error shows its stack, code and causes, but no properties that an HTTP client has attached', () => {
    class HttpError extends Error {
      readonly code = 'ERR_BAD_REQUEST'
      readonly config = { headers: { Authorization: 'Bearer secret' } }
    }
    const inner = new HttpError('the token has expired', { cause: { message: 'of a library', password: 'secret' } })
    const error = new AggregateError([inner], 'all failed', { cause: inner })
    const shown = formatStack(Object.assign(error, { request: 'secret' }), [])
    assert.match(shown, /^AggregateError: all failed\n +at .*thrown-errors\.test\.ts:/)
    assert.match(shown, /\[cause\]: HttpError: the token has expired\n +at [\s\S]*code: 'ERR_BAD_REQUEST'/)
    assert.match(shown, /\[errors\]: \[\n +HttpError: /)
    assert.match(shown, /of a library/)
    assert.doesNotMatch(shown, /Bearer|password|request:/)
    assert.equal(formatStack({ code: 7, token: 'secret' }, []), '{ code: 7 }')
    assert.equal(formatStack('a text', []), "'a text'")
    assert.match(formatStack(new DOMException('too late', 'TimeoutError'), []), /too late/)
  })
})

describe('a stack whose paths contain spaces', () => {
  const file = `/srv/my peer (old)/${'a'.repeat(64)}/cart.ts`
  const url = `file://${encodeURI(file)}`

  it('names the whole file, and shows it relative to its bundle', () => {
    for (const frame of [file, url].flatMap((one) => [`${one}:3:7`, `async ${one}:3:7`, `Cart.put (${one}:3:7)`])) {
      const error = Object.assign(new Error('no'), { stack: `Error: no\n    at ${frame}` })
      assert.deepEqual(positionOf(error, []), { file, line: 3, text: '' })
      assert.match(formatStack(error, [file]), /[ (]cart\.ts:3:7/)
    }
  })
})
