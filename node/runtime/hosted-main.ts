/**
 * The program of a hosted process (SPEC H4): runs one object, one transform, or the probe of one module, and ends when its pipe to the
 * daemon closes.
 */
import { flushCompileCache } from 'node:module'
import { Socket } from 'node:net'
import { CallError, Refusal } from '../../src/errors.ts'
import type { ScheduleFacts } from '../../src/schedule/custom-api.ts'
import type { GroupMember, Value } from '../../src/versions/author-api.ts'
import type { CallerSideLinks } from '../../src/versions/caller-side-links.ts'
import type { OutwardCall } from '../../src/versions/chain-interface.ts'
import { Encoded } from '../encoding/encoded-value.ts'
import { logChangedValues } from '../encoding/value-codec.ts'
import { countdown } from '../host-protocol/deadlines.ts'
import {
  type GuestPlan,
  type LinkPlan,
  LOG_ARGUMENTS,
  NotStarted,
  type ObjectPlan,
  type TransformPlan
} from '../host-protocol/host.ts'
import { encoded, IpcChannel } from '../host-protocol/ipc.ts'
import { lacksSpace } from '../os/system-errors.ts'
import { type StateChanges, watchBackups } from '../sqlite/object-state.ts'
import type { CallerSideObjects } from './caller-side-objects.ts'
import {
  callHandlers,
  type FailedCall,
  importDefault,
  makeGuest,
  ObjectRuntime,
  type RuntimeOutward,
  runSchedule
} from './object-runtime.ts'
import type { ThrownErrors } from './thrown-errors.ts'
import type { Transform } from './transform.ts'
import { runObjectOnce, runTransformOnce } from './warm-up.ts'

type VisitArguments = [run: number, method: string, callId: string, held: boolean, timeoutMs: number, args: Encoded]

/** File descriptor of the pipe. */
const PIPE = 3

/** Node's own channel to the daemon, the only one that can carry sockets. Hosted code does not see it. */
const { send } = process
delete process.send
delete (process as Partial<NodeJS.Process>).disconnect

// Stacks then name the lines of the sources, also those that hosted code prints itself.
process.setSourceMapsEnabled(true)

const [maxFrameBytes, maxQueuedBytes] = process.argv.slice(2).map(Number) as [number, number]
const showsValues = process.argv.includes(LOG_ARGUMENTS)
let members: GroupMember[] = []
let object: ObjectRuntime | null = null
let transform: Transform | null = null
let guest: CallerSideLinks | null = null
/** SOs of other objects that this one calls. */
let callerSide: CallerSideObjects | null = null
const modules: Pick<LinkPlan, 'module'>[] = []
let errors: ThrownErrors | undefined

