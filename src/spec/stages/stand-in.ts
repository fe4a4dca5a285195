/** Takes the place of the program that provides functions, in the check, in `upstart dev` and in tests (SPEC V22). */
import { missingFunctions, type Needs } from '../../upgrade/permissions.ts'
import type { ProvidedFunction, ProvidedFunctions, Value } from '../../versions/author-api.ts'
import { checkNamed, type ProvidedCall, readProvided, runProvided } from '../../versions/provided.ts'
import { MissingStub } from './other-classes.ts'
import { passed } from './plain-values.ts'

/** Returns new functions, with a state of their own. */
export type CreateFunctions = () => ProvidedFunctions

export const describeMissingStandIn = (names: string): string => `"standIn" has no function ${names}`

/** The functions of one peer. Like those of a program, they keep their state when an object restarts or upgrades. */
export class StandIn {
  /** The last function that was called and does not exist. The owner clears it. */
  missed: string | undefined
  readonly #functions: ReadonlyMap<string, ProvidedFunction>

  /** @throws Refusal Usage */
  constructor(create: CreateFunctions | undefined) {
    this.#functions = readProvided('standIn', create === undefined ? {} : create())
  }

  /** Lists the functions that some versions need, and that do not exist. */
  listMissing(needs: readonly (Needs | undefined)[]): string[] {
    return [...new Set(needs.flatMap((one) => missingFunctions(one, [...this.#functions.keys()])))]
  }

  /** @param needsOf returns what a version of the calling class needs. @default the code may call every function */
  async answer(
    call: ProvidedCall & { args: Value[] },
    needsOf?: (version: number) => Needs | undefined
  ): Promise<Value> {
    if (needsOf !== undefined) checkNamed(call, needsOf)
    const provided = this.#functions.get(call.method)
    if (provided !== undefined) return passed(await runProvided(provided, call, passed(call.args) as Value[]))
    this.missed = call.method
    throw new MissingStub(`${describeMissingStandIn(call.method)}; add it`)
  }
}
