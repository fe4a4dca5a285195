/** The matrix of round trips and the trace of outages. */
import assert from 'node:assert/strict'
import { Simulator } from '../../../sim/fleet/simulator.ts'
import type { Scenario } from '../../../sim/scenario.ts'
import type { Enclosed } from '../../../sim/scenario-file/attachments.ts'
import { compile } from '../../../sim/scenario-file/compile.ts'
import { parseInventory } from '../../../sim/scenario-file/inventory.ts'
import { parseOutages } from '../../../sim/scenario-file/outages.ts'
import { parseRoundTrips } from '../../../sim/scenario-file/round-trips.ts'
import { documentSchema } from '../../../sim/scenario-file/schema.ts'

const matrix = (text: string) => parseRoundTrips('rtt.csv', Buffer.from(text))
const trace = (text: string) =>
  parseOutages('t.csv', Buffer.from(text), { startsAt: '2026-03-14 08:00', timezone: 'Europe/Berlin' })
const compiled = (fields: object, files: Partial<Enclosed>, seed = 1): Scenario =>
  compile(
    documentSchema.parse({ peers: 3, groups: { size: 0 }, ...fields }),
    { upgrades: {}, rehearsals: {}, ...files },
    seed
  )

describe('a matrix of round trips', () => {
  const forms = {
    'an empty corner': ',eu,us\neu,10,88.5\nus,90,16',
    'titles and decimal commas': 'Pings\nby;Ann\n\nfrom;EU;US\neu;10;88,5\nus;90;16\nTotal;100;104,5',
    'three decimal places, as from ping': ',eu,us\neu,10.000,88.500\nus,90.000,16.000',
    'other columns, in another order': 'us,note,eu,region\n88.5 ms,new,10ms,eu\n16,,90,us',
    'a unit in the corner': 'rtt (s),eu,us\neu,0.01,0.0885\nus,0.09,0.016',
    exponents: ';eu;us\neu;1,000E+01;8,850E+01\nus;9,000E+01;1,600E+01',
    'a minimum in the corner': 'rtt_min,eu,us\neu,10,88.5\nus,90,16',
    'the form of a list': 'from,to,rtt\neu,eu,10\neu,us,88.5\nus,EU,90\nus,us,16',
    'a list with a title and a unit': 'Pings\nRTT (s);Source;Target\n0,01;eu;eu\n0,0885;eu;us\n0,09;us;eu\n0,016;us;us',
    'a row of units': ',eu (ms),us\n,,s\neu,10,0.0885\nus,90,0.016'
  }
  for (const [form, text] of Object.entries(forms))
    it(`may have ${form}`, () => assert.deepEqual(matrix(text), { eu: { eu: 5, us: 44.25 }, us: { eu: 45, us: 8 } }))

  it('takes no name of a region for a unit or a value', () => {
    for (const [a, b] of [
      ['c', 'd'],
      ['eu_s', 'east_us'],
      ['0', '1'],
      ['NA', 'SA']
    ] as const)
      assert.deepEqual(matrix(`,${a},${b}\n${a},0,2\n${b},2,0`), { [a]: { [b]: 1 }, [b]: { [a]: 1 } })
  })

  for (const [text, message] of [
    [',eu,us\neu,1,-1\nus,1,1', /row 2, column "us": "-1" is not a round trip/],
    [',eu,us\neu,1,2\nusa,2,1', /"usa" has no column/],
    [',eu,us\neu,1,2', /"us" has no row/],
    [',eu\neu,1\neu,2', /already has a row/],
    [',eu\neu,1,5', /more cells/],
    [';eu\neu;1.200', /fraction or thousands/],
    [',eu\neu,"1,200"', /fraction or thousands/],
    ['from,to,rtt\neu,us,90\n\neu,us,91', /row 4, column "to": "us" already has a round trip from "eu"/],
    ['from,to,km\neu,us,90', /from,to,rtt/],
    ['from,to,rtt_min,rtt_avg\neu,us,80,90', /both mean "rtt"/],
    ['sep=,\n,eu\n\neu,"1"" 2', /row 4: a quoted cell is not closed/]
  ] as const)
    it(`is refused with ${message.source}`, () => assert.throws(() => matrix(text), { name: 'Malformed', message }))

  it('is refused if a cell has text after its closing quote', () => {
    const message = /row 2: a cell goes on after its closing quote/
    assert.throws(() => matrix(',eu,us\n"eu" west,2,4\nus,4,0'), { name: 'Malformed', message })
  })

  it('may be a triangle, of which a scenario uses a part', () => {
    const latencies = matrix(',eu,us,asia\neu,-,80,200\nus,,20,\nasia,,,')
    const { places } = compiled({ topology: { kind: 'regions', shares: { eu: 1, us: 2 } } }, { latencies })
    assert.deepEqual(places!.delaysMs.flat(), [5, 40, 40, 10])
    assert.throws(() => compiled({ topology: { kind: 'regions' } }, { latencies }), /between us and asia is missing/)
  })
})