const conversation = new IpcChannel(new Socket({ fd: PIPE, readable: true, writable: true }), {
  maxFrameBytes,
  maxQueuedBytes,
  // A turn lasts as long as the calls that it executes, and the first of them may be answered long before the last.
  longestTurnMs: 2,
  closed: () => process.exit(0),
  lost: (kind, _, reason) => new CallError('Unavailable', `${kind}: ${reason}`),
  handlers: {
    warm: async ([plan]: [ObjectPlan]) => {
      modules.push(...plan.links)
      object = await reported('import failed', ObjectRuntime.warm(plan, outward))
      if (plan.ahead) await ahead(runObjectOnce)
      flushCompileCache()
    },
    start: async () => {
      const started = await reported('start failed', runtime().start()).catch(withoutBlame)
      const { acceptsConnections, failureStatuses } = runtime()
      return { ...started, acceptsConnections, ...(failureStatuses === undefined ? {} : { failureStatuses }) }
    },
    health: () => reported('health failed', runtime().health()).catch(withoutBlame),
    serve: () => runtime().serve(),
    ...callHandlers(runtime, { threw, begun: (ids) => conversation.notify('begun', ids) }),
    simulate: ([link]: [LinkPlan]) => {
      modules.push(link)
      return reported(`the simulation object of version ${link.version} did not start`, runtime().simulate(link))
    },
    connect: async ([id, version]: [number, number]) => sendSocket(id, await runtime().connect(version)),
    remove: ([versions]: [number[]]) => runtime().remove(versions),
    stop: async ([boundMs]: [number]) => {
      const stopped = await runtime().stop(boundMs)
      // The daemon ends this process after this answer, so the answers of calls are sent before it.
      await new Promise(setImmediate)
      return stopped
    },
    members: ([list]: [GroupMember[]]) => {
      members = list
    },
    place: async ([plan]: [GuestPlan]) => {
      const { CallerSideObjects } = await import('./caller-side-objects.ts')
      callerSide ??= new CallerSideObjects({ log: outward.log, call: passOn })
      await callerSide.add(plan)
    },
    'warm-guest': async ([plan]: [GuestPlan]) => {
      modules.push(...plan.links)
      guest = await makeGuest(plan, {
        delegate: ({ args, ...call }) => ask('delegate', call, args),
        log: outward.log
      })
      flushCompileCache()
    },
    visit: async ([run, method, callId, held, timeoutMs, passed]: VisitArguments) => {
      if (guest === null) throw new Error('no guest is warm')
      const args = passed.value as Value[]
      const answer = guest.call({ run, method, args, callId, held, leftMs: countdown(timeoutMs) })
      return encoded(await reported(`${method} threw`, answer, { callId, args }))
    },
    'warm-transform': async ([plan]: [TransformPlan]) => {
      // Objects do not need the code that copies states.
      const transforms = await import('./transform.ts')
      transform = await transforms.Transform.warm(plan, {
        log: outward.log,
        progress: (fraction) => conversation.notify('progress', fraction)
      })
      await ahead(() => runTransformOnce(plan.module !== null))
      flushCompileCache()
    },
    'release-file': () => runtime().state.releaseFile(),
    'copy-ahead': ([reserveBytes]: [number]) => warmed().copyAhead(reserveBytes).catch(withoutBlame),
    'list-changes': ([isFollowed]: [boolean]) => runtime().state.listChanges(isFollowed).catch(withoutBlame),
    changes: () => Encoded.of(runtime().state.changes()),
    'copy-apart': ([reserveBytes, hasStore]: [number, boolean]) =>
      warmed().copyApart(reserveBytes, hasStore).catch(withoutBlame),
    'convert-ahead': async ([reserveBytes]: [number]) => {
      if (warmed().convertsAhead) (await import('./small-heap.ts')).keepHeapSmall()
      return await warmed().convertAhead(reserveBytes).catch(withoutBlame)
    },
    follow: ([changes]: [Encoded]) =>
      warmed()
        .follow(changes.value as unknown as StateChanges)
        .catch(withoutBlame),
    'end-ahead': () => warmed().endAhead(),
    transform: ([reserveBytes, hasStore]: [number, boolean]) => warmed().run(reserveBytes, hasStore),
    ask: ([module, facts]: [string, ScheduleFacts]) => runSchedule(module, facts),
    compile: () => flushCompileCache(),
    probe: async ([module]: [string]) => {
      await importDefault(module)
    }
  }
})

const passOn = ({ args, ...call }: OutwardCall): Promise<Value> => ask('outward', call, args)

const outward: RuntimeOutward = {
  call: (call) => (callerSide === null ? passOn(call) : callerSide.call(call)),
  members: () => members,
  log: (message, fields) => conversation.notify('log', message, fields),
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

logChangedValues(outward.log)

/** Logs an error of hosted code with its stack. What does that is loaded with the first error. */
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

/** The error is logged before the daemon receives it, since it then may kill this process. */
async function reported<T>(what: string, code: Promise<T>, call?: FailedCall): Promise<T> {
  try {
    return await code
  } catch (error) {
    await threw(what, error, call)
    throw error
  }
}

/** Gives a connection to the daemon, which cannot open it itself: a confined process has a network of its own. */
function sendSocket(id: number, socket: Socket): Promise<void> {
  return new Promise((resolve, reject) => {
    const onSent = (error: Error | null): void => (error === null ? resolve() : reject(error))
    Reflect.apply(send!, process, [id, socket, {}, onSent])
  })
}

/** Sends a call to the daemon. Refuses arguments that are not plain values. */
async function ask(kind: string, call: object, args: Value[]): Promise<Value> {
  const answer: Encoded = await conversation.request(kind, call, encoded(args))
  return answer.value
}

/** The daemon recognizes by the name of an error that the code is not at fault, however the error was wrapped. */
function withoutBlame(error: Error): never {
  const { message } = error
  if (lacksSpace(error)) throw new Refusal('NoSpace', message, { cause: error })
  for (let cause: unknown = error; cause instanceof Error; cause = cause.cause)
    if (cause.name === 'NotStarted') throw new NotStarted(message, { cause: error })
  throw error
}

/** A failure here only costs time, and does not count against the version that is being prepared. */
async function ahead(run: () => Promise<void>): Promise<void> {
  try {
    await run()
  } catch (error) {
    outward.log('the code could not be run in advance; the first calls will take longer', { reason: String(error) })
  }
}

function warmed(): Transform {
  if (transform === null) throw new Error('no transform is warm')
  return transform
}

function runtime(): ObjectRuntime {
  if (object === null) throw new Error('no object is warm')
  return object
}
