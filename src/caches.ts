/** Helpers for caches and for other maps that must not grow without a limit. */

/** The part of `Map` and `SmallMap` that these helpers use. Both iterate in insertion order. */
interface OrderedMap<K, V> extends Pick<Map<K, V>, 'size' | 'keys' | 'delete'> {
  set(key: K, value: V): unknown
}

/** Sets an entry, and evicts the oldest entry if the map then exceeds `maxSize`. Overwriting a key does not make it newer. */
export function setBounded<K, V>(map: OrderedMap<K, V>, key: K, value: V, maxSize: number): void {
  map.set(key, value)
  if (map.size > maxSize) map.delete(map.keys().next().value!)
}

/** Like `setBounded`, but an existing key becomes the newest, so the least recently set entry is evicted. */
export function setAsNewest<K, V>(map: OrderedMap<K, V>, key: K, value: V, maxSize: number): void {
  map.delete(key)
  setBounded(map, key, value, maxSize)
}

/** Caches the results of `compute` by the identity of its argument, which must be immutable. A result lives as long as its argument. */
export function memoize<K extends object, V extends object>(compute: (key: K) => V): (key: K) => V {
  const results = new WeakMap<K, V>()
  return (key) => results.getOrInsertComputed(key, compute)
}

/** Returns the promise for `key`, and calls `start` if there is none. A rejected promise is forgotten, so the next call retries. */
export function cached<K, V>(promises: Map<K, Promise<V>>, key: K, start: (key: K) => Promise<V>): Promise<V> {
  return promises.getOrInsertComputed(key, () =>
    start(key).catch((error: unknown) => {
      promises.delete(key)
      throw error
    })
  )
}
