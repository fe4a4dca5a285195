/** Checks that the package's alert rules and dashboard match the metrics that peers export. */

import assert from 'node:assert/strict'
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { parse, stringify } from 'yaml'
import { FIGURES, Metrics } from '../../node/peer/dashboard/metrics.ts'
import type { PeerStatus, Status } from '../../node/peer/status/report/status.ts'
import { assertFiring, hasPromtool, promtool, RULES, type Scrape } from '../harness/alerts.ts'
import { removeDirectory } from '../harness/removal.ts'
import { assessed, FakeFleet } from '../node/cli/fake-fleet.ts'

interface Panel {
  type: string
  title: string
  targets?: { expr: string }[]
}

const DASHBOARD = resolve(import.meta.dirname, '../../scripts/deploy/dashboard.json')
const rules = (parse(readFileSync(RULES, 'utf8')) as { groups: { rules: { alert: string; expr: string }[] }[] }).groups
const { panels } = JSON.parse(readFileSync(DASHBOARD, 'utf8')) as { panels: Panel[] }
const expressions = [
  ...rules.flatMap((group) => group.rules.map(({ alert, expr }) => ({ where: alert, expr }))),
  ...panels.flatMap(({ title, targets = [] }) => targets.map(({ expr }) => ({ where: title, expr })))
]
/** Panels that every Grafana has. */
const BUILT_IN = new Set(['row', 'stat', 'table', 'timeseries'])
/** Labels that Prometheus adds. */
const ADDED = ['job', 'instance']

describe('monitoring', function () {
  this.timeout(60_000)

  it('the rules and the dashboard use only metrics and labels that a peer exports', async () => {
    const { text } = await new Metrics().text(new FakeFleet().status)
    const told = new Set([...text.matchAll(/^# TYPE (\w+)/gm)].map(([, name]) => name!))
    assert.ok(expressions.length > 25)
    for (const { where, expr } of expressions) {
      const used = [...expr.matchAll(/\b((?:upstart|process|nodejs)_\w+)(?:\{([^}]*)\})?/g)]
      assert.ok(used.length > 0 || /\bup\{/.test(expr), where)
      for (const [, name, matchers = ''] of used) {
        assert.ok(told.has(name!), `${where}: ${name}`)
        const known = [...ADDED, ...(FIGURES.find((one) => one.name === name)?.labels ?? [])]
        const asked = [...matchers.matchAll(/(\w+) *[=!]/g)].map(([, label]) => label!)
        const grouped = [...expr.matchAll(/by \(([^)]*)\)/g)].flatMap(([, labels]) => labels!.split(/, */))
        for (const label of [...asked, ...grouped])
          assert.ok(known.includes(label), `${where}: ${name} has no ${label}`)
      }
    }
  })

  it('the dashboard needs no plugin', () => {
    assert.deepEqual(
      [...new Set(panels.map(({ type }) => type))].filter((type) => !BUILT_IN.has(type)),
      []
    )
  })

  describe('with promtool', () => {
    before(function () {
      if (!hasPromtool()) {
        console.log('      skipped: no promtool on the PATH (Debian: apt-get install prometheus)')
        this.skip() // lacks: promtool
      }
    })

    it("accepts the rules and the dashboard's expressions", () => {
      promtool('check', 'rules', RULES)
      const directory = mkdtempSync(join(tmpdir(), 'upstart-dashboard-'))
      try {
        const file = join(directory, 'rules.yaml')
        const asRules = panels
          .flatMap(({ targets = [] }) => targets)
          .map(({ expr }, at) => ({
            record: `panel_${at}`,
            expr: expr.replaceAll('$__rate_interval', '5m')
          }))
        writeFileSync(file, stringify({ groups: [{ name: 'dashboard', rules: asRules }] }))
        promtool('check', 'rules', file)
      } finally {
        removeDirectory(directory)
      }
    })

    it('C52: a peer that does not respond fires no alert until its may-be-off has passed', async () => {
      const scrape = async (hours: number, ...firing: string[]): Promise<Scrape> => {
        const { status } = new FakeFleet()
        // The clock of promtool starts in 1970.
        status.at = new Date(3_600_000).toISOString()
        status.peers.find(({ self }) => self)!.mayBeOffMs = hours * 3_600_000
        return { metrics: { till: (await new Metrics().text(status)).text }, switchedOff: ['till'], firing }
      }
      assertFiring(await scrape(13), await scrape(11, 'UpstartPeerDown'))
    })

    it('each problem fires its alert once for the fleet, and a healthy fleet fires none @long', async () => {
      const metrics = new Metrics()
      const tell = async (change: (status: Status) => void): Promise<string> => {
        const { status } = new FakeFleet()
        status.pauses = []
        status.log.push({ ...status.log[0]!, version: 2, hash: 'b'.repeat(64) })
        for (const { objects } of status.peers)
          Object.assign(objects['IntSet']!, { version: 2, target: 0, phase: 'idle' })
        change(status)
        return (await metrics.text(assessed(status))).text
      }
      const calm = await tell(() => {})
      const other = (status: Status) => status.peers[1]!
      const faults: [alert: string, change: (status: Status) => void][] = [
        ['UpstartVersionUnwell', (status) => Object.assign(other(status).objects['IntSet']!, { crashes: 4 })],
        ['UpstartVersionSlow', (status) => slow(other(status))],
        ['UpstartRolloutHalted', (status) => halted(status)],
        ['UpstartUpgradeFailed', (status) => failed(other(status))],
        ['UpstartPeerUnreachable', (status) => Object.assign(other(status), { connected: false, missed: true })],
        ['UpstartDisk', (status) => faulty(other(status), 'disk')],
        ['UpstartFault', (status) => faulty(other(status), 'clock')],
        ['UpstartWarning', (status) => Object.assign(status.root, { expires: '2030-01-05T00:00:00.000Z' })],
        ['UpstartWaitsForOperator', (status) => Object.assign(status, { pauses: new FakeFleet().status.pauses })]
      ]
      const scrapes: Scrape[] = []
      for (const [alert, change] of faults)
        scrapes.push({ metrics: { a: await tell(change), b: calm }, firing: [alert] })
      assertFiring(
        { metrics: { a: calm, b: calm }, firing: [] },
        { metrics: { a: calm, b: null }, firing: ['UpstartPeerDown'] },
        ...scrapes
      )
    })
  })
})

function failed({ objects }: PeerStatus): void {
  Object.assign(objects['IntSet']!, { version: 1, failed: [{ version: 2, reason: 'no health' }] })
}

function slow(peer: PeerStatus): void {
  const figures = (p50Ms: number) => ({ calls: 500, failed: 0, p50Ms })
  peer.traffic = { IntSet: { version: 2, served: 1000, perSecond: 5, recent: figures(900), usual: figures(10) } }
}

function halted(status: Status): void {
  const halt = { object: 'IntSet', version: 2, text: 'calls fail', peers: [], waiting: 1 }
  status.halts = [{ ...halt, cause: 'shared-errors', blamesVersion: false }]
}

function faulty(peer: PeerStatus, kind: 'disk' | 'clock'): void {
  peer.faults = [{ kind, grade: 'bad', text: 'it is wrong', fix: 'put it right' }]
}
