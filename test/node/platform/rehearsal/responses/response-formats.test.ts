/** SPEC Q34: pages, tables, text, headers and operations. Only what varies is ignored, and whatever is ignored is listed. */
import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import * as fc from 'fast-check'
import { parseRequests, type RecordedRequest } from '../../../../../node/base/http/recorded-request.ts'
import { routeOf } from '../../../../../node/peer/daemon/sampling/samples.ts'
import { withPublicNames } from '../../../../../node/platform/rehearsal/public-names.ts'
import {
  type Observation,
  Player,
  type Round,
  type Target
} from '../../../../../node/platform/rehearsal/replay/player.ts'
import { type ComparisonInit, compareRounds } from '../../../../../node/platform/rehearsal/responses/responses.ts'

const GET: RecordedRequest = {
  id: '1',
  class: 'A',
  version: 1,
  method: 'GET',
  target: '/a',
  headers: [],
  status: 200,
  given: {}
}

function response(text: string, type = 'text/html', headers = {}): Observation {
  const body = { bytes: Buffer.from(text), digest: hash('sha256', text) }
  return { outcome: 'success', status: '200', body, headers: { 'content-type': type, ...headers } }
}

function compare(old: Observation[], now: Observation, init: Partial<ComparisonInit> = {}) {
  const roundOf = (one: Observation): Round => new Map([[GET, one]])
  const result = compareRounds({ old: old.map(roundOf), now: roundOf(now), after: 'upgrade', subtypes: [], ...init })
  const findings = result.findings.map(({ finding }) => finding)
  return {
    findings,
    halts: findings.flatMap(({ halts, fields }) => (halts ? [fields.join(' ')] : [])),
    gaps: result.notCompared.map(({ element }) => element)
  }
}

const table = (...rows: string[]) =>
  `<table>${rows.map((row) => `<tr><td>${row.replaceAll(' ', '<td>')}`).join('')}</table>`

describe('Q40 the comparison of forms', () => {
  const form = (action: string, ...names: string[]) =>
    `<form action="${action}">${names.map((name) => `<input name="${name}">`).join('')}</form>`
  const lostIn = (old: string[], now: string, comparesForms = true): string[] =>
    compare(
      old.map((one) => response(one)),
      response(now),
      { comparesForms }
    ).findings.flatMap(({ kind, fields }) => (kind === 'field lost' ? fields : []))

  for (const [what, old, now, lost] of [
    ['a missing field', [form('/a', 'city', 'zip')], form('/a', 'city'), ['zip']],
    [
      'a field that only another form keeps',
      [form('/a', 'token') + form('/b', 'token')],
      form('/a', 'token') + form('/b'),
      ['token']
    ],
    ['a field that has left its form', [form('/a', 'zip')], `${form('/a')}<input name="zip">`, ['zip']],
    ['a missing form', [form('/a', 'zip')], '<p>Closed', ['zip']],
    ['no loss in a new field or another order', [form('/a', 'city', 'zip')], form('/a', 'zip', 'note', 'city'), []],
    ['no loss in another action', [form('/a', 'zip')], form('/b', 'zip'), []],
    ['no loss in a shorter list', [form('/a', 'item-1', 'item-2') + form('/a/2', 'item-2')], form('/a', 'item-1'), []],
    ['no loss in a random name', [form('/a', 'abc'), form('/a', 'xyz')], form('/a', 'pqr'), []]
  ] as const)
    it(`finds ${what}`, () => assert.deepEqual(lostIn([...old], now), lost))

  it('tells a hidden field that was only renamed from a lost one', () => {
    const hidden = (...fields: string[]) =>
      `<form>${fields.map((one) => `<input type="hidden" name="${one.replace('=', '" value="')}">`).join('')}</form>`
    const kindsOf = (old: string, now: string) =>
      compare([response(old)], response(now), { comparesForms: true })
        .findings.filter(({ halts }) => halts)
        .map(({ kind }) => kind)
    assert.deepEqual(kindsOf(hidden('$ID_ab') + hidden('$ID_cd'), hidden('$ID_ef') + hidden('$ID_fa')), [
      'field renamed'
    ])
    assert.deepEqual(kindsOf(hidden('a=1', 'b=1'), hidden('c=1')), ['response', 'field lost', 'field renamed'])
    assert.deepEqual(kindsOf(hidden('order=7'), hidden('campaign=x')), ['response', 'field lost'])
    assert.deepEqual(kindsOf(form('/a', 'zip'), form('/a', 'code')), ['response', 'field lost'])
  })

  it('has no such finding for a numbered directory', () => {
    assert.deepEqual(lostIn([form('/a', 'zip')], form('/a'), false), [])
  })
})

