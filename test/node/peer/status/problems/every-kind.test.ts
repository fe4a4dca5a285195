/** Follows the example of every row in the table of problem kinds into all seven views. */

import assert from 'node:assert/strict'
import { mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Metrics } from '../../../../../node/peer/dashboard/metrics.ts'
import { headlineOf } from '../../../../../node/peer/status/health/headline.ts'
import { assess, describeAll } from '../../../../../node/peer/status/problems/assessment.ts'
import { isDerived, PROBLEM_KINDS, rowOf } from '../../../../../node/peer/status/problems/kinds.ts'
import type { Problem } from '../../../../../node/peer/status/problems/problem.ts'
import { toFault } from '../../../../../node/peer/status/problems/published-faults.ts'
import type { Status } from '../../../../../node/peer/status/report/status.ts'
import { annexSchema } from '../../../../../src/overlay/protocol/annex.ts'
import { formatRemedy, usualOptions } from '../../../../../src/remedy.ts'
import { assertFiring, hasPromtool, type Scrape } from '../../../../harness/alerts.ts'
import { removeDirectory } from '../../../../harness/removal.ts'
import { testFleet } from '../../../../src/upgrade/fleet.ts'
import { assertRunnable } from '../../../cli/command-parser.ts'
import { FakeFleet, MEMBERS } from '../../../cli/fake-fleet.ts'
import { isPrinted } from '../../../cli/printed-text.ts'
import { runUpstart } from '../../../cli/run-upstart.ts'
import { loadPageText } from '../../dashboard/page-text.ts'

const [ASKED, OTHER] = MEMBERS as [string, string]
const SINCE = '2030-01-01T11:00:00.000Z'
const KINDS = Object.keys(PROBLEM_KINDS)

/** Returns the status of a healthy fleet of two peers. */
function calmStatus(): Status {
  const { status } = new FakeFleet()
  status.tally.objects[0]!.versions = [{ version: 1, run: 2, simulate: 0, failed: 0, phases: {} }]
  for (const { objects } of status.peers) Object.assign(objects['IntSet']!, { target: 0, phase: 'idle', reason: '' })
  return { ...status, pauses: [], addresses: [] }
}

const exampleOf = (kind: string): Problem => ({
  ...JSON.parse(JSON.stringify(rowOf(kind).example).replaceAll('"PEER"', `"${OTHER}"`)),
  kind,
  since: SINCE
})

/** Returns the status that the queried peer gives. A reported problem is the other peer's, so it passes through an annex. */
function statusWith(problem: Problem | undefined): Status {
  const status = calmStatus()
  const isReported = problem !== undefined && !isDerived(rowOf(problem.kind))
  if (isReported) {
    const { faults = [] } = annexSchema.parse({ peer: OTHER, incarnation: 1, counter: 1, faults: [toFault(problem)] })
    status.peers[1]!.faults = faults.map((fault) => ({ ...fault, fix: '' }))
  }
  // The dashboard shows the fix for a pause in its list of pauses.
  if (problem?.kind === 'pause')
    status.pauses = new FakeFleet().status.pauses.map((one) => ({ ...one, hash: problem.subject.name! }))
  // The alerts for an unhealthy version read `health`, which also has the symptom.
  if (problem?.kind === 'unhealthy') status.peers[1]!.objects['IntSet']!.crashes = 3
  const assessed = { ...status, ...assess(status, []) }
  const surroundings = { status: assessed, findHostFix: () => undefined }
  const all = { ...assessed, ...(problem === undefined || isReported ? {} : describeAll([problem], surroundings)) }
  return { ...all, headline: headlineOf(all) }
}

