/**
 * Runs a dummy object and a dummy transform on empty state, so that V8 compiles the runtime's code in advance.
 * Otherwise the slow first run would happen during the downtime. The files are created in the process's working directory and
 * are deleted with it.
 */
import { mkdirSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { duplexPair } from 'node:stream'
import type { HostedObject, TransformFunction } from '../../../src/versions/author-api.ts'
import { Encoded } from '../../base/encoding/encoded-value.ts'
import { ObjectState } from '../../base/sqlite/object-state.ts'
import type { LinkPlan } from '../process-protocol/host.ts'
import { IpcChannel } from '../process-protocol/ipc.ts'
import { type CallArguments, callHandlers, newCallId, ObjectRuntime, type RuntimeOutward } from './object-runtime.ts'

/** Enough calls for V8 to optimize the code. */
const CALLS = 500
const AT_ONCE = 50
const NOTHING = { object: '', peer: '', group: null }
const SILENT: RuntimeOutward = {
  call: async () => null,
  members: () => [],
  log: () => undefined,
  faulty: () => undefined,
  fatal: () => undefined
}
const link: LinkPlan = {
  version: 1,
  className: 'Nothing',
  role: 'current',
  module: null,
  interface: { methods: { look: { kind: 'observer' }, change: { kind: 'mutator' } }, calls: {} },
  intercepts: []
}

/** @param takesCalls whether to run calls, in addition to the start and the stop */
export async function runObjectOnce(takesCalls: boolean): Promise<void> {
  newCallId()
  const look = (value: unknown): unknown => value
  const construct = () => ({ look, change: look }) as HostedObject
  const code = new Map([[link, { construct, sameAs: [] }]])
  const attemptDirectory = resolve('first-run', '1')
  mkdirSync(attemptDirectory, { recursive: true })
  const runtime = new ObjectRuntime({ ...NOTHING, attemptDirectory, links: [link] }, SILENT, code)
  await runtime.start()
  await runtime.health()
  runtime.serve()
  if (takesCalls) await runCalls(runtime)
  await runtime.stop(1_000)
}

async function runCalls(runtime: ObjectRuntime): Promise<void> {
  const [near, far] = duplexPair()
  const ends = { maxFrameBytes: 1e6, maxQueuedBytes: 1e9, closed: () => undefined, lost: () => new Error('it ended') }
  const daemon = new IpcChannel(near, { ...ends, handlers: {} })
  new IpcChannel(far, {
    ...ends,
    handlers: callHandlers(() => runtime)
  })
  const call = (method: string): Promise<unknown> => {
    const args = Encoded.of(['x'])
    const fields: CallArguments = [
      1,
      method,
      'a',
      false,
      1e6,
      null,
      false,
      null,
      true,
      'a',
      false,
      'a',
      'program',
      args
    ]
    return daemon.request('call', ...fields)
  }
  await call('change')
  for (let done = 0; done < CALLS; done += AT_ONCE)
    await Promise.all(Array.from({ length: AT_ONCE }, () => call('look')))
  daemon.end('it has run')
}

/** Runs every step of an incremental copy once. @param hasCode whether to run a transform function at the end */
export async function runTransformOnce(hasCode: boolean): Promise<void> {
  const place = (name: string): string => resolve('first-run', name)
  const plan = { module: null, from: 1, to: 2, skipped: [], carried: [], futures: [] }
  new ObjectState(place('1'), { bulk: true }).close()
  mkdirSync(join(place('1'), 'files', 'object'), { recursive: true })
  const { Transform } = await import('./transform.ts')
  const code: TransformFunction = ({ old, new: next }) => {
    for (const [key, value] of old.state.entries()) next.state.put(key, value)
  }
  const transform = new Transform(
    { ...NOTHING, ...plan, oldDirectory: place('1'), newDirectory: place('2') },
    { log: () => undefined, progress: () => undefined },
    hasCode ? code : null
  )
  await transform.copyApart(0, false)
  await transform.copyApart(0, true)
  await transform.convertAhead(0)
  await transform.follow({ entries: [['object', 'key', Encoded.of({ list: [1, 'text'] }).bytes]], left: 0 })
  await transform.run(0, true)
}
