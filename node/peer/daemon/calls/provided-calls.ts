/** Serves the calls that hosted code makes to the functions of the program that embeds this peer (SPEC V22). */
import { AsyncLocalStorage } from 'node:async_hooks'
import { CallError } from '../../../../src/errors.ts'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import type { ProvidedFunction, Value } from '../../../../src/versions/author-api.ts'
import { nestedPosition } from '../../../../src/versions/call-order.ts'
import { PROVIDED } from '../../../../src/versions/chain-interface.ts'
import { checkNamed, type ProvidedCall, runProvided } from '../../../../src/versions/provided.ts'
import type { Call, CallMarks } from '../../../base/encoding/call.ts'
import type { Encoded } from '../../../base/encoding/encoded-value.ts'
import { checkAwaited, interruption, onDeadline } from '../../process-protocol/deadlines.ts'
import { encoded } from '../../process-protocol/ipc.ts'
import type { PeerChanges } from '../peer-changes.ts'
import type { FunctionRegistry } from './function-registry.ts'

/** A wait for a function ends this long before the deadline, so that the reason still reaches the client. */
const RESPONSE_MS = 100

/** One execution of a function, which lasts until its caller has stopped waiting. */
interface Run {
  readonly call: Call
  nestedCalls: number
  isOver: boolean
}

/** All peers of a process share this, because a function may call through any of them. */
const runs = new AsyncLocalStorage<Run>()

/**
 * Returns the marks for a call that the program makes now. While a provided function runs, a method is waiting for it, perhaps with
 * its object's lock. The function's calls are therefore nested calls of that method, or they could deadlock.
 */
export function takeInheritedMarks(): CallMarks | undefined {
  const run = runs.getStore()
  if (run === undefined || run.isOver) return undefined
  run.nestedCalls += 1
  const { held, observersOnly, isFromRehearsal, position } = run.call
  return { held, observersOnly, isFromRehearsal, position: position && nestedPosition(position, run.nestedCalls) }
}

export interface ProvidedCallsInit {
  core: Pick<PeerQueries, 'schemaFor'>
  /** Each change of `functions` causes a step of the core, which wakes the waiting calls. */
  changes: Pick<PeerChanges, 'until'>
  functions: FunctionRegistry
}

/** Rejects with CallError. */
export async function callProvided(
  { core, changes, functions }: ProvidedCallsInit,
  object: string,
  call: Call & ProvidedCall
): Promise<Encoded> {
  const { method: name, timeoutMs, signal } = call
  checkNamed(call, (version) => core.schemaFor(object, version).at(object, version)?.upgrade.needs)
  const present = functions.get(name)
  if (present !== undefined) return await execute(present, call)
  const deadline = performance.now() + timeoutMs
  const late = await changes.until(() => functions.get(name), Math.max(0, timeoutMs - RESPONSE_MS), signal)
  if (late !== undefined) return await execute(late, { ...call, timeoutMs: deadline - performance.now() })
  throw new CallError('Unavailable', `the program that embeds this peer has not provided ${name}; not executed`)
}

/** A function that misses its deadline cannot be stopped, but it no longer blocks the object. */
function execute(provided: ProvidedFunction, call: Call & ProvidedCall): Promise<Encoded> {
  checkAwaited(call)
  const { promise, resolve, reject } = Promise.withResolvers<Value>()
  const run: Run = { call, nestedCalls: 0, isOver: false }
  const stop = onDeadline(call, (name, why) =>
    reject(interruption(name, `${PROVIDED}.${call.method}: ${why}`, 'maybe'))
  )
  runs.run(run, () => runProvided(provided, call, call.args.value as Value[])).then(resolve, reject)
  return promise
    .then((value) => encoded(value, call.method))
    .finally(() => {
      run.isOver = true
      stop()
    })
}
