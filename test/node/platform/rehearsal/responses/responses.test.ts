/** SPEC Q34: which differences between responses are findings, and which are not. */
import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import type { Sample } from '../../../../../node/peer/daemon/sampling/samples.ts'
import {
  applyDeclarations,
  declarationFor,
  findingId,
  type Moment,
  summarize
} from '../../../../../node/platform/rehearsal/findings.ts'
import { Evidence, mergePhases, type Phase } from '../../../../../node/platform/rehearsal/replay/evidence.ts'
import type { Observation, Round } from '../../../../../node/platform/rehearsal/replay/player.ts'
import { compareRounds } from '../../../../../node/platform/rehearsal/responses/responses.ts'

const request = (method: string, target: string): Sample => ({
  id: target,
  class: 'A',
  version: 1,
  method,
  target,
  headers: [],
  status: 200,
  given: {}
})
const GET = request('GET', '/orders/17?full=1')

/** A string is sent as it is, and any other value as JSON. */
function response(value: unknown, status = 200): Observation {
  const bytes = Buffer.from(typeof value === 'string' ? value : JSON.stringify(value))
  const body = { bytes, digest: hash('sha256', bytes) }
  const headers = String(value).startsWith('<') ? { 'content-type': 'text/xml' } : {}
  return {
    outcome: status < 400 ? 'success' : 'refusal',
    status: String(status),
    hasFailed: status >= 500,
    body,
    headers
  }
}

function findingsOf(old: Observation[], now: Observation, subtypes: number[] = []) {
  const [first, ...rounds] = [now, ...old].map((one): Round => new Map([[GET, one]]))
  return compareRounds({ old: rounds, now: first!, after: 'upgrade', subtypes }).findings.map(({ finding }) => finding)
}

const halting = (old: unknown[], now: unknown, subtypes?: number[]): string[] =>
  findingsOf(
    old.map((one) => response(one)),
    response(now),
    subtypes
  ).flatMap(({ kind, fields, halts }) => (halts ? [[kind, ...fields].join(' ')] : []))

const items = (...ids: number[]) => ids.map((id) => ({ id }))