describe('a trace of outages', () => {
  const forms = {
    'units in the cells': 'host,down,up\na,30s,1m30s',
    'units in the header': 'Export\nUp [min];Node ID;why;down_s\n1,5;a;power;30',
    durations: 'host,down,duration\na,2026-03-14 08:00:30,1m',
    'dates with zones': 'host,down_at,up_at\na,2026-03-14T07:00:30.000000Z,2026-03-14 09:01:30+02',
    'local dates': 'host,down,up\na,14.03.2026 8:00:30,2026/03/14 08:01:30',
    'a comment as its header': '# host,down_time,up_time\n#none, so far\na,00:00:30,0:01:30',
    'a zone in its header': 'host,down (UTC),up (UTC)\na,3/14/2026 7:00:30,14 Mar 2026 07:01:30',
    'the day first': 'host,down,duration\na,14/03/2026 08:00:30,1m',
    'AM and PM': 'host,down,up\na,3/14/2026 8:00:30 AM,"Mar 14, 2026, 8:01:30\u202fa.m."',
    'Unix times': 'host,down (s),up (ms)\na,1773471630,1773471690000',
    'overlaps in any order': 'host,down,up\na,60s,90s\na,30s,60s\na,40s,50s',
    'outages before the run': 'host,down,duration\na,2026-03-13,1h\na,2026-03-14 08:00:30,1m'
  }
  for (const [form, text] of Object.entries(forms))
    it(`may have ${form}`, () => assert.deepEqual([...trace(text)], [['a', [{ downMs: 30_000, upMs: 90_000 }]]]))

  for (const [text, message] of [
    ['host,down,up\na,30,90', /row 2, column "down": "30" has no known unit/],
    ['host,up,down\na,30s,90s', /before the host goes down/],
    ['host,start,end\na,30s,90s', /host,down,up/],
    ['host,down,up\na,03/04/2026 08:00,', /the day or with the month/],
    ['host,down,up\na,2026-03-14 13:00 PM,', /unambiguous time/],
    ['host,down,up\na,1s,n/a\na,5s,6s', /without an end/],
    ['host,down,up\na,30s,2026-03-14', /mixes dates/],
    ['host,down,up\n', /no hosts/]
  ] as const)
    it(`is refused with ${message.source}`, () => assert.throws(() => trace(text), { name: 'Malformed', message }))

  it('tells noon from midnight, and follows a change of the clocks', () => {
    const days = '2026-03-15 12:00 AM,2026-03-15 12 PM\na,2026-03-29 1:30 AM,2026-03-29 3:30 am'
    const hours = trace(`host,down,up\na,${days}`)
      .get('a')!
      .flatMap(Object.values)
      .map((ms) => ms / 3_600_000)
    assert.deepEqual(hours, [16, 28, 353.5, 354.5])
  })

  it('is refused if it has too many rows @long', () =>
    assert.throws(() => trace(`host,down,up\n${'a,,\n'.repeat(2_000_000)}`), /more than 2,000,000 rows/))

  for (const start of ['formed', '1s'])
    it(`keeps a peer down for just that time, with "start: ${start}" and another crash`, () => {
      const outages = trace('host,down,up\n1,0s,40s\n2,10s,30s\n2,33s,34s\n2,50s,')
      const faults = [
        { at: '8s', what: 'crash', nodes: [2] },
        { at: '32s', what: 'crash', nodes: [2], down: '8s' }
      ]
      const simulator = new Simulator(
        compiled({ start, faults, upgrades: [{ schedule: 'immediately' }] }, { outages }),
        {}
      )
      const downAt = (seconds: number): number[] => {
        simulator.advance(seconds * 1000)
        return simulator.machines.filter(({ up }) => !up).map(({ index }) => index)
      }
      assert.deepEqual([5, 29, 31, 39, 41, 51].map(downAt), [[1], [1, 2], [1], [1, 2], [], [2]])
      const { converged, violations } = simulator.run()
      assert.deepEqual([converged, violations], [true, []])
    })

  it('sets the clock of a run that has no start of its own', () => {
    const document = documentSchema.parse({})
    const outages = parseOutages('t.csv', Buffer.from('host,down,up\n1,2026-03-14 02:00,'), document)
    const { startsAtMs, faults } = compile(document, { upgrades: {}, rehearsals: {}, outages }, 1)
    assert.deepEqual([startsAtMs, faults[0]!.atMs], [Date.UTC(2026, 2, 14, 2), 0])
  })

  it('follows the names of an inventory, and can be cut off', () => {
    const inventory = parseInventory('i.csv', Buffer.from('name\na\nb\nc'))
    const outages = trace('host,down,up\nc,10s,1h\nb,2m,3m')
    assert.deepEqual(compiled({ outages: { file: 't.csv', until: '1m' } }, { inventory, outages }).faults, [
      { atMs: 10_000, what: 'crash', node: 2, downMs: 50_000, isTraced: true }
    ])
    assert.throws(() => compiled({}, { inventory, outages: trace('host,down,up\nx,1s,2s') }), /no peer "x"/)
  })

  it('gives other names to distinct peers that depend on the seed', () => {
    const outages = trace('host,down,up\na,1s,2s\nb,1s,2s\nc,1s,2s')
    const nodes = (peers: number, seed: number) =>
      compiled({ peers }, { outages }, seed).faults.map((one) => 'node' in one && one.node)
    assert.deepEqual(
      [nodes(3, 1), nodes(2, 1)],
      [
        [0, 1, 2],
        [0, 1]
      ]
    )
    assert.notDeepEqual(nodes(100, 1), nodes(100, 2))
  })
})
