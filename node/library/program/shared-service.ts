/**
 * Versions of an HTTP service that are one release (SPEC Y23): a rollback brings version 1 back as version 3, and version 4 brings
 * version 2 again. Between the simulation objects of such a chain, requests of version 1 would be translated to version 2 and back, with
 * what is lost on the way. So each link asks those toward the object for one that is of its release, and hands its requests to that.
 */
import type { ObjectContext, SimulationContext, Value } from '../../../src/versions/author-api.ts'
import { exactContext } from '../../../src/versions/exact-context.ts'
import type { Step } from '../../http1/tunnel.ts'

/** Asked by a link; earlier releases, and links that do not know, answer something else than true. */
interface Question {
  step: 'shares'
  versions: readonly number[]
}
/** The versions of the link that hands a step on. */
type Handed = Step & { of?: readonly number[] }

type ServiceClass = new (context: any) => { http(step: Step): Promise<Value> }

/** Steps of the host to each link for itself. */
const OWN_STEPS: ReadonlySet<string> = new Set(['drain', 'cut', 'accepts'])

/**
 * @param Class an object or a simulation object that serves HTTP
 * @param like versions that are the same release as its own
 */
export function sharedService(Class: ServiceClass, like: readonly number[]): ServiceClass {
  // `pack` names what is wrong with it.
  if (typeof Class !== 'function' || typeof Class.prototype?.http !== 'function') return Class
  const Shared = class extends Class {
    readonly #versions: readonly number[]
    readonly #delegate: SimulationContext['delegate'] | undefined
    /** Whether a link below is of the same release. Links below one stay as long as it runs. */
    #isShared: boolean | undefined

    constructor(context: ObjectContext | SimulationContext) {
      super(exactContext(Class, context))
      this.#versions = [context.version, ...like]
      this.#delegate = 'delegate' in context ? context.delegate : undefined
    }

    override async http(step: Handed | Question): Promise<Value> {
      if (step.step === 'shares') return this.#isOf(step.versions) || (await this.#asksBelow(step.versions))
      if (OWN_STEPS.has(step.step)) return await super.http(step)
      const { of, ...own } = step
      if (of !== undefined && !this.#isOf(of)) return await this.#delegate!.http(step)
      this.#isShared ??= await this.#asksBelow(this.#versions)
      return await (this.#isShared ? this.#delegate!.http({ ...own, of: this.#versions }) : super.http(own as Step))
    }

    #isOf(versions: readonly number[]): boolean {
      return versions.some((one) => this.#versions.includes(one))
    }

    async #asksBelow(versions: readonly number[]): Promise<boolean> {
      const answer = this.#delegate?.http({ step: 'shares', versions })
      return (await Promise.resolve(answer).catch(() => false)) === true
    }
  }
  return Object.defineProperty(Shared, 'name', { value: Class.name })
}
