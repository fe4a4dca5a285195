/** The rules for copies that read from the fleet. The host and the fleet are fakes, and each test supplies the code of the versions. */

import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Encoded } from '../../../../../node/base/encoding/encoded-value.ts'
import { fingerprintOf } from '../../../../../node/peer/daemon/sampling/fingerprint.ts'
import type { HostCall, ObjectPlan, Outward, TransformPlan } from '../../../../../node/peer/process-protocol/host.ts'
import { describeReport } from '../../../../../node/platform/rehearsal/daemon/results.ts'
import type { FleetReply, FleetRequest } from '../../../../../node/platform/rehearsal/fleet/fleet-access.ts'
import type { RehearsalPlan } from '../../../../../node/platform/rehearsal/plan.ts'
import { rehearseObject } from '../../../../../node/platform/rehearsal/rehearsal.ts'
import type { RehearsalReport } from '../../../../../node/platform/rehearsal/report.ts'
import inspect from '../../../../../node/platform/rehearsal/state/inspection.ts'
import { CallError } from '../../../../../src/errors.ts'
import { CURRENT_RULES } from '../../../../../src/upgrade/rehearsal-settings.ts'
import { removeDirectory } from '../../../../harness/removal.ts'

interface Invocation extends Pick<HostCall, 'method' | 'version'> {
  isNew: boolean
  key: string
  ask(method: string, key: string): Promise<unknown>
  outward: Outward
}

interface Scenario {
  code(invocation: Invocation): unknown
  /** @default returns the key */
  fleet?(method: string, key: string): FleetReply | Promise<FleetReply>
  start?(ask: Invocation['ask']): Promise<unknown>
  /** The keys that clients have read. Each has got its key as the result. @default one key */
  keys?: string[]
  declared?: object
}

const nothing = async (): Promise<void> => undefined
const result = (value: unknown): FleetReply => ({ kind: 'result', bytes: Encoded.of(value).bytes })
const fail = (): never => {
  throw new CallError('ApplicationError', 'a bug')
}

function createProcess({ code, start = nothing }: Scenario, { links }: ObjectPlan, outward: Outward): object {
  const askAt = (position?: string) => async (method: string, key: string) => {
    const named = { class: 'Shard', version: 1, method, args: Encoded.of([key]), to: 'any' } as const
    const rights = { held: false, observersOnly: false }
    return (await outward.call({ ...named, ...rights, callId: 'id', timeoutMs: 1000, position })).value
  }
  const call = async ({ method, version, args, position }: HostCall): Promise<Encoded> => {
    const [key] = args.value as [string]
    return Encoded.of(await code({ method, version, key, outward, isNew: links.length > 1, ask: askAt(position) }))
  }
  const ended = new Promise(() => undefined)
  return { call, start: () => start(askAt()), health: nothing, serve: nothing, stop: nothing, kill: nothing, ended }
}

async function rehearse(scenario: Scenario): Promise<RehearsalReport> {
  const { fleet = (_, key) => result(key), keys = ['a'] } = scenario
  const work = mkdtempSync(join(tmpdir(), 'upstart-fleet-'))
  const snapshot = join(work, 'snapshot')
  const module = join(work, 'code/files.js')
  for (const directory of [snapshot, join(work, 'code')]) mkdirSync(directory)
  writeFileSync(module, 'get')
  const link = (version: number, role: string) => ({ version, className: 'Files', role, module })
  const old = { links: [link(1, 'current')] }
  const next = { links: [link(1, 'past'), link(2, 'current')], migration: {} }
  const host = {
    warm: async (plan: ObjectPlan, outward: Outward) => createProcess(scenario, plan, outward),
    warmTransform: async ({ newDirectory }: TransformPlan) => ({
      run: async () => void mkdirSync(newDirectory, { recursive: true }),
      kill: nothing
    }),
    warmInspection: async () => ({ run: inspect, kill: nothing })
  }
  const reads = keys.map((key) => ({
    ...{ class: 'Files', version: 1, method: 'get', args: Encoded.of([key]).bytes },
    fingerprint: fingerprintOf(Encoded.of(key).bytes)
  }))
  const read = async ({ method, args }: FleetRequest) => fleet(method, (Encoded.from(args).value as [string])[0])
  const plan = {
    ...{ host, object: 'Files', snapshot, work, old, next, reads, writes: [], scope: 'all', isIsolated: true },
    declared: { rules: CURRENT_RULES, hasForm: false, changes: [], loses: [], ...scenario.declared },
    fleet: { members: [{ peer: 'me', self: true, reachable: true }], read }
  }
  return await rehearseObject(plan as unknown as RehearsalPlan).finally(() => removeDirectory(work))
}

const halting = ({ findings }: RehearsalReport): string[] =>
  findings.filter(({ halts }) => halts).map(({ kind, subject, count }) => `${kind} ${subject} ${count}`)

