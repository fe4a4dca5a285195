/**
 * Builds the context that the code of one link receives. It gives the code access to its state, its group and its
 * log, and lets it call itself, its delegate and other objects.
 */
import type { CallSource, CallTarget, GroupMember, KeyValueStore, SimulationContext, Value } from './author-api.ts'
import { calledObject, type Methods } from './called-object.ts'
import { currentContext } from './nested-calls.ts'
import { withWriteCheck } from './state-store.ts'
import type { HostWaitOptions } from './wait-options.ts'

/** The properties of a link that its context needs. */
interface ContextOwner {
  readonly interface: { methods: object }
  readonly version: number
  readonly title: string
  readonly space: KeyValueStore
  readonly draining: AbortSignal
  /** The link's delegate, or null for the current object. */
  readonly delegate: Pick<ContextOwner, 'interface'> | null
}

/** The operations that the chain provides to a link's context. */
export interface LinkPorts<Link> {
  readonly peer: string
  readonly group: string | null
  callSelf(link: Link, method: string, args: Value[]): Promise<Value>
  callDelegate(link: Link, method: string, args: Value[]): Promise<Value>
  callOutward(link: Link, className: string, method: string, args: Value[], target: CallTarget): Promise<Value>
  callProvided(link: Link, name: string, args: Value[]): Promise<Value>
  wait(link: Link, check: () => unknown, options: HostWaitOptions): Promise<unknown>
  members(): GroupMember[]
  hosts(link: Link, className: string): Promise<GroupMember[]>
  log(message: string, fields: Record<string, Value>): void
}

export function contextOf<Link extends ContextOwner>(
  link: Link,
  directory: string,
  ports: LinkPorts<Link>
): SimulationContext<Methods> {
  const own: CallSource = Object.freeze({ peer: ports.peer, via: 'class' })
  const context = {
    peer: ports.peer,
    group: ports.group,
    version: link.version,
    directory,
    state: guarded(link),
    get callId() {
      return currentContext()?.operation.callId
    },
    get caller() {
      return currentContext()?.source ?? own
    },
    provided: calledObject((name, args) => ports.callProvided(link, name, args)),
    get draining() {
      return link.draining
    },
    waitFor: (check: () => unknown, options: HostWaitOptions) => ports.wait(link, check, options),
    self: calledObject((method, args) => ports.callSelf(link, method, args), declaredBy(link)),
    members: () => ports.members(),
    hosts: (className: string) => ports.hosts(link, className),
    call: (className: string, method: string, args: Value[], target: CallTarget = {}) =>
      ports.callOutward(link, className, method, args, target),
    object: (className: string, target: CallTarget = {}) =>
      calledObject((method, args) => ports.callOutward(link, className, method, args, target)),
    // Hosts that export metrics replace this no-op.
    metrics: { count: () => undefined },
    log: (message: string, fields: Record<string, Value> = {}) => ports.log(message, { link: link.title, ...fields })
  }
  if (link.delegate === null) return context as unknown as SimulationContext<Methods>
  return Object.assign(context, {
    delegate: calledObject((method, args) => ports.callDelegate(link, method, args), declaredBy(link.delegate))
  }) as unknown as SimulationContext<Methods>
}

const declaredBy =
  (link: Pick<ContextOwner, 'interface'>) =>
  (method: string): boolean =>
    Object.hasOwn(link.interface.methods, method)

/**
 * Wraps the link's part of the store so that only the link's own mutators, `start`, `initial` and `stop` can write to it. Any
 * other write would happen outside a transaction, or inside the transaction of an unrelated call.
 */
function guarded(link: ContextOwner): KeyValueStore {
  return withWriteCheck(link.space, (key) => {
    const frame = currentContext()
    if (frame === undefined || frame.link !== link || frame.permission === 'look') {
      const why = frame === undefined ? 'no call is running' : 'the running method is not a mutator that holds the lock'
      throw new Error(
        `${link.title} may not write ${key} now: ${why}; write only from a mutator that is not concurrent`
      )
    }
  })
}
