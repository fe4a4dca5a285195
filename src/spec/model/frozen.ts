/**
 * Deep-freezes the values that are passed to models. States are shared between histories, so a model that modified
 * its state in place would corrupt all comparisons.
 */

const CHANGING = ['set', 'add', 'delete', 'clear'] as const
const frozenCollections = new WeakSet<object>()

function refuseChange(): never {
  throw new TypeError('a model must not modify its arguments')
}

/**
 * Deep-freezes a value in place and returns it. Dates and byte arrays are not frozen.
 * @param before an already frozen value, such as the state before a call. Parts that it shares with `value` are skipped.
 */
export function frozen<Kind>(value: Kind, before?: any): Kind {
  if (value === before) return value
  if (typeof value !== 'object' || value === null || value instanceof Date || ArrayBuffer.isView(value)) return value
  if (value instanceof Map || value instanceof Set) {
    if (frozenCollections.has(value)) return value
    frozenCollections.add(value)
    for (const name of CHANGING) Object.defineProperty(value, name, { value: refuseChange })
    for (const one of value) frozen(one)
    return value
  }
  // Assume that a frozen object was deep-frozen by this function, or is empty.
  if (Object.isFrozen(value)) return value
  Object.freeze(value)
  if (Array.isArray(value)) for (let at = 0; at < value.length; at++) frozen(value[at], before?.[at])
  else for (const key in value) frozen(value[key], before?.[key])
  return value
}

/** Returns a mutable deep copy. */
export function thawed(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value
  if (value instanceof Date) return new Date(value)
  if (Array.isArray(value)) return value.map(thawed)
  if (value instanceof Set) return new Set([...value].map(thawed))
  if (value instanceof Map) return new Map([...value].map(([key, one]) => [thawed(key), thawed(one)]))
  if (ArrayBuffer.isView(value)) return structuredClone(value)
  return Object.fromEntries(Object.entries(value).map(([key, one]) => [key, thawed(one)]))
}