describe('every kind of problem', () => {
  const metrics = new Metrics()
  let directory: string
  let pageText: (status: Status) => string
  before(async () => {
    pageText = await loadPageText()
    directory = mkdtempSync(join(tmpdir(), 'upstart-kinds-'))
    writeFileSync(join(directory, 'root.json'), testFleet().rootBytes)
  })
  after(() => removeDirectory(directory))

  async function print(status: Status, ...args: string[]): Promise<string> {
    const fleet = Object.assign(new FakeFleet(), { status })
    const where = ['--root', join(directory, 'root.json'), '--peer', `/ip4/127.0.0.1/tcp/1/p2p/${ASKED}`]
    const { out, error } = await runUpstart([...args, ...where], fleet.connect)
    return out + error
  }
  const COMMANDS = [['status'], ['doctor'], ['explain', OTHER], ['wait', '1', '--for', '1ms']]

  for (const kind of KINDS)
    it(`${kind} appears in status, doctor, explain, wait, the dashboard and the metrics`, async () => {
      const example = exampleOf(kind)
      const status = statusWith(example)
      assert.partialDeepStrictEqual(status.fleetProblems, [{ kind, severity: example.severity, since: SINCE }])
      const { text, fix, remedy = [] } = status.fleetProblems![0]!
      const heading = status.concerns![0]!.heading!.text
      assert.ok(remedy.length > 0)
      assert.equal(fix, formatRemedy(remedy))
      assertRunnable(remedy)
      assert.doesNotMatch(`${text} ${fix}`, /undefined|NaN|\[object/)
      for (const command of COMMANDS) {
        const printed = await print(status, ...command)
        const isBrief = command[0] === 'status' || command[0] === 'wait'
        const shown = isBrief ? formatRemedy(usualOptions(remedy)) : fix
        assert.ok(
          isPrinted(command[0] === 'status' ? heading : text, printed) && isPrinted(shown, printed),
          `${command[0]} lacks "${text}":\n${printed}`
        )
      }
      // The dashboard capitalizes the first letter.
      const page = pageText(status)
      assert.ok(page.includes(heading.slice(1)) && page.includes(fix), `the dashboard lacks "${text}":\n${page}`)
      const scraped = (await metrics.text(status)).text
      assert.ok(scraped.includes(`upstart_problems{kind="${kind}",severity="${example.severity}"} 1`))
    })

  it('each kind fires an alert @long', async function () {
    if (!hasPromtool()) return this.skip() // lacks: promtool
    this.timeout(120_000)
    const scrapes: Scrape[] = [{ metrics: { a: (await metrics.text(statusWith(undefined))).text }, firing: [] }]
    for (const kind of KINDS) {
      const status = statusWith(exampleOf(kind))
      scrapes.push({ metrics: { [kind]: (await metrics.text(status)).text }, firing: alertsFor(status) })
    }
    assertFiring(...scrapes)
  })

  it('a reader receives all published facts of a reported kind, and builds the same fix as the peer itself', () => {
    for (const kind of KINDS.filter((one) => !isDerived(rowOf(one)))) {
      const example = exampleOf(kind)
      const [own] = assess({ ...calmStatus(), peer: OTHER }, [example]).fleetProblems
      const [read] = statusWith(example).fleetProblems!
      assert.deepEqual([read?.key, read?.fix, read?.summary], [own!.key, own!.fix, own!.summary], kind)
    }
  })

  it('no error and no setting is ever a headline', () => {
    for (const kind of KINDS) {
      const { headline } = statusWith({ ...exampleOf(kind), detail: 'ENOENT: open', quote: '--proxy x' })
      assert.doesNotMatch(headline!.text, /ENOENT|--proxy/, kind)
    }
  })

  it('the summary holds none of the free text of a problem', () => {
    for (const kind of KINDS) {
      const example = exampleOf(kind)
      const subject = { ...example.subject, name: 'secret' }
      const [problem] = statusWith({ ...example, subject, detail: 'secret', quote: 'secret' }).fleetProblems!
      assert.doesNotMatch(problem!.summary, /secret/)
      assert.ok(problem!.summary.includes(rowOf(kind).title), kind)
      const facts = Object.fromEntries(Object.keys(example.facts).map((name) => [name, 'Secret']))
      assert.doesNotMatch(rowOf(kind).publicCause?.(facts) ?? '', /Secret/)
    }
  })
})

const OWN_ALERTS: Readonly<Record<string, string>> = {
  version: 'UpstartVersionUnwell',
  halt: 'UpstartRolloutHalted',
  failed: 'UpstartUpgradeFailed',
  peer: 'UpstartPeerUnreachable',
  isolated: 'UpstartPeerUnreachable',
  disk: 'UpstartDisk'
}

/** These problems are about a version, but are no symptom of its health. */
const PROBLEM_ALERTS: Readonly<Record<string, string>> = {
  'long-migration': 'UpstartLongMigration',
  'migration-running': 'UpstartSharedMigrationRuns',
  'old-code-fails': 'UpstartOldCodeFails'
}

/** Returns the alerts that must fire for the one concern in a status. The list is never empty. */
function alertsFor({ concerns, fleetProblems }: Status): string[] {
  const ofProblem = PROBLEM_ALERTS[fleetProblems![0]!.kind]
  if (ofProblem !== undefined) return [ofProblem]
  const { kind, grade } = concerns![0]!
  const own = OWN_ALERTS[kind]
  if (grade === 'bad') return [own ?? 'UpstartFault']
  const general = grade === 'asks' ? 'UpstartWaitsForOperator' : 'UpstartWarning'
  if (own === undefined) return [general]
  return grade === 'poor' && (kind === 'version' || kind === 'disk') ? [own] : [own, general]
}