describe('Q48: a copy that reads from the fleet', function () {
  this.timeout(60_000)

  it('sees the roster, and serves the calls to its own object', async () => {
    const report = await rehearse({
      code: ({ method, key, ask, outward }) => (method === 'get' ? ask('own', key) : outward.members()[0]!.peer),
      fleet: () => ({ kind: 'own' })
    })
    assert.deepEqual(report.coverage.equal, [{ kind: 'route', name: 'get' }])
  })

  it('starts with the fleet if the old version needs it', async () => {
    const report = await rehearse({ code: ({ key }) => key, start: (ask) => ask('settings', '') })
    assert.deepEqual([report.compared.reads, report.oldFailure], [1, null])
  })

  it('finds a difference that recurs, although another key keeps changing', async () => {
    let writes = 0
    const report = await rehearse({
      keys: ['a', 'b', 'hot'],
      code: ({ isNew, key, ask }) => ask('fetch', isNew && key === 'a' ? 'elsewhere' : key),
      fleet: (_, key) => result(key === 'hot' ? ++writes : key)
    })
    assert.deepEqual(halting(report), ['response get 1'])
  })

  it('does not count a difference that does not recur', async () => {
    let calls = 0
    const fleet = (_: string, key: string): FleetReply => result(++calls === 2 ? 'for a moment' : key)
    const report = await rehearse({ code: ({ key, ask }) => ask('fetch', key), fleet })
    assert.deepEqual([report.findings, report.coverage.equal], [[], []])
  })

  it('does not blame a version that reads the copy, if the fleet has moved on since the snapshot', async () => {
    const report = await rehearse({
      code: ({ isNew, key, ask }) => (isNew ? key : ask('fetch', key)),
      fleet: () => result('written later')
    })
    assert.deepEqual([report.findings, report.coverage.equal], [[], []])
  })

  it('does not blame a version that has not waited for a slow peer', async () => {
    const report = await rehearse({
      code: ({ isNew, key, ask }) => Promise.race([ask(isNew ? 'slow' : 'fetch', key), ...(isNew ? [null] : [])]),
      fleet: (method, key) => (method === 'slow' ? new Promise(() => undefined) : result(key))
    })
    assert.deepEqual([report.findings, report.coverage.equal], [[], []])
  })

  for (const why of ['mutator', 'unserved', 'refused', 'slow'] as const)
    it(`does not compare a request that catches the error of a call that is ${why}`, async () => {
      const report = await rehearse({
        code: ({ isNew, key, ask }) => (isNew ? ask('fetch', key).catch(() => null) : key),
        fleet: () => ({ kind: 'withheld', why })
      })
      assert.deepEqual([report.findings, report.coverage.equal, report.uncomparedReads], [[], [], 1])
    })

  it('stops calling at its budget', async () => {
    let calls = 0
    const large = result(new Uint8Array(4 * 1024 * 1024))
    const code: Scenario['code'] = async ({ key, ask }) => {
      for (;;) await ask('fetch', key)
    }
    const report = await rehearse({ code, fleet: () => (++calls > 0 ? large : fail()) })
    assert.equal(calls, 8)
    assert.match(report.skipped.join(), /get, because .* budget/)
  })

  it('keeps to its budget if a request makes all of its calls at once', async () => {
    let calls = 0
    const large = result(new Uint8Array(4 * 1024 * 1024))
    const code: Scenario['code'] = async ({ key, ask }) =>
      (await Promise.all(Array.from({ length: 60 }, () => ask('fetch', key).then(() => null)))).length
    const report = await rehearse({ code, fleet: () => (++calls > 0 ? large : fail()) })
    assert.ok(calls <= 8 + 16, `${calls} calls`)
    assert.match(report.skipped.join(), /get, because .* budget/)
  })

  it('gives up a request that keeps waiting, and skips the other requests of its method', async () => {
    let requests = 0
    const code: Scenario['code'] = ({ key, ask }) => {
      requests += 1
      return ask('poll', key).catch(() => new Promise(() => undefined))
    }
    const report = await rehearse({ code, keys: ['a', 'b', 'c'], fleet: () => ({ kind: 'withheld', why: 'slow' }) })
    assert.deepEqual([requests, report.compared.reads], [1, 0])
  })
})

describe('Q34: the reads of a rehearsal', function () {
  this.timeout(60_000)

  it('are not compared if the old version refuses them', async () => {
    const report = await rehearse({ code: fail })
    const { result } = describeReport({ object: 'Files', version: 2, scope: 'all', mustCompareData: false }, report, [])
    assert.deepEqual([report.coverage.equal, result.compared, result.uncomparedReads], [[], undefined, 1])
  })

  it('are compared by a digest of their large values', async () => {
    const bytes = (isNew: boolean): Uint8Array => new Uint8Array(2_000_000).fill(Number(isNew), 1_000_000, 1_000_001)
    assert.deepEqual(halting(await rehearse({ code: ({ isNew }) => ({ bytes: bytes(isNew) }) })), ['response get 1'])
  })
})

describe('Q49: a read at the new version', function () {
  this.timeout(60_000)
  const declared = { repeatedReads: { 1: ['get'] } }
  const code: Scenario['code'] = ({ version, key }) => (version === 2 ? fail() : key)

  it('is a finding if it throws, unless that is declared or the method is not listed', async () => {
    assert.deepEqual(halting(await rehearse({ code, declared })), ['fails get@2 1'])
    assert.deepEqual(halting(await rehearse({ code, declared: { ...declared, changes: ['get@2'] } })), [])
    assert.deepEqual(halting(await rehearse({ code })), [])
  })

  it('does not halt if the start has caught a refused call, because the copy may lack that data', async () => {
    const report = await rehearse({ code, declared, start: (ask) => ask('settings', '').catch(() => null) })
    assert.deepEqual(
      report.findings.map(({ subject, halts }) => [subject, halts]),
      [['get@2', false]]
    )
  })

  it('may return anything', async () => {
    const report = await rehearse({ code: ({ version }) => version, declared })
    assert.deepEqual([report.findings, report.compared.repeatedReads], [[], 1])
  })

  it('is all that its declaration excuses', async () => {
    const report = await rehearse({ code: ({ isNew }) => isNew, declared: { ...declared, changes: ['get@2'] } })
    assert.deepEqual(halting(report), ['response get 1'])
  })
})
