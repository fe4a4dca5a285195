/**
 * Instruments a link's code with interruption points, at which the check can run another call or kill the process.
 * There are points before and after each delegate call, and between a mutator or interception and its commit.
 */
import type { Interface } from '../../upgrade/manifest.ts'
import type { HostedObject, SimulationContext, Value } from '../../versions/author-api.ts'
import { type CallContext, currentContext } from '../../versions/nested-calls.ts'
import type { Hooks } from './stage.ts'

type Construct = (context: any) => HostedObject
type Method = (...args: Value[]) => unknown

/**
 * The delegate calls that each running method has made. They are tracked so that a method finishes only after its calls have
 * finished, even if the code does not await them.
 */
type Calls = WeakMap<CallContext, Promise<unknown>[]>

export function withHooks(construct: Construct, { methods }: Interface, { point }: Hooks): Construct {
  if (point === undefined) return construct
  const ends = (name: string) => name === 'intercept' || methods[name]?.kind === 'mutator'
  return (context: SimulationContext) => {
    const calls: Calls = new WeakMap()
    const instance = construct(aroundDelegate(context, point, calls))
    return new Proxy(instance, {
      get: (target, name) => {
        const member = Reflect.get(target, name) as unknown
        if (typeof member !== 'function') return member
        // Bind `this` to the object itself, because its private fields are not accessible through the proxy.
        if (typeof name === 'symbol') return member.bind(target)
        return async (...args: Value[]) => {
          const frame = currentContext()
          const result = await (member as Method).apply(target, args)
          if (frame !== undefined) await Promise.allSettled(calls.get(frame) ?? [])
          if (ends(name)) await point()
          return result
        }
      }
    })
  }
}

function aroundDelegate(context: SimulationContext, point: NonNullable<Hooks['point']>, calls: Calls) {
  const { delegate } = context
  if (delegate === undefined) return context
  const around = new Proxy(delegate, {
    get: (target, name) => {
      if (typeof name === 'symbol' || target[name] === undefined) return undefined
      return (...args: Value[]) => {
        const call = (async () => {
          const held = point()
          // Await only if the call is paused, so that the timing is otherwise the same as in production.
          if (held !== undefined) await held
          const result = await target[name](...args)
          await point()
          return result
        })()
        const frame = currentContext()
        if (frame !== undefined) calls.set(frame, [...(calls.get(frame) ?? []), call])
        return call
      }
    }
  })
  return Object.create(context, { delegate: { value: around } })
}
