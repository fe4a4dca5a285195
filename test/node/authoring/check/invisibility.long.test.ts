/** SPEC Q39: `pack` and `check` test upgrades that have no specification. */
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import type { ChainReport } from '../../../../node/authoring/check/chain-check.ts'
import { TRANSFORM } from '../../../../node/authoring/scaffold/scaffold.ts'
import { rollbackOf } from '../../library/forms/packed-versions.ts'
import { classOf, formed, Project, type Version } from './authored-upgrades.ts'

/** Parcels with a weight in kilograms, and ids and times that the class generates. */
const PARCELS = classOf(
  { send: 'mutator', weigh: 'mutator', cancel: 'mutator', parcel: 'observer', all: 'observer' },
  `send(city: string, kg: number): string {
    const id = crypto.randomUUID()
    this.state.put('parcel/' + id, { city, kg, at: Date.now() })
    return id
  }
  weigh(id: string, kg: number): void {
    const parcel = this.state.get('parcel/' + id)
    if (parcel === undefined) throw new Error('NotFound: ' + id)
    this.state.put('parcel/' + id, { ...parcel, kg })
  }
  cancel(id: string): void { this.state.delete('parcel/' + id) }
  parcel(id: string): { city: string; kg: number; at: number } | null { return this.state.get('parcel/' + id) ?? null }
  all(): string[] { return [...this.state.entries({ prefix: 'parcel/' })].map(([key]) => key.slice(7)) }`
)

const IN_GRAMS = `send(city: string, grams: number): string {
    const id = crypto.randomUUID()
    this.state.put('parcel/' + id, { city, grams, at: Date.now() })
    return id
  }
  weigh(id: string, grams: number): void {
    const parcel = this.state.get('parcel/' + id)
    if (parcel === undefined) throw new Error('NotFound: ' + id)
    this.state.put('parcel/' + id, { ...parcel, grams })
  }
  parcel(id: string): { city: string; grams: number; at: number } | null { return this.state.get('parcel/' + id) ?? null }`
const GRAMS_FORM = `{ 'parcel/': {
    from: ({ kg, ...rest }) => ({ ...rest, grams: kg * 1000 }),
    to: ({ grams, ...rest }) => ({ ...rest, kg: grams / 1000 }),
    examples: { older: [{ city: 'Oslo', kg: 2, at: 1 }] } } }`
const GRAMS: Version = { code: formed(1, GRAMS_FORM, IN_GRAMS) }

const INDEXED = `static methods = { ...Former.methods, to: 'observer' }
  send(city: string, kg: number): string {
    const id = super.send(city, kg)
    this.state.put('city/' + city + '/' + id, id)
    return id
  }
  to(city: string): string[] { return [...this.state.entries({ prefix: 'city/' + city + '/' })].map(([, id]) => id) }`

const LINES = classOf(
  { add: 'mutator', lines: 'observer' },
  `add(text: string): void { this.state.put('lines', [...this.lines(), text]) }
  lines(): string[] { return this.state.get('lines') ?? [] }`
)
const SAME = "export { default } from '../v1/store.ts'"
const converting = (made: string) =>
  `export default ({ old, new: next }) => { const lines = old.state.get('lines') ?? []; next.state.put('lines', ${made}) }`

const kinds = ({ findings }: ChainReport) => findings.map(({ severity, rule }) => `${severity} ${rule}`)
const gaps = ({ methods }: ChainReport) =>
  methods.filter(({ gap }) => gap !== null).map(({ method, version }) => `${method}@${version}`)

