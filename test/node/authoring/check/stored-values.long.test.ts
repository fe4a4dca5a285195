/** SPEC Q39 and Q44: the check with large values, with examples, and with data that classes hand to each other. */

import assert from 'node:assert/strict'
import type { ChainReport } from '../../../../node/authoring/check/chain-check.ts'
import { classOf, formed, Project, type Version } from './authored-upgrades.ts'

const kinds = ({ findings }: ChainReport): string[] => findings.map(({ severity, rule }) => `${severity} ${rule}`)

/** An unchanged class that the others call. */
const SHELF = `export default class Shelf {
  static methods = { keep: 'mutator', find: { kind: 'observer', concurrent: true }, count: 'observer' }
  constructor(context) { this.state = context.state }
  keep(name: string): void { this.state.put(name, true) }
  find(name: string): boolean { return this.state.get(name) === true }
  count(): number { return [...this.state.entries()].length }
}`
const withShelf = (code: string): Version => ({
  code,
  files: { 'shelf.ts': SHELF },
  classes: "Store: { object: './store.ts' }, Shelf: { object: './shelf.ts' }"
})
const CALLS = 'static calls = { Shelf: 1 }'
const TELL = "await this.context.object('Shelf').find(name)"

/** Splits values into chunks. A reader assumes that each chunk has the size that its own version writes. */
const chunked = (size: string, before = ''): string =>
  classOf(
    { put: 'mutator', get: 'observer' },
    `${before === '' ? '' : CALLS}
    async put(name: string, data: Uint8Array): Promise<void> {
      ${before}
      const chunks = []
      for (let at = 0; at < data.length; at += CHUNK) chunks.push(data.slice(at, at + CHUNK))
      this.state.put('file/' + name, { size: data.length, chunks })
    }
    get(name: string): Uint8Array | null {
      const file = this.state.get('file/' + name)
      if (file === undefined) return null
      const data = new Uint8Array(file.size)
      for (let at = 0; at * CHUNK < file.size && at < file.chunks.length; at++)
        data.set(file.chunks[at].subarray(0, file.size - at * CHUNK), at * CHUNK)
      return data
    }`,
    `const KB = 1024\nconst CHUNK = ${size}`
  )

const notes = (check: string): string =>
  classOf(
    { put: 'mutator', get: 'observer' },
    `put(name: string, text: string): void { ${check}; this.state.put('note/' + name, text) }
    get(name: string): string | null { return this.state.get('note/' + name) ?? null }`
  )

const cache = (entry: string, read: string): string => `${CALLS}
  async save(name: string, text: string): Promise<void> { ${TELL}; this.state.put('cache/' + name, ${entry}) }
  load(name: string): string | null { const entry = this.state.get('cache/' + name); return entry ? ${read} : null }`

/** Places each name on the shelf of one peer. @param searched the indexes of the peers on which it looks for a name */
const placing = (placed: number, searched: number[]): string =>
  classOf(
    { put: 'mutator', has: 'observer' },
    `${CALLS}
    static { this.methods.put = { kind: 'mutator', concurrent: true } }
    shelf(at) { return this.context.object('Shelf', { to: { peer: 'peer' + at } }) }
    async put(name: string): Promise<void> { await this.shelf(${placed}).keep(name) }
    async has(name: string): Promise<boolean> {
      for (const at of ${JSON.stringify(searched)}) if (await this.shelf(at).find(name)) return true
      return false
    }`
  )

