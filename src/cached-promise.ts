/** Caches asynchronous work by key, so that concurrent and later callers share one result. */

/** Returns the promise for `key`, and calls `start` if there is none. A rejected promise is forgotten, so the next call retries. */
export function cached<K, V>(promises: Map<K, Promise<V>>, key: K, start: (key: K) => Promise<V>): Promise<V> {
  const known = promises.get(key)
  if (known !== undefined) return known
  const started = start(key).catch((error: unknown) => {
    promises.delete(key)
    throw error
  })
  promises.set(key, started)
  return started
}
