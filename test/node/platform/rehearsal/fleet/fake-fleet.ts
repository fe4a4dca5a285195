/** Runs a rehearsal whose host and fleet are fakes. The caller supplies the code of both versions. */

import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Encoded } from '../../../../../node/base/encoding/encoded-value.ts'
import { fingerprintOf } from '../../../../../node/peer/daemon/sampling/fingerprint.ts'
import type { HostCall, ObjectPlan, Outward, TransformPlan } from '../../../../../node/peer/process-protocol/host.ts'
import type { FleetReply, FleetRequest } from '../../../../../node/platform/rehearsal/fleet/fleet-access.ts'
import type { RehearsalPlan } from '../../../../../node/platform/rehearsal/plan.ts'
import { rehearseObject } from '../../../../../node/platform/rehearsal/rehearsal.ts'
import type { RehearsalReport } from '../../../../../node/platform/rehearsal/report.ts'
import inspect from '../../../../../node/platform/rehearsal/state/inspection.ts'
import { CallError } from '../../../../../src/errors.ts'
import { removeDirectory } from '../../../../harness/removal.ts'

export interface Invocation extends Pick<HostCall, 'method' | 'version'> {
  isNew: boolean
  key: string
  ask(method: string, key: string): Promise<unknown>
  askInBackground: Invocation['ask']
  outward: Outward
}

export interface Scenario {
  code(invocation: Invocation): unknown
  /** @default returns the key */
  fleet?(method: string, key: string): FleetReply | Promise<FleetReply>
  start?(ask: Invocation['ask']): Promise<unknown>
  /** The keys that clients have read. Each has got its key as the result. @default one key */
  keys?: string[]
  declared?: object
}

const nothing = async (): Promise<void> => undefined
export const result = (value: unknown): FleetReply => ({ kind: 'result', bytes: Encoded.of(value).bytes })
export const fail = (): never => {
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
    const asks = { ask: askAt(position), askInBackground: askAt() }
    return Encoded.of(await code({ method, version, key, outward, isNew: links.length > 1, ...asks }))
  }
  const ended = new Promise(() => undefined)
  return { call, start: () => start(askAt()), health: nothing, serve: nothing, stop: nothing, kill: nothing, ended }
}

export async function rehearse(scenario: Scenario): Promise<RehearsalReport> {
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
    declared: { hasForm: false, changes: [], loses: [], ...scenario.declared },
    fleet: { members: [{ peer: 'me', self: true, reachable: true }], read }
  }
  return await rehearseObject(plan as unknown as RehearsalPlan).finally(() => removeDirectory(work))
}

export const halting = ({ findings }: RehearsalReport): string[] =>
  findings.filter(({ halts }) => halts).map(({ kind, subject, count }) => `${kind} ${subject} ${count}`)