describe('the comparison of pages', () => {
  for (const [what, was, now] of [
    ['a new link and a script', '<p>Tea', '<p>Tea | <a href="/b">More</a><script src="b.js"></script>'],
    ['parentheses', '<p>Balance: 5.00', '<p>Balance: (5.00)'],
    ['a dash between values', '<p>Tea - €5', '<p>Tea<p>€5'],
    ['another attribute', '<p data-id=1>Tea', '<p data-id=2>Tea'],
    ['a new column', table('Tea 5', 'Milk 7'), table('Tea 9 5', 'Milk 9 7')],
    ['cards instead of a table', '<table><tr><th>Price<tr><td>5</table>', '<div class="card">5</div>'],
    ['markup within a phrase', '<p>Price: 5 EUR', '<p><i>Price</i> <b>5</b>&nbsp;EUR'],
    ['less markup within a phrase', '<p>€<b>5</b>', '<p>&euro;5'],
    [
      'another footer and label',
      '<label>Mail</label><footer>2026</footer>',
      '<label>Email</label><footer>2027</footer>'
    ],
    ['rows in another order', table('1 5', '2 7'), table('2 7', '1 5')],
    ['another kind of control', '<input name="a" value="x>y">', '<textarea name="a">\nx&gt;y</textarea>']
  ] as const)
    it(`only notes ${what}`, () =>
      assert.deepEqual(
        compare([response(was)], response(now)).findings.map(({ kind, halts }) => [kind, halts]),
        [['presentation', false]]
      ))

  for (const [what, was, now, fields] of [
    ['a lost sign before markup', '<p>-<b>5</b>', '<p><b>5</b>', 'p.b'],
    ['a lost sign before a currency', '<p>- €5', '<p>€5', 'p'],
    ['swapped cells', table('Tea 5 90'), table('Tea 90 5'), 'table.tr.td[2] table.tr.td[3]'],
    ['swapped amounts', '<p>A<p>EUR 5<p>B<p>EUR 90', '<p>A<p>EUR 90<p>B<p>EUR 5', 'p'],
    ['the heading of a row', '<table><tr><th>Zoë<td>5', '<table><tr><th>Zo?<td>5', 'table.tr.th[1]'],
    ['a move next to a change', table('A 5 x', 'B 7 x'), table('A 7 y', 'B 5 y'), 'table.tr.td[3] table.tr.td[2]'],
    ['a negated value', '<p>paid', '<p>not paid', 'p'],
    ['a wrong value in new markup', '<p>5 EUR', '<div><b>500</b> EUR', 'p'],
    ['a missing row', table('Tea', 'Tea'), table('Tea'), 'table.tr.td[1]'],
    ['values in the wrong rows', table('Tea 5', 'Milk 7'), table('Tea 7', 'Milk 5'), 'table.tr.td[2]'],
    ['swapped numbers', '<p>Net: 5<p>Gross: 7', '<p>Net: 7<p>Gross: 5', 'p'],
    ['a number in the navigation', '<nav>Cart (3)</nav>', '<nav>Cart (0)</nav>', 'nav'],
    [
      'another selection',
      '<select name=a><option selected>x<option>y',
      '<select name=a><option>x<option selected>y',
      'select.a'
    ],
    ['a cleared checkbox', '<input type=checkbox name=a checked>', '<input type=checkbox name=a>', 'input.a'],
    ['another target of a form', '<form action="/a">', '<form action="/b">', 'form.action'],
    ['a value that is now in a comment', '<p>5', '<!-- <p>5 -->', 'p']
  ] as const)
    it(`halts for ${what}`, () => assert.deepEqual(compare([response(was)], response(now)).halts, [fields]))

  const form = (token: string, price: string) =>
    response(`<input name=csrf value=${token}><input name=price value=${price}>`)
  const old = [form('p', '19.99'), form('q', '19.99')]

  it('ignores the value of a token, but neither its absence nor another input', () => {
    const { halts, gaps } = compare(old, form('r', '1999'))
    assert.deepEqual([halts, gaps], [['input.price'], ['input.csrf']])
    assert.deepEqual(compare(old, form('r', '19.99')).findings, [])
    assert.deepEqual(compare(old, response('<input name=price value=19.99>')).halts, ['input.csrf.name'])
  })

  it("masks users' data in the names of controls and operations", async () => {
    const [finding] = compare([response('<input name=zoe value=1>')], response('<input name=zoe>')).findings
    const [named] = await withPublicNames([{ ...finding!, subject: 'POST /form#zoe' }], [])
    assert.deepEqual([named!.subject, named!.fields], ['POST /form#*', ['input.*']])
  })
})

