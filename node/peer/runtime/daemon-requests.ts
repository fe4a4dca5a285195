/**
 * Serves the daemon's requests in a hosted process (SPEC H4). The process runs one object, one transform function or one command,
 * inspects the states of a rehearsal, or test-imports one module.
 */

import { flushCompileCache } from 'node:module'
import { Socket } from 'node:net'
import { CallError, Refusal } from '../../../src/errors.ts'
import type { LastWrite } from '../../../src/http-method.ts'
import type { ScheduleFacts } from '../../../src/schedule/custom-api.ts'
import type { CallSource, GroupMember, Value } from '../../../src/versions/author-api.ts'
import type { CallerSideLinks } from '../../../src/versions/caller-side-links.ts'
import type { OutwardCall } from '../../../src/versions/chain-interface.ts'
import type { MigrateTrial } from '../../../src/versions/in-place-transform.ts'
import { Encoded } from '../../base/encoding/encoded-value.ts'
import { logChangedValues } from '../../base/encoding/value-codec.ts'
import { NotStarted } from '../../base/os/not-started.ts'
import { lacksSpace } from '../../base/os/system-errors.ts'
import { type StateChanges, watchBackups } from '../../base/sqlite/object-state.ts'
import { countdown } from '../process-protocol/deadlines.ts'
import {
  type CallerSidePlan,
  type LinkPlan,
  LOG_ARGUMENTS,
  type ObjectPlan,
  type TransformPlan
} from '../process-protocol/host.ts'
import { encoded, type Handlers, IpcChannel } from '../process-protocol/ipc.ts'
import type { CallerSideObjects } from './caller-side-objects.ts'
import type { CommandRequest, ProcessExtension, RunningCommand } from './extension.ts'
import {
  callHandlers,
  type FailedCall,
  importDefault,
  makeCallerSideLinks,
  ObjectRuntime,
  type RuntimeOutward,
  runSchedule
} from './object-runtime.ts'
import type { ThrownErrors } from './thrown-errors.ts'
import type { Transform } from './transform.ts'
import { runObjectOnce, runTransformOnce } from './warm-up.ts'

type VisitArguments = [
  run: number,
  method: string,
  callId: string,
  held: boolean,
  timeoutMs: number,
  via: CallSource['via'],
  args: Encoded
]

/** The file descriptor of the pipe to the daemon. */
const PIPE = 3

/** Node's built-in IPC channel to the daemon is the only channel that can pass sockets. It is hidden from the hosted code. */
const { send } = process
delete process.send
delete (process as Partial<NodeJS.Process>).disconnect

// Source maps make stack traces refer to the original sources, including traces that the hosted code prints itself.
process.setSourceMapsEnabled(true)

const [maxFrameBytes, maxQueuedBytes] = process.argv.slice(2).map(Number) as [number, number]
const showsValues = process.argv.includes(LOG_ARGUMENTS)
let members: GroupMember[] = []
let object: ObjectRuntime | null = null
let transform: Transform | null = null
let command: RunningCommand | null = null
let callerSideLinks: CallerSideLinks | null = null
/** The simulation objects that run in this process for this object's calls to other objects. */
let callerSide: CallerSideObjects | null = null
const modules: Pick<LinkPlan, 'module'>[] = []
let errors: ThrownErrors | undefined
let isApplicationKilled = false
let extension: ProcessExtension
let conversation: IpcChannel

/** Serves the daemon until its pipe closes, and then exits. */
export function serveDaemon(platform: ProcessExtension): void {
  extension = platform
  conversation = new IpcChannel(new Socket({ fd: PIPE, readable: true, writable: true }), {
    maxFrameBytes,
    maxQueuedBytes,
    // One event loop turn may execute many calls. With this limit, the first response does not have to wait until all of them
    // have finished.
    longestTurnMs: 2,
    closed: () => process.exit(0),
    lost: (kind, _, reason) => new CallError('Unavailable', `${kind}: ${reason}`),
    handlers
  })
  logChangedValues(outward.log)
  // The last lines before an exit usually state its cause.
  process.on('exit', () => conversation.finish())
}