describe('the comparison of responses', () => {
  for (const [what, old, now] of [
    ['white space and the order of fields', ['{"a": 1.0, "b": 2}'], '{"b":2,"a":1}'],
    ['floating-point rounding', [{ sum: 0.1 + 0.2 }], { sum: 0.3 }],
    [
      'a time',
      [
        { at: 1, n: 5 },
        { at: 3, n: 5 }
      ],
      { at: 2, n: 5 }
    ],
    [
      'random ids in a shuffled list',
      [
        [
          { id: 'p', n: 1 },
          { id: 'q', n: 2 }
        ],
        [
          { id: 'r', n: 2 },
          { id: 's', n: 1 }
        ]
      ],
      [
        { id: 't', n: 2 },
        { id: 'u', n: 1 }
      ]
    ],
    ['random ids as keys', [{ '1-a': { n: 1 } }, { '2-b': { n: 1 } }], { '3-c': { n: 1 } }],
    [
      'an unsorted list whose order is stable within a version',
      [items(3, 1, 7, 2, 9, 5, 4)],
      items(1, 2, 3, 4, 5, 7, 9)
    ],
    ['a short list that may be sorted by chance', [items(1, 2, 3)], items(2, 1, 3)],
    ['a request id in XML', ['<R><Id>1</Id><N>5</N></R>', '<R><Id>2</Id><N>5</N></R>'], '<R><N>5</N><Id>3</Id></R>']
  ] as [string, unknown[], unknown][])
    it(`ignores ${what}`, () => assert.deepEqual(halting(old, now), []))

  for (const [what, old, now, found] of [
    [
      'a value next to a time',
      [
        { at: 1, n: 5 },
        { at: 3, n: 5 }
      ],
      { at: 2, n: 500 },
      'response n'
    ],
    [
      'a value in a shuffled list',
      [{ all: items(1, 2) }, { all: items(2, 1) }],
      { all: items(2, 3) },
      'response all[].id'
    ],
    ['a number that became a string', [{ n: 5 }], { n: '5' }, 'response n'],
    ['an additional field', [{ n: 5 }], { n: 5, hash: 'x' }, 'response hash'],
    ['a large integer that was rounded', ['{"id":9007199254740993}'], '{"id":9007199254740992}', 'response id'],
    [
      'values that moved to other items',
      [
        [
          { a: 1, b: 1 },
          { a: 2, b: 2 }
        ]
      ],
      [
        { a: 1, b: 2 },
        { a: 2, b: 1 }
      ],
      'response'
    ],
    ['a sorted list that is reversed', [items(1, 2, 3, 4, 5, 6)], items(6, 5, 4, 3, 2, 1), 'order [].id'],
    [
      'a value in XML',
      ['<R><Id>1</Id><N>5</N></R>', '<R><Id>2</Id><N>5</N></R>'],
      '<R><Id>3</Id><N>6</N></R>',
      'response N[]'
    ],
    ['plain text', ['19.99 EUR'], '1999 EUR', 'response']
  ] as [string, unknown[], unknown, string][])
    it(`finds ${what}`, () => assert.deepEqual(halting(old, now), [found]))

  it('lets a subtype add a field, but not remove one', () => {
    assert.deepEqual(halting([{ n: 5 }], { n: 5, more: 1 }, [1]), [])
    assert.deepEqual(halting([{ n: 5, more: 1 }], { n: 5 }, [1]), ['response more'])
  })

  it('halts for a new failure, and only reports a new success', () => {
    const kinds = (old: number[], now: number) =>
      findingsOf(
        old.map((status) => response({ status }, status)),
        response({}, now)
      ).map(({ kind, halts }) => [kind, halts])
    assert.deepEqual(kinds([200], 404), [['fails', true]])
    assert.deepEqual(kinds([409], 201), [['succeeds', false]])
    assert.deepEqual(kinds([400], 500), [['fails', true]])
    assert.deepEqual(kinds([404], 404), [], 'error messages may be reworded')
    assert.deepEqual(kinds([200, 503], 503), [], 'the old version fails at times')
  })

  it('accepts the declaration that it suggests, and still finds other fields', () => {
    const [finding] = findingsOf([response({ total: { net: 1 }, tax: 1 })], response({ total: { net: 2 }, tax: 2 }))
    assert.equal(declarationFor(finding!), "changes: ['GET /orders/* total.net', 'GET /orders/* tax']")
    const open = (...changes: string[]) => {
      const { halts, fields } = applyDeclarations(finding!, { changes, loses: [] })
      return halts ? fields : []
    }
    assert.deepEqual(open('GET /orders/* total.net', 'GET /orders/* tax'), [])
    assert.deepEqual(open('GET /orders/*'), [])
    assert.deepEqual(open('GET /orders/* total'), ['tax'])
    assert.deepEqual(open('GET /orders', 'POST /orders/*', 'GET /orders/* t'), ['total.net', 'tax'])
  })

  it('accepts random ids of the new version after a write, but not in the existing data', () => {
    const POST = request('POST', '/orders')
    const PATCH = request('PATCH', '/orders/2')
    const version = { links: [], needs: undefined }
    const declared = { changes: [], loses: [] }
    const evidence = new Evidence({ old: version, next: version, rollback: undefined, declared, isIsolated: true })
    const writes = (id: unknown, status: number): Round =>
      new Map([
        [POST, response({ id })],
        [PATCH, response({}, status)]
      ])
    const read = (id: unknown): Round => new Map([[GET, response({ id })]])
    evidence.old.reads.push(read(1))
    evidence.old.writes.push(writes(2, 200))
    evidence.old.rereads.push(read(2))
    evidence.add('upgrade', 'reads', read('r'))
    evidence.add('upgrade', 'writes', writes('p', 404))
    evidence.add('upgrade', 'rereads', read('p'))
    const phases = () => evidence.judge().responses.flatMap(({ finding, phase }) => (finding.halts ? [phase] : []))
    assert.deepEqual(phases(), ['reads', 'writes', 'writes', 'rereads'])
    Object.assign(evidence.repeated, { writes: writes('q', 404), rereads: read('q') })
    assert.deepEqual(phases(), ['reads'])
  })

  it('stops comparing after a write that only the new version accepts', () => {
    const POST = request('POST', '/orders')
    const judged = (status: number) => {
      const version = { links: [], needs: undefined }
      const declared = { changes: [], loses: [] }
      const evidence = new Evidence({ old: version, next: version, rollback: undefined, declared, isIsolated: true })
      evidence.old.writes.push(new Map([[POST, response({}, status)]]))
      evidence.old.rereads.push(new Map([[GET, response({ n: 1 })]]))
      evidence.add('upgrade', 'writes', new Map([[POST, response({}, 201)]]))
      evidence.add('upgrade', 'rereads', new Map([[GET, response({ n: 2 })]]))
      const { responses, gaps } = evidence.judge()
      return [responses.map(({ finding }) => finding.kind), gaps.length]
    }
    assert.deepEqual(judged(201), [['response'], 0])
    assert.deepEqual(judged(409), [['succeeds'], 1])
  })
})

