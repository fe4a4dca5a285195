/**
 * Formats an elapsed time in at most two units: 320ms, 4.8s, 5m, 1h 20m, 3d 4h. It rounds to the nearest value, unlike
 * `formatDuration`, which is meant for remaining times and rounds up.
 */
export function spanOf(ms: number): string {
  if (ms < 1000) return `${Math.round(ms)}ms`
  if (ms < 59_950) return `${Number((ms / 1000).toFixed(1))}s`
  const [unit, partSeconds, names] =
    ms < 3_599_500
      ? ([60, 1, 'ms'] as const)
      : ms < 86_370_000
        ? ([60, 60, 'hm'] as const)
        : ([24, 3600, 'dh'] as const)
  const parts = Math.round(ms / 1000 / partSeconds)
  const rest = parts % unit
  return `${Math.floor(parts / unit)}${names[0]}${rest === 0 ? '' : ` ${rest}${names[1]}`}`
}

/** Formats a byte count with three significant digits, such as 1.25 GB. */
export const bytesOf = (count: number): string => {
  const units: [number, string][] = [
    [1e9, 'GB'],
    [1e6, 'MB'],
    [1e3, 'kB']
  ]
  const [length, unit] = units.find(([one]) => count >= one) ?? [1, 'B']
  return `${Number((count / length).toPrecision(3))} ${unit}`
}

/** Formats a bandwidth in bits per second, as providers quote it, such as 2.5 Mbit/s. */
export const rateOf = (bytesPerSecond: number): string => bytesOf(bytesPerSecond * 8).replace(/B$/, 'bit/s')