const handlers: Handlers = {
  warm: async ([plan]: [ObjectPlan]) => {
    modules.push(...plan.links)
    await extension.beforeImport(plan, conversation, onApplicationKilled)
    object = await reported(
      'import failed',
      ObjectRuntime.warm(plan, { ...outward, applications: extension.applications })
    )
    // The clients of an application send requests over connections, and make no calls.
    if (plan.ahead) await ahead(() => runObjectOnce(plan.application === undefined))
    flushCompileCache()
    return object.hasInstallation
  },
  unpack: () => reported('the files could not be unpacked', runtime().unpack()).catch(rethrowHostFailure),
  install: () => reported('the installation failed', runtime().install()).catch(rethrowHostFailure),
  start: async () => {
    const started = await reported('start failed', runtime().start()).catch(rethrowHostFailure)
    const { acceptsConnections, failureStatuses, healthPath, hasWeakCheck, healthStatus } = runtime()
    return {
      ...started,
      acceptsConnections,
      ...(hasWeakCheck && { hasWeakCheck }),
      ...(healthStatus !== undefined && { healthStatus }),
      ...(failureStatuses === undefined ? {} : { failureStatuses }),
      ...(healthPath === undefined ? {} : { healthPath })
    }
  },
  health: () => reported('health failed', runtime().health()).catch(rethrowHostFailure),
  serve: () => runtime().serve(),
  'holds-data': () => runtime().holdsData(),
  ...callHandlers(runtime, {
    threw,
    begun: (ids) => conversation.notify('begun', ids),
    waiting: (ids) => conversation.notify('waiting', ids)
  }),
  'await-save': ([write]: [LastWrite]) => runtime().awaitSave(write),
  'announce-drain': () => runtime().announceDrain(),
  simulate: ([link]: [LinkPlan]) => {
    modules.push(link)
    return reported(`the adapter for version ${link.version} did not start`, runtime().simulate(link))
  },
  renumber: ([links, isTrial]: [LinkPlan[], boolean]) => {
    modules.push(...links)
    return reported('an adapter of the rollback did not start', runtime().renumber(links, isTrial))
  },
  connect: async ([id, version]: [number, number]) =>
    sendSocket(id, await (command?.accept?.() ?? runtime().connect(version))),
  remove: ([versions]: [number[]]) => runtime().remove(versions),
  stop: async ([boundMs]: [number]) => {
    const stopped = await runtime().stop(boundMs)
    // The daemon kills this process once it gets this response, so wait until the responses to pending calls have been sent.
    await new Promise(setImmediate)
    return { ...stopped, isKilled: isApplicationKilled }
  },
  members: ([list]: [GroupMember[]]) => {
    members = list
  },
  place: async ([plan]: [CallerSidePlan]) => {
    const { CallerSideObjects } = await import('./caller-side-objects.ts')
    callerSide ??= new CallerSideObjects({ log: outward.log, call: passOn })
    await callerSide.add(plan)
  },
  'warm-guest': async ([plan]: [CallerSidePlan]) => {
    modules.push(...plan.links)
    callerSideLinks = await makeCallerSideLinks(plan, {
      delegate: ({ args, ...call }) => ask('delegate', call, args),
      log: outward.log
    })
    flushCompileCache()
  },
  visit: async ([run, method, callId, held, timeoutMs, via, passed]: VisitArguments) => {
    if (callerSideLinks === null) throw new Error('no adapter has been loaded in this process')
    const args = passed.value as Value[]
    const answer = callerSideLinks.call({ run, method, args, callId, held, via, leftMs: countdown(timeoutMs) })
    return encoded(await reported(`${method} threw`, answer, { callId, args }))
  },
  'warm-transform': async ([plan]: [TransformPlan]) => {
    // This is loaded on demand, because processes that run objects do not need the code that copies state.
    const transforms = await import('./transform.ts')
    await extension.beforeImport(plan, conversation, onApplicationKilled)
    transform = await transforms.Transform.warm(plan, {
      log: outward.log,
      applications: extension.applications,
      progress: (fraction) => conversation.notify('progress', fraction)
    })
    await ahead(() => runTransformOnce(plan.module !== null))
    flushCompileCache()
  },
  'release-file': () => runtime().state.releaseFile(),
  'is-derived': () => warmed().isDerived,
  'copy-ahead': ([reserveBytes]: [number]) => warmed().copyAhead(reserveBytes).catch(rethrowHostFailure),
  'copy-snapshot': ([reserveBytes, isLast]: [number, boolean]) =>
    warmed().copySnapshot(reserveBytes, isLast).catch(rethrowHostFailure),
  'list-changes': ([isFollowed]: [boolean]) => runtime().state.listChanges(isFollowed).catch(rethrowHostFailure),
  changes: () => Encoded.of(runtime().state.changes()),
  'copy-apart': ([reserveBytes, hasStore]: [number, boolean]) =>
    warmed().copyApart(reserveBytes, hasStore).catch(rethrowHostFailure),
  'convert-ahead': async ([reserveBytes]: [number]) => {
    if (warmed().convertsAhead) (await import('./small-heap.ts')).keepHeapSmall()
    return await warmed().convertAhead(reserveBytes).catch(rethrowHostFailure)
  },
  follow: ([changes]: [Encoded]) =>
    warmed()
      .follow(changes.value as unknown as StateChanges)
      .catch(rethrowHostFailure),
  'end-ahead': () => warmed().endAhead(),
  'try-migrate': async ([reserveBytes]: [number]) => {
    const { offerToOomKiller } = await import('../../base/os/processes.ts')
    // The host may lack the memory for both the trial and the version that is serving.
    offerToOomKiller(process.pid)
    return await warmed().tryMigrate(reserveBytes)
  },
  transform: async ([reserveBytes, hasStore, trial]: [number, boolean, MigrateTrial | null]) => {
    const unkept = await warmed().run(reserveBytes, hasStore, trial ?? undefined)
    return { unkept, outcome: warmed().outcome }
  },
  'start-command': async ([request]: [CommandRequest]) => {
    await extension.beforeImport(request, conversation, onApplicationKilled)
    command = await extension.startCommand(request, conversation).catch(rethrowHostFailure)
  },
  command: ([method, ...args]: [keyof RunningCommand, ...unknown[]]) => Reflect.apply(command![method]!, command, args),
  ask: ([module, facts]: [string, ScheduleFacts]) => runSchedule(module, facts),
  inspect: async ([module, args]: [string, string[]]) => (await importDefault(module))(...args),
  compile: async () => {
    // A sandboxed process cannot write to the cache, so every upgrade would otherwise compile these modules again.
    await Promise.all([
      import('./caller-side-objects.ts'),
      import('./class-counts.ts'),
      import('./request-service.ts'),
      import('./small-heap.ts'),
      import('./thrown-errors.ts'),
      import('./transform.ts'),
      import('../../base/sqlite/changed-keys.ts'),
      import('../../../src/schedule/custom-api.ts'),
      extension.compile()
    ])
    flushCompileCache()
  },
  probe: async ([module]: [string]) => {
    await importDefault(module)
  }
}