describe('Q41 the comparison of numbers', () => {
  const findingsFor = (was: string, now: string) => findingsOf([response(`{"n":${was}}`)], response(`{"n":${now}}`))

  for (const [was, now] of [
    ['1234.123456789012345678', '1234.1234567890124'],
    ['0.10000000000000000001', '0.10000000000000000002'],
    ['1234567890.123', '1234567890.124'],
    ['0.1234567890123', '0.1234567890124'],
    ['1700000000.123456', '1700000000.123'],
    ['1e-10', '0'],
    ['1.2345678901234568e-12', '0'],
    ['1e400', '1e401']
  ] as const)
    it(`halts if ${was} becomes ${now}`, () =>
      assert.partialDeepStrictEqual(findingsFor(was, now), [{ kind: 'response', fields: ['n'], halts: true }]))

  for (const [was, now, why] of [
    ['2.0', '2', /written differently/],
    ['1E+2', '100', /written differently/],
    ['1234.1234567890123456780', '1234.123456789012345678', /written differently/],
    ['0.30000000000000004', '0.3', /last digits/],
    ['1234.5600000000231', '1234.56', /last digits/],
    ['5.551115123125783e-17', '0', /last digits/]
  ] as const)
    it(`reports that ${was} becomes ${now}, but does not halt`, () => {
      const [finding, ...others] = findingsFor(was, now)
      assert.deepEqual([finding!.halts, finding!.fields, others], [false, ['n'], []])
      assert.match(summarize(finding!), why)
      assert.ok(finding!.examples[0]!.includes(`returns ${now} in n, but returned ${was} `))
    })

  it('lets no rounding error hide a wrong or a moved value', () => {
    const rows = (...prices: number[]) => prices.map((price, id) => ({ id, price }))
    assert.deepEqual(halting([rows(0.1 + 0.2, 5, 7)], rows(0.3, 5, 8)), ['response [].price'])
    assert.deepEqual(halting([rows(0.1 + 0.2, 5, 7)], rows(0.3, 7, 5)), ['response'])
    assert.deepEqual(halting([rows(0.1 + 0.2, 0.3)], rows(0.3, 0.1 + 0.2)), [])
  })
})

