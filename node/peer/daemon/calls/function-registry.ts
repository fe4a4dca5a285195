/** Holds the functions that a program has provided to its peer so far (SPEC V22). */
import type { ProvidedFunction, ProvidedFunctions } from '../../../../src/versions/author-api.ts'
import { readProvided } from '../../../../src/versions/provided.ts'

/** It may outlive a restart of the peer. No function is ever withdrawn, so a check that has found one need not be repeated. */
export class FunctionRegistry {
  readonly #functions = new Map<string, ProvidedFunction>()
  /** The running peer sets this. */
  onChange: (() => void) | undefined

  /** @throws Refusal Usage */
  constructor(functions: ProvidedFunctions = {}) {
    this.add(functions)
  }

  get names(): string[] {
    return [...this.#functions.keys()]
  }

  get(name: string): ProvidedFunction | undefined {
    return this.#functions.get(name)
  }

  /** @throws Refusal Usage, in which case nothing is added */
  add(functions: ProvidedFunctions): void {
    for (const [name, one] of readProvided('provide', functions)) this.#functions.set(name, one)
    this.onChange?.()
  }
}