describe('the comparison of other responses', () => {
  for (const [what, type, was, now, halts] of [
    [
      'swapped prices',
      'xml',
      '<i><n>A</n><p>5</p></i><i><n>B</n><p>9</p></i>',
      '<i><n>A</n><p>9</p></i><i><n>B</n><p>5</p></i>',
      ['']
    ],
    ['a new element', 'xml', '<i><n>A</n></i>', '<i><n>A</n><p>9</p></i>', []],
    ['a move next to a change', 'json', '{"v":1,"l":[[1,2],[3,4]]}', '{"v":2,"l":[[1,4],[3,2]]}', ['v $']],
    ['a first field', 'json', '{"m":{}}', '{"m":{"a":1}}', []],
    ['a new column with a year', 'csv', 'a,b\n1,2', 'a,2024 total,b\n1,3,2', []]
  ] as const)
    it(`judges ${what} in the ${type} of a subtype`, () =>
      assert.deepEqual(
        compare([response(was, `text/${type}`)], response(now, `text/${type}`), { subtypes: [1] }).halts,
        halts
      ))

  it('names a wrong body next to a header', () =>
    assert.deepEqual(compare([response('a', 'text/plain')], response('b', 'text/x')).halts, ['header.content-type $']))

  it('shows the positions of cells, but no other numbers', async () => {
    const [finding] = compare([response('a')], response('b')).findings
    const [named] = await withPublicNames([{ ...finding!, fields: ['tr.td[2]', 'rows[].column3', 'zoe[7]'] }], [])
    assert.deepEqual(named!.fields, ['tr.td[2]', 'rows[].column3', '*[*]'])
  })

  it('keeps other differences if a body is too deeply nested', () => {
    const { halts, gaps } = compare([response('[]', 'text/json')], response('['.repeat(20_000) + ']'.repeat(20_000)))
    assert.deepEqual([halts, gaps], [['header.content-type'], [undefined]])
  })

  it('lets a subtype add a column to CSV, and any version change a style sheet', () => {
    const [was, now] = ['name,price\r\n"a,""b",5\r\n', 'name,size,price\r\n"a,""b",1,5\r\n'].map((one) =>
      response(one, 'text/csv')
    )
    assert.deepEqual(compare([was!], now!, { subtypes: [1] }).halts, [])
    assert.deepEqual(compare([was!], now!).halts, ['heading.size rows[].size'])
    assert.deepEqual(compare([response('a{}', 'text/css')], response('b{}', 'text/css')).halts, [])
  })

  it('compares Location, Link and Content-Type by their meaning', () => {
    const old = [response('1', 'application/json', { location: '/a', link: '</2>; rel="next", </9>; rel="last"' })]
    const alike = { location: '/a', link: '</9>;rel=last,</2>;rel=next' }
    assert.deepEqual(compare(old, response('1', 'application/json; charset=UTF-8', alike)).halts, [])
    assert.deepEqual(compare(old, response('1', 'text/plain', { location: '/b' })).halts, [
      'header.content-type header.location header.link'
    ])
    const [first, second, third] = ['/p', '/q', '/r'].map((location) => response('', 'text/html', { location }))
    assert.deepEqual(compare([first!, second!], third!), { findings: [], halts: [], gaps: ['header.location'] })
    assert.deepEqual(compare([first!, second!], response('')).halts, ['header.location'])
  })

  it('gives each operation a route of its own', () => {
    const rpc = (method: string) => ({ jsonrpc: '2.0', method })
    for (const [body, operation] of [
      [rpc('now'), '#now'],
      [[rpc('now'), rpc('balance')], '#balance+now'],
      [{ operationName: 'B', query: 'query A { a } query B { b }' }, '#B'],
      [{ query: 'fragment F on T { x } query Cart($id: ID) { cart { ...F } }' }, '#Cart'],
      [{ query: '{ mine: user(where: { name: "Zoe }" }) { id } }' }, '#user'],
      [{ method: 'card', query: 'green tea' }, '']
    ])
      assert.equal(routeOf({ ...GET, method: 'POST', body: JSON.stringify(body) }), `POST /a${operation}`)
    assert.equal(routeOf({ ...GET, target: '/a?query=%7Bnow%7D' }), 'GET /a#now')
  })

  it('reads a last recorded request that has no line break', () =>
    assert.deepEqual(parseRequests(JSON.stringify(GET), 'file'), [GET]))

  it('replays a conditional request as it came, and fetches the body behind a 304', async () => {
    let status = 304
    await using server = createServer(({ headers }, sent) =>
      sent.writeHead(headers['if-none-match'] ? status : 200).end('a')
    )
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const process = { connect: async () => connect((server.address() as AddressInfo).port, '127.0.0.1') }
    const target = { process, links: [{ className: 'A', version: 1 }], outwardCalls: () => 0, check: () => undefined }
    const sample = { ...GET, headers: Object.entries({ host: 'a', 'If-None-Match': '"7"' }) }
    const play = async () => (await new Player([], {}).play(target as unknown as Target, [sample])).get(sample)!
    assert.equal(String((await play()).body!.bytes), 'a')
    const unmodified = await play()
    assert.deepEqual(compare([unmodified], unmodified).gaps, [])
    status = 200
    assert.deepEqual(compare([await play()], unmodified).gaps, ['header'])
    status = 500
    assert.equal((await play()).status, '500')
  })
})