describe('Q34 a place that varies in one comparison', () => {
  const POST = request('POST', '/orders')

  /** @param old the responses of the old version in each of its runs, before and after the writes */
  function judge(old: Record<'reads' | 'rereads', Observation[]>, after: Moment, phase: Phase, now: Observation) {
    const version = { links: [], needs: undefined }
    const declared = { changes: [], loses: [] }
    const evidence = new Evidence({ old: version, next: version, rollback: version, declared, isIsolated: true })
    const writes: Round = new Map([[POST, response({})]])
    evidence.old.writes.push(writes)
    for (const name of ['reads', 'rereads'] as const)
      for (const one of old[name]) evidence.old[name].push(new Map([[GET, one]]))
    for (const moment of ['upgrade', 'rollback'] as const) evidence.add(moment, 'writes', writes)
    evidence.add(after, phase, new Map([[GET, now]]))
    const { responses, ignored } = evidence.judge()
    return { found: mergePhases(responses).map(({ kind, fields }) => [kind, ...fields].join(' ')), ignored }
  }
  const aged = (minutes: number[], total = 5) => response({ total, ages: minutes.map((one) => `${one} minutes ago`) })
  const LATER = [
    ['upgrade', 'rereads'],
    ['rollback', 'rereads'],
    ['rollback', 'restarted']
  ] as const

  for (const [after, phase] of LATER)
    it(`is ignored in the phase "${phase}" after the ${after}, unlike its neighbours`, () => {
      const old = { reads: [aged([1]), aged([4])], rereads: [aged([0]), aged([0])] }
      assert.deepEqual(judge(old, after, phase, aged([2])), { found: [], ignored: ['GET /orders/* ages[]'] })
      assert.deepEqual(judge(old, after, phase, aged([2], 500)).found, ['response total'])
      assert.deepEqual(judge(old, after, phase, aged([2, 2])).found, ['response ages[]'])
    })

  it('includes the new item of a list after the rollback, but not an item that never varied', () => {
    const old = { reads: [aged([1, 90]), aged([4, 90])], rereads: [aged([0, 1, 90]), aged([0, 4, 90])] }
    assert.deepEqual(judge(old, 'rollback', 'restarted', aged([2, 3, 90])).found, [])
    assert.deepEqual(judge(old, 'rollback', 'restarted', aged([2, 3, 91])).found, ['response ages[]'])
  })

  it('does not hide a change of the existing data if only the written values vary', () => {
    const old = { reads: [aged([90]), aged([90])], rereads: [aged([90, 0]), aged([90, 1])] }
    assert.deepEqual(judge(old, 'upgrade', 'reads', aged([30])).found, ['response ages[]'])
  })

  it('includes a page, a header, a status and an order', () => {
    const page = (text: string) => ({ ...response(`<p>${text} minutes ago`), headers: { 'content-type': 'text/html' } })
    const moved = (location: string) => ({ ...response({}), headers: { location } })
    const sorted = response(items(1, 2, 3, 4, 5, 6))
    const reversed = response(items(6, 5, 4, 3, 2, 1))
    for (const [usual, other] of [
      [page('0'), page('2')],
      [moved('/a'), moved('/b')],
      [response({}), response({}, 503)],
      [sorted, reversed]
    ] as const) {
      const judgeWith = (control: Observation) =>
        judge({ reads: [usual, control], rereads: [usual, usual] }, 'rollback', 'restarted', other).found.length
      assert.deepEqual([judgeWith(usual), judgeWith(other)], [1, 0])
    }
  })
})

describe('L24 the id of a changed response', () => {
  it('differs for each set of fields and for each status', () => {
    const old = [response({ label: 'a', total: 1 })]
    const ids = [
      response({ label: 'b', total: 1 }),
      response({ label: 'a', total: 2 }),
      response({ label: 'b', total: 2 }),
      response('gone'),
      ...[201, 302, 404, 500].map((status) => response({}, status))
    ].map((now) => findingId('Shop', findingsOf(old, now)[0]!))
    assert.equal(new Set(ids).size, ids.length)
    assert.equal(findingId('Shop', findingsOf(old, response({ total: 1, label: 'c' }))[0]!), ids[0])
    assert.match(summarize(findingsOf(old, response({}, 404))[0]!), /failed instead of succeeding .*\(now 404\)$/)
  })
})
