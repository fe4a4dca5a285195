/** Traces what a link's code does during one history: its delegate calls, its writes and its log messages. */
import type { Interface } from '../../upgrade/manifest.ts'
import type { KeyValueStore, SimulationContext, Value } from '../../versions/author-api.ts'
import { argumentText } from '../model/deep-equality.ts'

type Say = (text: string) => void

const callText = (method: string, args: readonly unknown[]): string => `${method}(${args.map(argumentText).join(', ')})`

/** Wraps a link's context so that the code's actions are reported to `say`. */
export function traced(title: string, context: SimulationContext, { methods }: Interface, say: Say): SimulationContext {
  const { delegate } = context
  const around: PropertyDescriptorMap = {
    state: { value: tracedStore(title, context.state, say) },
    log: {
      value: (message: string, fields?: Record<string, Value>) =>
        say(`${title} logs ${message} ${argumentText(fields)}`)
    }
  }
  if (delegate !== undefined && Object.keys(methods).length > 0) {
    const get = (target: any, name: string | symbol) => {
      if (typeof name === 'symbol' || target[name] === undefined) return undefined
      return async (...args: Value[]) => {
        try {
          const answer = await target[name](...args)
          say(`${title} calls ${callText(name, args)} = ${argumentText(answer)}`)
          return answer
        } catch (error) {
          say(`${title} calls ${callText(name, args)}: ${String(error)}`)
          throw error
        }
      }
    }
    around['delegate'] = { value: new Proxy(delegate, { get }) }
  }
  return Object.create(context, around)
}

function tracedStore(title: string, state: KeyValueStore, say: Say): KeyValueStore {
  return {
    get: (key) => state.get(key),
    entries: (options) => state.entries(options),
    put: (key, value) => {
      state.put(key, value)
      say(`${title} puts ${key} = ${argumentText(value)}`)
    },
    delete: (key) => {
      state.delete(key)
      say(`${title} deletes ${key}`)
    }
  }
}