describe('the check without a specification', function () {
  this.timeout(300_000)
  let project: Project
  beforeEach(async () => {
    project = await Project.create()
  })
  afterEach(() => project.remove())

  describe('correct upgrades pass', () => {
    it('a form, with ids and times that the class generates', async () => {
      await project.release({ code: PARCELS })
      const report = await project.check(GRAMS)
      assert.deepEqual([report.ok, report.findings, gaps(report), report.gaps], [true, [], [], []])
      assert.ok(report.comparedWithRollback > 100)
    })

    it('H8: the migration of the scaffold copies files with their modes and times', async () => {
      const code = classOf(
        { write: 'mutator', read: 'observer' },
        `write(text: string): void {
          fs.writeFileSync(this.context.directory + '/note', String(text), { mode: 0o640 })
          fs.utimesSync(this.context.directory + '/note', 1000, 1000)
        }
        read() {
          const file = this.context.directory + '/note'
          return fs.existsSync(file) ? [fs.readFileSync(file, 'utf8'), fs.statSync(file).mode, fs.statSync(file).mtimeMs] : null
        }`,
        "import fs from 'node:fs'"
      )
      await project.release({ code })
      const fields = "past: 'subtype', transform: './transform.ts'"
      const report = await project.check({ code, fields, files: { 'transform.ts': TRANSFORM } })
      assert.deepEqual([report.ok, report.findings, gaps(report)], [true, [], []])
    })

    it('Q39: `valid` refuses old callers only after the upgrade, over three versions', async () => {
      await project.release({ code: PARCELS })
      await project.release(GRAMS)
      const valid = "valid(key, parcel) { return !key.startsWith('parcel/') || parcel.grams <= 2000 }"
      const report = await project.check({ code: formed(2, '{}', valid) })
      assert.deepEqual([report.ok, report.findings, gaps(report)], [true, [], []])
      assert.deepEqual([...new Set(report.methods.map(({ version }) => version))], [1, 2, 3])
    })

    it('Q39: `through` corrects a method for old callers', async () => {
      await project.release({ code: LINES })
      const once = 'add(text: string): void { if (!this.lines().includes(text)) super.add(text) }'
      const report = await project.check({ code: formed(1, "{}, { through: { add: 'add' } }", once) })
      assert.deepEqual([report.ok, report.findings, report.intended], [true, [], ['add']])
    })

    it('Q39: a version that is reintroduced after its rollback', async () => {
      await project.release({ code: PARCELS })
      await project.release(GRAMS)
      project.parents.push(await rollbackOf(project.parents[1]!))
      const report = await project.check({ ...GRAMS, upgrade: 'again: 2,' })
      assert.deepEqual([report.ok, report.findings], [true, []])
      const exercised = report.methods.filter(({ gap }) => gap === null)
      assert.deepEqual([...new Set(exercised.map(({ version }) => version))], [1, 2, 3, 4])
    })

    it('a class may return its version number, which a rollback changes', async () => {
      await project.release({
        code: classOf({ version: 'observer' }, 'version(): number { return this.context.version }')
      })
      const report = await project.check({ code: SAME, fields: "past: 'subtype'" }, '--no-strict')
      assert.deepEqual([report.ok, kinds(report)], [true, ['different response']])
    })

    it('state that is lost on a restart is not reported as a difference', async () => {
      const code = classOf(
        { hit: 'mutator', note: 'mutator', hits: 'observer', noted: 'observer', id: 'observer', put: 'mutator' },
        `count = 0
        instance = Math.random()
        hit(): void { this.count += 1 }
        hits(): number { return this.count }
        note(name: string): void { notes.add(name) }
        noted(name: string): boolean { return notes.has(name) }
        id(): number { return this.instance }
        put(name: string): void { this.state.put('name/' + name, true) }`,
        'const notes = new Set()'
      )
      await project.release({ code })
      const report = await project.check({ code: formed(1, '{}') })
      assert.deepEqual([report.ok, report.findings], [true, []])
      assert.ok(gaps(report).includes('id@1'))
      const forwarded = await project.check({ code: formed(1, '{}', 'static servesOldClients = true') })
      assert.deepEqual([forwarded.ok, forwarded.findings], [true, []])
      assert.ok(gaps(forwarded).includes('id@2'), gaps(forwarded).join())
    })
  })

  describe('wrong upgrades', () => {
    it('V16: a change of behaviour has to be declared only if the class serves the old clients', async () => {
      await project.release({ code: LINES })
      const reversed =
        'lines(): string[] { return super.lines().toReversed() }\n  add(text: string): void { this.state.put("lines", [...super.lines(), text]) }'
      assert.deepEqual(kinds(await project.check({ code: formed(1, '{}', reversed) })), [])
      const code = formed(1, '{}', `static servesOldClients = true\n  ${reversed}`)
      assert.deepEqual(kinds(await project.check({ code })), ['different response'])
    })

    it('pack refuses a forgotten form by the declared types, and writes no file', async () => {
      await project.release({ code: PARCELS })
      await project.write({ code: formed(1, '{}', IN_GRAMS) })
      const { code, error } = await project.run('pack')
      assert.equal(code, 1)
      assert.match(error, /^upstart: CheckFailed: .*the field (grams|kg) is missing/s)
      assert.equal(existsSync(project.path('v2.upgrade')), false)
      assert.equal((await project.run('pack', '--no-check')).code, 0)
    })

    it('a forgotten form without types is detected from the stored entries', async () => {
      const untyped = (code: string) => code.replaceAll(/\): \{ city.*?\| null/g, ')')
      await project.release({ code: untyped(PARCELS) })
      const report = await project.check({ code: formed(1, '{}', untyped(IN_GRAMS)) })
      assert.deepEqual([report.ok, kinds(report)], [false, ['different stored']])
    })

    it('an index that old callers bypass, with and without a migration that builds it', async () => {
      await project.release({ code: PARCELS })
      const code = formed(1, '{}', INDEXED)
      assert.deepEqual(kinds(await project.check({ code })), ['different stored'])
      const transform = `export default ({ old, new: next }) => {
        for (const [key, parcel] of old.state.entries({ prefix: 'parcel/' })) {
          next.state.put(key, parcel)
          next.state.put('city/' + parcel.city + '/' + key.slice(7), key.slice(7))
        }
      }`
      const report = await project.check({ code, fields: "transform: './index.ts'", files: { 'index.ts': transform } })
      assert.deepEqual([report.ok, kinds(report).at(-1)], [false, 'broken response'])
    })

    for (const [fault, made, calls] of [
      ['reorders', 'lines.toSorted()', 2],
      ['drops', 'lines.slice(0, 5)', 6]
    ] as const)
      it(`a migration that ${fault} entries, with the shortest history`, async () => {
        await project.release({ code: LINES })
        const report = await project.check({
          code: formed(1, '{}'),
          fields: "transform: './convert.ts'",
          files: { 'convert.ts': converting(made) }
        })
        assert.deepEqual([report.ok, kinds(report)], [false, ['broken response']])
        assert.equal(report.findings[0]!.history.filter(({ step }) => step.startsWith('add(')).length, calls)
      })

    it('a rollback that loses data', async () => {
      await project.release({ code: LINES })
      const files = { 'convert.ts': converting('lines'), 'undo/transform.ts': converting('lines.slice(1)') }
      const report = await project.check({ code: SAME, fields: "transform: './convert.ts', past: 'subtype'", files })
      assert.equal(report.ok, false, JSON.stringify(report))
      assert.ok(report.findings.at(-1)!.history.some(({ responses }) => responses.includes('rolls back')))
    })

    it('Q39: a change of keys under the class of a version two steps back, unless that is retired', async () => {
      await project.release({ code: LINES })
      await project.release({ code: formed(1, '{}') })
      const code = `import Former from '../v2/store.ts'
        export default class Store extends Former {
          add(text: string): void { this.state.put('log', [...this.lines(), text]) }
          lines(): string[] { return this.state.get('log') ?? [] }
        }`
      const files = {
        'keys.ts': "export default ({ old, new: next }) => next.state.put('log', old.state.get('lines') ?? [])"
      }
      const version = { code, fields: "transform: './keys.ts', past: 'subtype'", files }
      await project.write(version)
      const refused = await project.run('pack', '--json', '--no-check')
      assert.equal(JSON.parse(refused.out).error.name, 'Malformed')
      const retired = await project.check(version, '--retired', '1')
      assert.deepEqual([retired.ok, retired.findings], [true, []])
    })

    it('a version that does not start', async () => {
      await project.release({ code: LINES })
      const report = await project.check({ code: formed(1, '{}', "start() { throw new Error('no table') }") })
      assert.deepEqual([report.ok, kinds(report)], [false, ['broken start']])
    })
  })

  it('pack refuses a form that breaks a law on the values that the check stores', async () => {
    await project.release({ code: PARCELS })
    const form = GRAMS_FORM.replace('kg * 1000', 'kg * 100').replace(/,\s+examples: .*/, ' } }')
    await project.write({ code: formed(1, form, IN_GRAMS) })
    const { code, error } = await project.run('pack', '--effort', 'short')
    assert.equal(code, 1)
    assert.match(error, /^difference: Store: its form breaks a law .*from\(to\(n\), n\) must be n/m)
  })

  it('shows the error of a method that rejects every generated call, and uses its examples', async () => {
    const code = classOf(
      { book: 'mutator', last: 'observer' },
      `book(day: string): void { if (!/^\\d{4}-/.test(day)) throw new Error('bad date'); this.state.put('day', day) }
      last(): string | null { return this.state.get('day') ?? null }`
    )
    await project.release({ code })
    await project.write({ code, fields: "past: 'subtype'" })
    assert.match((await project.run('check')).out, /not checked: book .*"bad date"\n.*examples: \{ book: /)
    assert.deepEqual(
      gaps(await project.check({ code, fields: "past: 'subtype', examples: { book: [['2026-12-31']] }" })),
      []
    )
  })

  it('a change in replaced code fails until it is declared, unless --no-strict is set', async () => {
    await project.release({ code: LINES })
    const code = LINES.replace('text])', 'text.toLowerCase()])')
    await project.write({ code, fields: "past: 'subtype'" })
    const packed = await project.run('pack', '--no-strict')
    assert.equal(packed.code, 0)
    assert.match(packed.out, /^difference: Store: lines\(\)@1 .*add\(Ann\)@1.*changes: \['lines'\]/ms)
    const refused = await project.run('pack', '--effort', 'short')
    assert.equal(refused.code, 1)
    assert.match(refused.error, /^ +STEP +ON ONE PEER/m)
    const report = await project.check({ code, fields: "past: 'subtype', changes: ['add']" })
    assert.deepEqual([report.ok, report.findings, report.intended], [true, [], ['add']])
    await project.write({ code, fields: "past: 'subtype', changes: ['ad']" })
    assert.match((await project.run('pack')).error, /^upstart: Malformed: /)
  })

  it('a conversion that throws on generated input is a warning', async () => {
    await project.release({ code: PARCELS })
    const picky = GRAMS_FORM.replace(
      '=> ({ ...rest, grams',
      "=> rest.city !== 'Oslo' ? rest.zip.code : ({ ...rest, grams"
    )
    const report = await project.check({ code: formed(1, picky, IN_GRAMS) })
    assert.deepEqual([report.ok, kinds(report)], [true, ['warning conversion']])
    assert.match(report.verdict, /^inconclusive/)
  })

  it('methods that loop, wait or write outside are named, and the others are compared', async () => {
    const outside = project.path('outside.txt')
    const methods = {
      spin: 'observer',
      wait: 'observer',
      ask: { kind: 'observer', concurrent: true } as any,
      save: 'mutator',
      add: 'mutator',
      lines: 'observer'
    } as const
    const code = classOf(
      methods,
      `static calls = { Store: 1 }
      spin(): void { for (;;); }
      wait(): Promise<void> { return new Promise(() => {}) }
      ask(): Promise<unknown> { return this.context.call('Store', 'lines', []) }
      save(): void { writeFileSync(${JSON.stringify(outside)}, '') }
      add(text: string): void { this.state.put('lines', [...this.lines(), text]) }
      lines(): string[] { return this.state.get('lines') ?? [] }`,
      "import { writeFileSync } from 'node:fs'"
    )
    await project.release({ code })
    const report = await project.check({ code: formed(1, '{}') })
    assert.deepEqual([report.ok, report.findings], [true, []])
    assert.deepEqual(gaps(report), ['save@1', 'spin@1', 'wait@1', 'save@2', 'spin@2', 'wait@2'])
    assert.ok(report.compared > 0)
    assert.equal(existsSync(outside), false)
  })

  it('Q44: a call of a method that the called version lacks is wrong, and the report notes the outdated number in "calls"', async () => {
    const calling = (method: string, version: number) =>
      classOf(
        { tell: 'observer', ping: 'observer', [method]: 'observer' },
        `static calls = { Store: ${version} }
        ping(): void {}
        pong(): void {}
        async tell(): Promise<void> { for (const _ of this.context.members()) await this.context.call('Store', '${method}', []) }`
      )
    await project.release({ code: calling('ping', 1) })
    const report = await project.check({ code: calling('pong', 1), fields: "past: 'subtype'" })
    assert.deepEqual([report.ok, kinds(report)], [false, ['broken peer call']])
    assert.match(report.notes.join(), /at version 1, which lacks pong\. .*Store: 2/)
    assert.deepEqual((await project.check({ code: calling('pong', 2), fields: "past: 'subtype'" })).notes, [])
  })

  it('the report names the adapter or the migration behind a difference, and pack warns of it', async () => {
    await project.release({ code: LINES })
    const future = classOf(
      { add: 'mutator', lines: 'observer' },
      'add(text) { return this.context.delegate.append(text) }\nlines() { return this.context.delegate.lines() }'
    )
    const files = { 'future.ts': future, 'convert.ts': converting('lines') }
    const { findings } = await project.check({ code: SAME, fields: "past: 'subtype', future: './future.ts'", files })
    assert.match(findings[0]!.fix!, /look at add in the future adapter for callers of version 2/)
    const code = LINES.replaceAll("('lines'", "('log'")
    await project.write({ code, fields: "past: 'subtype', transform: './convert.ts'" })
    const packed = await project.run('pack', '--no-strict')
    assert.equal(packed.code, 0)
    assert.match(
      packed.out,
      /look at the migration \("transform"\) of version 2.*^warning: .* packed despite 2 differences/ms
    )
  })

  it('a run that compared nothing says so in its verdict', async () => {
    await project.release({ code: LINES })
    const report = await project.check({ code: SAME })
    assert.deepEqual([report.ok, report.compared], [true, 0])
    assert.match(report.verdict, /^inconclusive: no responses were compared/)
  })
})