describe('one change at a random place in a response with varying values', () => {
  /** Each way to show a value returns its markup, and the end of its path. */
  const MARKUP: ((value: string, at: number) => [string, string])[] = [
    (value) => [`<span>${value}</span>`, 'span'],
    (value) => [`<p>Total: <b>${value}</b></p>`, 'p.b'],
    (value) => [`<a href="/${value}">open</a>`, 'a.href'],
    (value, at) => [`<input name="f${at}" value="${value}">`, `input.f${at}`],
    (value, at) => [`<textarea name="f${at}">${value}</textarea>`, `textarea.f${at}`]
  ]
  const ROWS = [
    ['<tr><td>', '<td>', '</tr>'],
    ['<li>', '', '</li>'],
    ['<div>', '<br>', '</div>']
  ] as const
  type Cell = { value: string; style: number }
  const markup = ({ value, style }: Cell, at: number) => MARKUP[style]!(value, at)
  const nested = ({ value, style }: Cell) => [value, [value], { inner: value }][style % 3]
  const join = (rows: Cell[][], by: string) => rows.map((row) => row.map(({ value }) => value).join(by)).join('\n')
  const FORMATS: Record<string, { write(rows: Cell[][]): string; place(cell: Cell, at: number): string }> = {
    'text/html': {
      write: (rows) =>
        rows
          .map((row) => {
            const [open, between, close] = ROWS[row[0]!.style % 3]!
            return open + row.map((cell, at) => markup(cell, at)[0]).join(between) + close
          })
          .join(''),
      place: (cell, at) => markup(cell, at)[1]
    },
    'application/json': {
      write: (rows) =>
        JSON.stringify(rows.map((row) => Object.fromEntries(row.map((cell, at) => [`f${at}`, nested(cell)])))),
      place: ({ style }, at) => `[].f${at}${['', '[]', '.inner'][style % 3]}`
    },
    'text/csv': { write: (rows) => `f0,f1,f2,f3\n${join(rows, ',')}`, place: (_, at) => `rows[].f${at}` },
    'text/plain': { write: (rows) => join(rows, ' '), place: () => '[]' }
  }
  const cells = fc.record({ number: fc.nat(9), style: fc.nat(4), varies: fc.constantFrom(false, false, true) })
  const grids = fc.array(fc.array(cells, { minLength: 1, maxLength: 4 }), { minLength: 1, maxLength: 6 })

  for (const [type, { write, place }] of Object.entries(FORMATS))
    it(`is found in ${type}, unless that very value varies and is listed`, async () => {
      const property = fc.property(grids, fc.nat(), fc.nat(), (grid, y, x) => {
        const row = grid[y % grid.length]!
        const chosen = row[x % row.length]!
        let clock = 1000
        const run = (changed?: typeof chosen) => {
          const textOf = (one: typeof chosen) =>
            `v${one === changed ? (one.number + 1) % 10 : one.varies ? clock++ : one.number}`
          return response(write(grid.map((some) => some.map((one) => ({ ...one, value: textOf(one) })))), type)
        }
        const old = [run(), run()]
        assert.deepEqual(compare(old, run()).findings, [])
        const { halts, gaps } = compare(old, run(chosen))
        if (chosen.varies) assert.ok(gaps.some((one) => one?.endsWith(place({ ...chosen, value: '' }, x % row.length))))
        else assert.equal(halts.length, 1)
      })
      await fc.assert(property, { numRuns: 150 })
    })
})
