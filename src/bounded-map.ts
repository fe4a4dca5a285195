/** Uses an ordinary `Map` as a cache of bounded size. A `Map` iterates in insertion order, so its first key is the oldest. */

/** Sets an entry and makes it the newest. If the map then has more than `maxSize` entries, the oldest entry is evicted. */
export function setNewest<K, V>(map: Map<K, V>, key: K, value: V, maxSize: number): void {
  map.delete(key)
  map.set(key, value)
  if (map.size > maxSize) map.delete(map.keys().next().value!)
}
