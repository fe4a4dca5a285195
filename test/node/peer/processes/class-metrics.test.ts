/** Tests the counters that a class declares, from its code to the Prometheus output. */
import assert from 'node:assert/strict'
import { mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { futureOf, nextForm, pastOf } from '../../../../node/library/forms/index.ts'
import { ClassCounters } from '../../../../node/peer/dashboard/class-counters.ts'
import { ProcessHost } from '../../../../node/peer/processes/process-host.ts'
import { type Count, MAX_SERIES, metricsFault } from '../../../../src/versions/class-metrics.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { writeSources } from '../../authoring/pack/sets.ts'
import { packVersions } from '../../library/forms/packed-versions.ts'
import { caller, World } from './fixture.ts'

const HALL = `export default class Hall {
  static methods = { sell: 'mutator' }
  static metrics = { sold: { help: 'Seats sold', labels: ['zone'] }, calls: { help: 'Calls' } }
  constructor(context) { this.context = context }
  sell(zone, by) {
    this.context.metrics.count('calls')
    this.context.metrics.count('sold', { zone }, by)
    this.context.metrics.count('sould', { zone })
    this.context.metrics.count('sold', { zome: zone })
    this.context.metrics.count('sold', { zone }, -1)
    this.context.metrics.count('sold', null)
  }
}
`

describe('metrics of a class', () => {
  it('counts appear in /metrics, and a mistake is logged once without failing the call', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'upstart-class-metrics-'))
    writeFileSync(join(directory, 'package.json'), '{"type":"module"}')
    writeFileSync(join(directory, 'hall.js'), HALL)
    const host = new ProcessHost({ directory: join(directory, 'host'), sandbox: 'none' })
    const world = new World()
    const counters = new ClassCounters()
    const counted = (className: string, version: number, counts: Count[]) =>
      counters.add('BoxOffice', className, version, counts)
    const methods = { sell: { kind: 'mutator' } } as const
    const link = { version: 2, className: 'BoxOffice', role: 'current', module: join(directory, 'hall.js') } as const
    const links = [{ ...link, interface: { methods, calls: {} }, intercepts: [] }]
    const plan = { object: 'BoxOffice', peer: 'peer00001', group: null, attemptDirectory: join(directory, 'attempt') }
    try {
      const object = await host.warm({ ...plan, links }, Object.assign(world, { counted }))
      await object.start()
      object.serve()
      await caller(object)(2, 'sell', 'hall "A"\n')
      await caller(object)(2, 'sell', 'box', 3)
      await caller(object)(2, 'sell', 'box')
      await object.stop(1000)
    } finally {
      await host.close()
      removeDirectory(directory)
    }
    const lines = (await counters.text()).split('\n')
    const labels = 'object="BoxOffice",version="2"'
    for (const line of [
      '# HELP app_box_office_sold_total Seats sold',
      '# TYPE app_box_office_sold_total counter',
      `app_box_office_sold_total{${labels},zone="hall \\"A\\"\\n"} 1`,
      `app_box_office_sold_total{${labels},zone="box"} 4`,
      `app_box_office_calls_total{${labels}} 3`
    ])
      assert.ok(lines.includes(line), `${line} in ${lines.join('\n')}`)
    const mistakes = world.said.map(([text]) => text).filter((text) => text.includes('not counted'))
    assert.equal(mistakes.length, 4, mistakes.join('\n'))
  })

  it('a class written for an earlier release may use the static "metrics" for something else', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'upstart-own-metrics-'))
    try {
      for (const own of ['{ calls: 0 }', 'Object.assign(own, { own })']) {
        const source = await writeSources(join(directory, 'v1'), {
          'upgrade.ts': `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: 1, description: 'a hall', classes: { Hall: { object: './hall.js' } } })`,
          'hall.js': `const own = {}
export default class Hall {
  static methods = { sell: 'mutator' }
  static metrics = ${own}
  sell() {}
}`
        })
        const [packed] = await packVersions(directory, [source])
        assert.match(packed!.warnings.join('\n'), /"context.metrics" .*"help"/)
      }
    } finally {
      removeDirectory(directory)
    }
  })

  it('series beyond the limit are counted as other', async () => {
    const counters = new ClassCounters()
    for (let at = 0; at < 2 * MAX_SERIES; at++)
      for (const version of [1, 2])
        counters.add('Hall', 'Hall', version, [{ name: 'sold', help: 'Seats', labels: { guest: `g${at}` }, by: 1 }])
    const series = (await counters.text()).split('\n').filter((line) => line.startsWith('app_hall_sold_total'))
    assert.equal(series.length, MAX_SERIES)
    const countIn = (line: string) => Number(line.split(' ').at(-1))
    const others = series.filter((line) => line.includes('guest="other"'))
    assert.equal(others.length, 2)
    assert.equal(
      others.map(countIn).reduce((a, b) => a + b),
      4 * MAX_SERIES - (MAX_SERIES - 2)
    )
  })

  it('adapters derived from a form share the metrics of their class', () => {
    class Hall {
      static methods = { sell: 'mutator' } as const
      static metrics = { sold: { help: 'Seats sold' } }
      sell(): void {}
    }
    class Next extends Hall {
      static form = nextForm(Hall, { 'seat/': { from: (seat) => seat, to: (seat) => seat } })
    }
    for (const simulation of [pastOf(Next), futureOf(Next)])
      assert.equal((simulation as { metrics?: unknown }).metrics, Hall.metrics)
  })

  it('names that Prometheus would reject are reported', () => {
    assert.equal(metricsFault({ sold: { help: 'Seats', labels: ['zone'] }, calls: { help: 'Calls' } }), undefined)
    assert.match(metricsFault({ 'seats sold': { help: 'x' } })!, /name seats sold/)
    assert.match(metricsFault({ sold: {} })!, /sold .*"help"/)
    assert.match(metricsFault({ sold: { help: 'x', labels: ['version'] } })!, /label version/)
    assert.match(metricsFault(['sold'])!, /name 0/)
  })
})