const passOn = ({ args, ...call }: OutwardCall): Promise<Value> => ask('outward', call, args)

const outward: RuntimeOutward = {
  call: (call) => (callerSide === null ? passOn(call) : callerSide.call(call)),
  members: () => members,
  hosts: (className, version) => conversation.request('hosts', className, version),
  log: (message, fields) => conversation.log(message, fields),
  counted: (...counted) => conversation.notify('counted', ...counted),
  faulty: (version, reason) => conversation.notify('faulty', version, reason),
  threw: (what, error) => void threw(what, error),
  isBackedUp: watchBackups(process.cwd()),
  fatal: (error) => {
    conversation.notify('fatal', error.message, lacksSpace(error))
    conversation.finish()
    process.exitCode = 1
  }
}

function onApplicationKilled(): void {
  isApplicationKilled = true
  outward.log('the application did not exit within "stopsWithin" after its stop signal, and was killed', {})
}

/** Logs an error from hosted code with its stack trace. The module that formats errors is loaded when the first error occurs. */
async function threw(what: string, error: unknown, call?: FailedCall): Promise<void> {
  try {
    if (errors === undefined) {
      const { ThrownErrors } = await import('./thrown-errors.ts')
      errors ??= new ThrownErrors(outward.log, () => modules.flatMap(({ module }) => module ?? []), showsValues)
    }
    errors.report(what, error, call)
  } catch (cause) {
    outward.log(what, { error: String(error), 'no stack': String(cause) })
  }
}

/** Awaits `code`, and logs any error before rethrowing it, because the daemon may kill this process as soon as it sees the error. */
async function reported<T>(what: string, code: Promise<T>, call?: FailedCall): Promise<T> {
  try {
    return await code
  } catch (error) {
    await threw(what, error, call)
    throw error
  }
}

/** Passes a connection to the daemon. The daemon cannot open it directly, because a sandboxed process has its own network namespace. */
function sendSocket(id: number, socket: Socket): Promise<void> {
  return new Promise((resolve, reject) => {
    const onSent = (error: Error | null): void => (error === null ? resolve() : reject(error))
    Reflect.apply(send!, process, [id, socket, {}, onSent])
  })
}

/** Sends a call to the daemon. Throws if the arguments are not plain values. */
async function ask(kind: string, call: object, args: Value[]): Promise<Value> {
  const answer: Encoded = await conversation.request(kind, call, encoded(args, undefined, 'no'))
  return answer.value
}

/**
 * Rethrows an error. If the root cause is a full disk or a process that could not be started, the error is given the name of
 * that cause. The name tells the daemon that the hosted code is not at fault.
 */
function rethrowHostFailure(error: Error): never {
  const { message } = error
  if (lacksSpace(error)) throw new Refusal('NoSpace', message, { cause: error })
  for (let cause: unknown = error; cause instanceof Error; cause = cause.cause)
    if (cause.name === 'NotStarted') throw new NotStarted(message, { cause: error })
  throw error
}

/** Runs a warm-up step. A failure only costs time later, so it is logged and does not count against the new version. */
async function ahead(run: () => Promise<void>): Promise<void> {
  try {
    await run()
  } catch (error) {
    outward.log('the warm-up run failed, so the first calls will be slower', { reason: String(error) })
  }
}

function warmed(): Transform {
  if (transform === null) throw new Error('no migration has been loaded in this process')
  return transform
}

function runtime(): ObjectRuntime {
  if (object === null) throw new Error('no object has been loaded in this process')
  return object
}
