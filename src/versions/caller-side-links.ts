/**
 * Runs simulation objects on the caller's node (SPEC G3, G4). They have no state, and their delegate is on another node. Each
 * method invocation may make at most one call to its delegate. Anything else that would need the callee's node makes the call
 * fail. The methods `start`, `initial` and `intercept` are never called here, because they use state.
 */
import { CallError } from '../errors.ts'
import type { Interface } from '../upgrade/manifest.ts'
import type { CallSource, KeyValueStore, Value } from './author-api.ts'
import { asCallError } from './execution.ts'
import { Link, type LinkInit, wouldBlock } from './link.ts'
import { CallContext, currentContext, newOperation, type Operation, runInContext } from './nested-calls.ts'
import type { LinkPorts } from './object-context.ts'

/** A call to the remote delegate. The host looks up the target node and object by the `run` number. */
export interface DelegateCall {
  run: number
  method: string
  args: Value[]
  timeoutMs: number
}

export interface CallerSideCall {
  /** The number by which the host identifies this call. The host is responsible for sending the delegate call. */
  run: number
  method: string
  args: Value[]
  callId: string
  held: boolean
  /** Whose call this peer will claim to pass on. @default that of a class */
  via?: CallSource['via'] | undefined
  /** Returns the number of milliseconds until the caller's timeout. */
  leftMs: () => number
}

export interface CallerSideComponents {
  peer: string
  delegate(call: DelegateCall): Promise<Value>
  log(message: string, fields: Record<string, Value>): void
}

export type CallerSideLink = Pick<LinkInit, 'version' | 'className' | 'interface' | 'construct'> & {
  role: 'past' | 'future'
}

/** A path under which no file can be created. */
const NO_DIRECTORY = '/dev/null'

/** The progress of one call through these links. */
interface Run {
  readonly number: number
  /** The value of `context.caller`, which is what the callee would see. */
  readonly source: CallSource
  /** Whether the call to the remote delegate has been sent. */
  sent: boolean
  /** The error to fail with, if the code did something that a stateless method must not do. */
  breach: CallError | undefined
}

/**
 * A stack of stateless simulation objects on top of a remote delegate. It enforces statelessness at run time. A violation fails
 * the whole call with `NotStateless`, even if the author's code catches the error.
 */
export class CallerSideLinks {
  readonly #components: CallerSideComponents
  readonly #remote: Link
  readonly #top: Link
  readonly #runs = new WeakMap<Operation, Run>()
  /** The links for `past: 'subtype'`, which have no code and are therefore always stateless. */
  readonly #passing = new WeakSet<Link>()

  /** @param links the links to construct, starting with the link closest to the delegate */
  constructor(
    components: CallerSideComponents,
    links: readonly CallerSideLink[],
    delegate: { version: number; className: string; interface: Interface }
  ) {
    this.#components = components
    this.#remote = linkOf({ ...delegate, role: 'current', construct: null }, this.#space(), null)
    const ports = this.#ports()
    this.#top = links.reduce((below, init) => {
      const link = linkOf(init, this.#space(), below)
      if (init.construct === null) this.#passing.add(link)
      link.construct(ports)
      return link
    }, this.#remote)
  }

  /** Calls a method of the topmost link. @throws CallError */
  async call({ run: number, method, args, callId, held, via = 'class', leftMs }: CallerSideCall): Promise<Value> {
    const link = this.#top
    const { concurrent } = link.declared(method)
    if (held && !concurrent) throw wouldBlock(link.title, method)
    const run: Run = { number, source: { peer: this.#components.peer, via }, sent: false, breach: undefined }
    const operation = newOperation(callId, leftMs)
    this.#runs.set(operation, run)
    try {
      const value = await this.#execute(link, method, args, operation, held)
      if (run.breach !== undefined) throw run.breach
      return value
    } catch (error) {
      throw run.breach ?? error
    }
  }

  async #execute(link: Link, method: string, args: Value[], operation: Operation, held: boolean): Promise<Value> {
    const { kind } = link.declared(method)
    const { source } = this.#runs.get(operation)!
    const frame = new CallContext(link, operation, kind === 'mutator' ? 'change' : 'look', false, held, source)
    try {
      return await runInContext(frame, () => link.invoke(method, args))
    } catch (error) {
      throw asCallError(error, link, method, frame)
    }
  }

  async #callDelegate(link: Link, method: string, args: Value[]): Promise<Value> {
    const frame = currentContext()
    if (frame === undefined || frame.link !== link)
      throw new Error(`${link.title} may call its delegate only while one of its own methods runs`)
    const delegate = link.delegate!
    const declared = delegate.declared(method)
    if (declared.kind === 'mutator' && frame.permission !== 'change')
      throw new Error(`${delegate.title}.${method} is a mutator; only a mutator of ${link.title} may call it`)
    if (frame.hasDelegated) throw this.#breach(frame, `it made a second delegate call, ${method}`)
    if (delegate !== this.#remote && declared.stateless !== true && !this.#passing.has(delegate))
      throw this.#breach(frame, `it called ${delegate.title}.${method}, which is not stateless`)
    frame.hasDelegated = true
    const { operation } = frame
    return await frame.inOrder(async () => {
      if (delegate !== this.#remote) return this.#execute(delegate, method, args, operation, frame.held)
      const run = this.#runs.get(operation)!
      run.sent = true
      return this.#components.delegate({ run: run.number, method, args, timeoutMs: Math.max(0, operation.leftMs()) })
    })
  }

  /** Records a violation and returns its error. The whole call fails with that error, even if the author's code catches it. */
  #breach(frame: CallContext, what: string): CallError {
    const run = this.#runs.get(frame.operation)!
    const done = run.sent ? 'its first call may have been executed' : 'nothing was executed'
    const text = `a method of ${frame.link.title} is declared stateless, but ${what}; ${done}`
    run.breach ??= new CallError('NotStateless', text)
    return run.breach
  }

  #refuse(what: string): never {
    const frame = currentContext()
    if (frame === undefined)
      throw new Error(`an adapter that runs on the caller's node cannot do background work: ${what}`)
    throw this.#breach(frame, what)
  }

  #space(): KeyValueStore {
    const refuse = () => this.#refuse('it used its state')
    return { get: refuse, put: refuse, delete: refuse, entries: refuse }
  }

  #ports(): LinkPorts<Link> {
    const { peer, log } = this.#components
    return {
      peer,
      group: null,
      members: () => [],
      hosts: async () => this.#refuse('it asked for the hosts of a class'),
      log,
      callDelegate: (link, method, args) => {
        const answer = this.#callDelegate(link, method, args)
        // If the code does not await the call, its failure is reported by the enclosing run.
        answer.catch(() => undefined)
        return answer
      },
      wait: async () => this.#refuse('it waited for a change'),
      callProvided: async (_link, name) => this.#refuse(`it called the provided function ${name}`),
      callSelf: async () => this.#refuse('it called itself'),
      callOutward: async (_link, className) => this.#refuse(`it called ${className} on another node`)
    }
  }
}

type AnyLink = Pick<LinkInit, 'version' | 'className' | 'role' | 'interface' | 'construct'>

/** Creates a link that intercepts nothing, since it has no state to update. */
const linkOf = (init: AnyLink, space: KeyValueStore, delegate: Link | null): Link =>
  new Link({ ...init, intercepts: [], directory: NO_DIRECTORY }, space, delegate)
