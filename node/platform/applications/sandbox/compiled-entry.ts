/**
 * The stub that `pack` compiles into the modules of an application (SPEC Y34). It hands each call to the peer, so that an update of
 * the peer also fixes the versions that are already installed.
 *
 * Commands import these modules too, to learn their methods. They offer no runtime, and get placeholders that refuse to run.
 */
import { HTTP_METHODS } from '../../../../src/http-method.ts'
import type { ObjectProgram } from '../../../../src/upgrade/program.ts'
import { type ApplicationRuntime, PEER_RUNTIME } from './runtime-offer.ts'

const findRuntime = (): ApplicationRuntime | undefined =>
  (globalThis as { [PEER_RUNTIME]?: ApplicationRuntime })[PEER_RUNTIME]

function refuse(): never {
  throw new Error(
    'this module belongs to an application, but its bundle has no description of it; deploy the application again'
  )
}

/** Returns a class that declares what the peer's class for this program declares. */
function createPlaceholder(program: ObjectProgram) {
  class Placeholder {
    static methods = { ...program.methods, ...(program.http ? HTTP_METHODS : {}) }
    static interchangeable = program.interchangeable
    static calls = program.calls
    static upgrade = refuse
    constructor() {
      refuse()
    }
  }
  for (const method of Object.keys(Placeholder.methods))
    Object.defineProperty(Placeholder.prototype, method, { value: refuse })
  return Placeholder
}

export function applicationOf(...[program, bundle, packed]: Parameters<ApplicationRuntime['applicationOf']>) {
  return findRuntime()?.applicationOf(program, bundle, packed) ?? createPlaceholder(program)
}

export const rollbackTo: ApplicationRuntime['rollbackTo'] = (...args) => findRuntime()?.rollbackTo(...args) ?? refuse