describe('the check of stored values', function () {
  this.timeout(600_000)
  let project: Project
  beforeEach(async () => {
    project = await Project.create()
  })
  afterEach(() => project.remove())
  const checkSubtype = (code: string, fields = '') => project.check({ code, fields: `past: 'subtype', ${fields}` })

  it('Q39: stops a larger chunk size, and shows the size of the value', async () => {
    await project.release({ code: chunked('256 * KB') })
    const report = await checkSubtype(chunked('512 * KB'))
    assert.deepEqual(kinds(report), ['different response'])
    assert.match(report.findings[0]!.history.map(({ step }) => step).join(), /put\(.*\d{6,} bytes/)
  })

  it('Q44: stops a larger chunk size if the writing method calls another class', async () => {
    await project.release(withShelf(chunked('256 * KB', TELL)))
    assert.deepEqual(kinds(await checkSubtype(chunked('512 * KB', TELL))), ['different group state'])
  })

  it('Q39: only warns of a new limit on sizes', async () => {
    await project.release({ code: notes('') })
    const report = await checkSubtype(notes("if (text.length > 2000) throw new Error('too long')"))
    assert.deepEqual([report.ok, kinds(report)], [true, ['warning response']])
  })

  it('Q45: goes on without large values if the code is too slow for them', async () => {
    const code = notes('while (text.length > 2000);')
    await project.release({ code })
    const report = await checkSubtype(code)
    assert.deepEqual([report.ok, report.methods.filter(({ gap }) => gap !== null)], [true, []])
    assert.match(report.gaps.join(), /^large values, because put/)
  })

  it('Q39: uses an example with bytes, a date and a bigint, and reports one that does not fit', async () => {
    const code = classOf(
      { put: 'mutator' },
      `put(image: Uint8Array, at: Date, serial: bigint): void { if (image.join() !== '137,80,78,71') throw new Error('no image') }`
    )
    await project.release({ code })
    const examples = "examples: { put: [[Uint8Array.of(137, 80, 78, 71), new Date(0), 1n], ['PNG', new Date(0), 1n]] }"
    const { methods, findings } = await checkSubtype(code, examples)
    assert.deepEqual(
      methods.map(({ gap }) => gap),
      [null, null]
    )
    assert.deepEqual(
      findings.map(({ text }) => text),
      ['example 2 of put is not used, because the argument image is not of type bytes']
    )
  })

  it('Q44: stops a new shape of an entry until the form converts it, if the writing method calls another class', async () => {
    await project.release(
      withShelf(classOf({ save: 'mutator', load: 'observer' }, cache('{ line: text }', 'entry.line')))
    )
    const body = cache('{ part: { text } }', 'entry.part?.text ?? null')
    assert.deepEqual(kinds(await project.check({ code: formed(1, '{}', body) })), ['different stored'])
    const form =
      "{ 'cache/': { from: ({ line }) => ({ part: { text: line } }), to: ({ part }) => ({ line: part.text }) } }"
    assert.deepEqual(kinds(await project.check({ code: formed(1, form, body) })), [])
  })

  it('Q44: passes a renamed method that a timer calls, whose calls get lost', async () => {
    const guests = (version: number, method: string): Version => {
      const head = (file: string): string =>
        `import { nextForm } from 'upstart-peer/forms'\nimport Former from '../v1/${file}'`
      const form = version === 1 ? '' : 'static form = nextForm(Former, {})'
      const names = '[...this.state.entries()].map(([name]) => name)'
      const tally = `${form}
        ${method}(names: string[]): void { for (const name of names) this.state.put(name, true) }
        seen(): string[] { return ${names} }`
      const door = `${form}
        static calls = { Tally: ${version} }
        start(): void { this.timer = setInterval(() => this.context.object('Tally').${method}(${names}).catch(String), 5000) }
        stop(): void { clearInterval(this.timer) }
        enter(name: string): void { this.state.put(name, true) }`
      return {
        code: classOf({ enter: 'mutator' }, door, form && head('store.ts')),
        files: { 'tally.ts': classOf({ [method]: 'mutator', seen: 'observer' }, tally, form && head('tally.ts')) },
        classes: "Tally: { object: './tally.ts' }, Store: { object: './store.ts' }"
      }
    }
    await project.release(guests(1, 'report'))
    await project.write(guests(2, 'post'))
    const { code, out } = await project.run('check')
    assert.equal(code, 0, out)
  })

  it('Q44: names the declaration for a changed placement, which does not excuse data that cannot be found', async () => {
    await project.release(withShelf(placing(1, [1, 2])))
    const [finding] = (await checkSubtype(placing(2, [1, 2]))).findings
    const [, declared] = /add Shelf to upgrade.ts .* with (past.*?\])\. .* no longer compare count/.exec(finding!.fix!)!
    const classes = `Store: { object: './store.ts', past: 'subtype' }, Shelf: { object: './shelf.ts', ${declared} }`
    await project.write({ ...withShelf(placing(2, [1, 2])), classes })
    const right = await project.run('check')
    assert.equal(right.code, 0, right.out + right.error)
    await project.write({ ...withShelf(placing(3, [1, 3])), classes })
    const wrong = await project.run('check')
    assert.match(wrong.out, /^difference: .* has\(.*each version must find what the other has placed/ms)
  })

  it('Q44: stops a placement that only the upgraded peers can find, if a read needs all arguments of the write', async () => {
    const keyed = (code: string): string =>
      code
        .replaceAll('(name: string)', '(owner: string, run: string, part: number)')
        .replaceAll(/(keep|find)\(name\)/g, '$1(owner + run + part)')
    await project.release(withShelf(keyed(placing(1, [1]))))
    // A migration without its reverse leaves out the rollback, which would reveal the mistake too.
    const files = { 'shelf.ts': SHELF, 'keep.ts': 'export default () => {}' }
    const classes = `Store: { object: './store.ts', past: 'subtype', transform: './keep.ts' },
      Shelf: { object: './shelf.ts', past: 'subtype', changes: ['count', 'find'] }`
    await project.write({ code: keyed(placing(2, [2, 1])), files, classes })
    const { out } = await project.run('check')
    assert.match(out, /client → Store@1 on peer\d: has\(.*⇒ false, instead of true/)
  })
})
