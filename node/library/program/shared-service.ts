/**
 * Bypasses needless translation between versions of an HTTP service that run the same code.
 *
 * For example, a rollback restores version 1 as version 3, and version 4 reintroduces version 2. A request for version 1 would
 * then be translated to version 2 and back, which can lose information. To avoid that, each simulation object looks for a link
 * with the same code between itself and the current object, and hands its requests directly to that link.
 */
import type { ObjectContext, SimulationContext, Value } from '../../../src/versions/author-api.ts'
import { exactContext } from '../../../src/versions/exact-context.ts'
import type { Step } from '../../base/http/tunnel.ts'

/**
 * Asks whether a link, or any link closer to the current object, runs the same code as one of `versions`. Any response other
 * than true means no, including the response of a link that does not understand the question.
 */
interface Question {
  step: 'shares'
  versions: readonly number[]
}
/** A step that may have been forwarded from one link to another. If it was, `of` lists the versions of the link that forwarded it. */
type Handed = Step & { of?: readonly number[] }

type ServiceClass = new (context: any) => { http(step: Step): Promise<Value> }

/** The steps that the host addresses to each link individually. They are never forwarded to another link. */
const OWN_STEPS: ReadonlySet<string> = new Set(['drain', 'cut', 'accepts'])

/**
 * Wraps a class so that it takes part in this bypass.
 * @param Class the class of an object or simulation object that serves HTTP
 * @param like the other versions that run the same code
 * @param bypassed a version whose own clients need no translation. At that version, the class serves only the clients of `like`.
 * @param passed earlier versions that have the API of the next link. Their requests go on as if they had been sent to that link.
 */
export function sharedService(
  Class: ServiceClass,
  like: readonly number[],
  bypassed?: number,
  passed: readonly number[] = []
): ServiceClass {
  // If the class is invalid, leave it to `pack` to report the error.
  if (typeof Class !== 'function' || typeof Class.prototype?.http !== 'function') return Class
  const isPassed = (versions: readonly number[]): boolean => versions.some((one) => passed.includes(one))
  const Shared = class extends Class {
    readonly #versions: readonly number[]
    readonly #isBypassed: boolean
    readonly #delegate: SimulationContext['delegate'] | undefined
    /**
     * Whether a link closer to the current object runs the same code. The result can be cached because those links do not
     * change while this link runs.
     */
    #isShared: boolean | undefined

    constructor(context: ObjectContext | SimulationContext) {
      super(exactContext(Class, context))
      this.#isBypassed = context.version === bypassed
      this.#versions = this.#isBypassed ? like : [context.version, ...like]
      this.#delegate = 'delegate' in context ? context.delegate : undefined
    }

    override async http(step: Handed | Question): Promise<Value> {
      if (step.step === 'shares' && isPassed(step.versions)) return true
      if (step.step === 'shares') return this.#hasSameCode(step.versions) || (await this.#isSharedBelow(step.versions))
      if (OWN_STEPS.has(step.step)) return await super.http(step)
      const { of, ...own } = step
      if (of !== undefined && isPassed(of)) return await this.#delegate!.http(own)
      if (of === undefined ? this.#isBypassed : !this.#hasSameCode(of)) return await this.#delegate!.http(step)
      this.#isShared ??= await this.#isSharedBelow(this.#versions)
      return await (this.#isShared ? this.#delegate!.http({ ...own, of: this.#versions }) : super.http(own as Step))
    }

    #hasSameCode(versions: readonly number[]): boolean {
      return versions.some((one) => this.#versions.includes(one))
    }

    async #isSharedBelow(versions: readonly number[]): Promise<boolean> {
      const answer = this.#delegate?.http({ step: 'shares', versions })
      return (await Promise.resolve(answer).catch(() => false)) === true
    }
  }
  return Object.defineProperty(Shared, 'name', { value: Class.name })
}

/** A simulation object that translates nothing. Unlike a `subtype` link, it can take part in the bypass. */
export class PassingService {
  static methods = { http: { kind: 'mutator', concurrent: true } } as const
  readonly #delegate: SimulationContext['delegate']

  constructor({ delegate }: SimulationContext) {
    this.#delegate = delegate
  }

  http(step: Step): Promise<Value> {
    return this.#delegate.http(step)
  }
}
