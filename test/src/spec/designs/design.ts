/** Helpers for defining small correct and incorrect class upgrades, with types that differ from the examples. */

import type { Specification } from '../../../../src/spec/model/specification.ts'
import { type CodeClock, MemoryStage } from '../../../../src/spec/stages/memory-stage.ts'
import type { CheckedCode, CheckedSimulation } from '../../../../src/spec/stages/stage.ts'
import type { KeyValueStore, TransformFunction, Value } from '../../../../src/versions/author-api.ts'
import { interceptsOf, interfaceOf } from '../../../fixtures/sets/links.ts'

export interface Design {
  spec: Specification
  old: any
  next: any
  future?: any
  past?: any
  transform?: TransformFunction
  /** A pattern that the report must match, or null if the design is correct. */
  wrong: RegExp | null
}

/** The base class of the designs, which stores a value under a key. */
export class Kept {
  readonly context: { readonly state: KeyValueStore; readonly delegate: any; readonly directory: string }
  constructor(context: any) {
    this.context = context
  }
  kept<Kind extends Value>(key: string, otherwise: Kind): Kind {
    return (this.context.state.get(key) as Kind | undefined) ?? otherwise
  }
  keep(key: string, value: unknown): void {
    this.context.state.put(key, value as Value)
  }
}

const simulation = (Code: any): CheckedSimulation => ({
  interface: interfaceOf(Code),
  intercepts: interceptsOf(Code),
  construct: (context) => new Code(context)
})

export function codeOf({ old, next, future, past, transform }: Design): CheckedCode {
  const object = (Code: any) => ({
    className: 'Checked',
    interface: interfaceOf(Code),
    construct: (context: any) => new Code(context)
  })
  return {
    from: 1,
    to: 2,
    old: object(old),
    new: object(next),
    future: future === undefined ? null : simulation(future),
    past: past === undefined ? null : past === 'subtype' ? past : simulation(past),
    transform: transform ?? null
  }
}

export const stageOf = (code: CheckedCode, { opaque, others }: Specification, clock?: CodeClock): MemoryStage =>
  new MemoryStage(code, {
    defer: (callback) => queueMicrotask(callback),
    rerun: { opaque },
    others,
    ...(clock && { clock })
  })

/** Builds a simulation object whose methods call the delegate's methods of the same name. */
export function passing(methods: Record<string, unknown>, changed: Record<string, (...args: any[]) => unknown> = {}) {
  class Passing extends Kept {
    static methods = methods
  }
  for (const name of Object.keys(methods)) {
    const value = function (this: Passing, ...args: unknown[]) {
      return this.context.delegate[name](...args)
    }
    Object.defineProperty(Passing.prototype, name, { value: changed[name] ?? value })
  }
  return Passing
}
