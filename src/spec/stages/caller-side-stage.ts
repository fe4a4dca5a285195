/**
 * A stage that runs the stateless methods of simulation objects on the caller's side. Histories must give the same
 * results as on the callee's node, and the methods must really be stateless in every run.
 */
import type { Interface } from '../../upgrade/manifest.ts'
import type { Value } from '../../versions/author-api.ts'
import { type CallerSideLink, CallerSideLinks } from '../../versions/caller-side-links.ts'
import { passed } from './plain-values.ts'
import type { CheckedCode, Stage, Subject } from './stage.ts'

const isStateless = (declared: Interface, method: string): boolean => declared.methods[method]?.stateless === true

/** Whether any method of the simulation objects can run on the caller's side. All methods of a `subtype` can. */
export function claimsStateless({ future, past }: CheckedCode): boolean {
  if (past === 'subtype') return true
  return [future, past].some(
    (so) => so !== null && Object.values(so.interface.methods).some((method) => method.stateless === true)
  )
}

export const callersStage = (code: CheckedCode, inner: Stage): Stage => ({
  name: "on callers' nodes",
  open: async (hooks) => new CallersSubject(code, await inner.open(hooks))
})

/** Wraps a node under test. It runs stateless methods through `CallerSideLinks`, and passes everything else to the wrapped node. */
class CallersSubject implements Subject {
  readonly #code: CheckedCode
  readonly #inner: Subject
  #upgraded = false
  #runs = 0

  constructor(code: CheckedCode, inner: Subject) {
    this.#code = code
    this.#inner = inner
  }

  call(version: number, method: string, args: readonly Value[]): Promise<Value> {
    const { from, to, old, new: next, future, past } = this.#code
    if (!this.#upgraded && version === to && future !== null && isStateless(future.interface, method)) {
      const link = { version, className: next.className, role: 'future' as const, ...future }
      return this.#host(link, { version: from, ...old }, method, args)
    }
    const isHosted = past === 'subtype' || (past !== null && isStateless(past.interface, method))
    if (this.#upgraded && version === from && isHosted) {
      const so = past === 'subtype' ? { interface: old.interface, intercepts: [], construct: null } : past
      const link = { version, className: old.className, role: 'past' as const, ...so }
      return this.#host(link, { version: to, ...next }, method, args)
    }
    return this.#inner.call(version, method, args)
  }

  async #host(
    link: CallerSideLink,
    delegate: { version: number; className: string; interface: Interface },
    method: string,
    args: readonly Value[]
  ): Promise<Value> {
    const components = {
      peer: 'the-caller',
      delegate: (call: { method: string; args: Value[] }) => this.#inner.call(delegate.version, call.method, call.args),
      log: () => undefined
    }
    const run = ++this.#runs
    const leftMs = () => Number.POSITIVE_INFINITY
    const links = new CallerSideLinks(components, [link], delegate)
    const call = { run, method, args: passed(args) as Value[], callId: `caller-${run}`, held: false, leftMs }
    return passed(await links.call(call))
  }

  simulate(): Promise<void> {
    return this.#inner.simulate()
  }
  async upgrade(interruptedAfter?: number): Promise<void> {
    await this.#inner.upgrade(interruptedAfter)
    this.#upgraded = true
  }
  restart(): Promise<void> {
    return this.#inner.restart()
  }
  elapse(ms: number): Promise<void> {
    return this.#inner.elapse(ms)
  }
  close(): Promise<void> {
    return this.#inner.close()
  }
}
