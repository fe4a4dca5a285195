/** How much `deploy` prints, and which step `fleet new` suggests before it. */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { explainRehearsal, omitQuoted } from '../../../../node/cli/deploy/deploy-halt.ts'
import { DeployReport } from '../../../../node/cli/deploy/deploy-report.ts'
import { chooseFirstStep } from '../../../../node/cli/fleet/fleet-new.ts'
import { formatCommand } from '../../../../src/remedy.ts'
import { FakeFleet } from '../fake-fleet.ts'

describe('the output of deploy', () => {
  it('C61: a success fits into ten lines, unless its warnings need more, and each of those has its own line', async () => {
    for (const count of [0, 1, 2, 5, 30]) {
      const some = (what: string): string[] => Array.from({ length: count }, (_, at) => `${what} ${at}.`)
      const { status: before } = new FakeFleet()
      const { status } = new FakeFleet()
      status.http = 'http://127.0.0.1:7070/'
      status.alarms = some('trial').map((text) => ({ name: 'HookTrialFailed', at: text, text })) as never
      const rehearsal = { version: 1, compared: '1 row', findings: [], skipped: some('gap'), notes: some('detail') }
      for (const peer of status.peers)
        Object.assign(peer, {
          listeners: [],
          reportsAll: true,
          rehearsals: { IntSet: { ...rehearsal, changes: some('change') } }
        })
      const lines = ['fleet shop']
      const steps = {
        options: {},
        context: { hosts: [{ ssh: 'web-1', address: '/dns4/web-1/tcp/4001/p2p/peer' }] },
        say: (text: string) => lines.push(text),
        detail: () => undefined,
        fit: (text: string) => text,
        statusAt: async () => status
      }
      const upgrade = {
        from: 'IntSet',
        to: 'IntSet',
        interface: { methods: { http: {} } },
        schedule: { constraints: [] }
      }
      const manifest = { version: 1, classes: [upgrade], programs: {}, replaces: [] } as never
      const report = new DeployReport(steps as never, manifest, before)
      report.begin('here', some('release'))
      const checks = { chains: [], types: { errors: [] }, hints: some('hint'), warnings: some('packing') }
      report.packed({ manifest, rollback: false, oldClients: some('old client'), ...checks } as never)
      report.injected(
        { json: {}, text: '' },
        some('obstacle').map((text) => ({ kind: 'held', text, peers: [], remedy: [] }))
      )
      report.endStep()
      const waited = { outcome: 'done', otherConcerns: [{}], forecast: { text: 'it runs' } }
      const { text, next = [] } = await report.conclude({ json: {}, text: '' }, waited as never, manifest)
      const printed = [...lines, text, ...next].join('\n')
      assert.ok(printed.split('\n').length <= 10 + 7 * count, printed)
      assert.doesNotMatch(printed, /; (note|warning|changed): /)
      const needed = ['no rollback', 'no guard', 'no listener', 'host set', '1 other problem', 'checked: a rehearsal']
      for (const one of [
        ...needed,
        ...['trial', 'change', 'release', 'packing', 'obstacle', 'old client'].flatMap(some)
      ])
        assert.ok(printed.includes(one), `${one} is missing from:\n${printed}`)
    }
  })

  it("a halt shows the failure of a rehearsal that has caused it, and says if that is not the upgrade's", () => {
    const explain = (rank: 'data' | 'failures' | 'unknown', ...steps: string[]) =>
      explainRehearsal({
        ...{ object: 'Desk', version: 2, compared: '', skipped: [], ignored: [], output: ['of its requests'] },
        findings: [{ rank, summary: '', halts: true, examples: [], declaration: null }],
        failures: steps.map((step) => ({ step, reason: step, output: [] }))
      })
    const old = 'the old version, start'
    const upgrade = 'the upgrade, migration'
    const rollback = 'the rollback, start'
    assert.deepEqual(explain('failures', old, upgrade, rollback).error, { label: 'error', reason: upgrade })
    assert.deepEqual(explain('failures', old, rollback).error, { label: 'error of the rollback', reason: rollback })
    assert.deepEqual(explain('unknown', old).error, { label: 'error of the old version', reason: old })
    assert.deepEqual(explain('failures', old), { lines: ['of its requests'], isAboutRequests: true })
    assert.deepEqual(explain('data', old, upgrade), { lines: [] })
  })

  it('a halt omits the output that its cause quotes', () => {
    const error = 'python3 exited with code 1: sqlite3.OperationalError: no such column: "bdy"'
    const trace = ['Traceback (most recent call last):', '  File "migrate.py", line 8', '1']
    const repeated = ['sqlite3.OperationalError: no such column: "bdy"', 'the migration failed', `  Error: ${error}`]
    assert.deepEqual(omitQuoted([...trace, ...repeated], ['cause: the migration failed', `  error: ${error}`]), trace)
    const ofPhp = 'PHP Parse error:  unexpected end of file'
    assert.deepEqual(
      omitQuoted([`[05-Jan-2026 10:00:00 UTC] ${ofPhp}`], [`cause: php exited with code 255: ${ofPhp}`]),
      []
    )
  })
})

describe('the step after "fleet new"', () => {
  it('is to write a service file, or to deploy one that exists', () => {
    const directory = mkdtempSync(join(tmpdir(), 'first-step-'))
    const previous = process.cwd()
    const step = (): string => formatCommand(chooseFirstStep('upstart-fleet.yaml'))
    process.chdir(directory)
    try {
      assert.equal(step(), 'upstart init --app')
      writeFileSync('upstart-service.yaml', '')
      assert.equal(step(), 'upstart deploy')
    } finally {
      process.chdir(previous)
      rmSync(directory, { recursive: true })
    }
  })
})
