/** Lazily filled caches. This stands in for `Map.prototype.getOrInsertComputed`, which Node 24 does not have. */

interface Cache<Key, Value> {
  get(key: Key): Value | undefined
  set(key: Key, value: Value): unknown
}

/** Returns the value that a Map or WeakMap has for a key. If it has none, the value is computed and stored first. */
export function getOrInsert<Key, Value>(cache: Cache<Key, Value>, key: Key, compute: () => NoInfer<Value>): Value {
  const known = cache.get(key)
  if (known !== undefined) return known
  const value = compute()
  cache.set(key, value)
  return value
}
