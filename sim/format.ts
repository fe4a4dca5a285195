/** Formats durations, sizes and bandwidths for the simulator's reports. */

/**
 * Formats an elapsed time in at most two units: 320ms, 4.8s, 5m, 1h 20m, 3d 4h. It rounds to the nearest value, unlike
 * `formatDuration`, which is meant for remaining times and rounds up.
 */
export function formatElapsed(ms: number): string {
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

/**
 * Formats a value with three significant digits, in the largest unit that does not exceed the value.
 * @param units the sizes of the units, in descending order
 */
export function formatScaled(value: number, units: Readonly<Record<string, number>>): string {
  const all = Object.entries(units)
  const [unit, size] = all.find(([, one]) => Math.abs(value) >= one) ?? all.at(-1)!
  return `${Number((value / size).toPrecision(3))} ${unit}`
}

/** Formats a byte count, such as 1.25 GB. */
export const formatBytes = (count: number): string => formatScaled(count, { GB: 1e9, MB: 1e6, kB: 1e3, B: 1 })

/** Formats a bandwidth in bits per second, as providers quote it, such as 2.5 Mbit/s. */
export const formatBandwidth = (bytesPerSecond: number): string =>
  formatBytes(bytesPerSecond * 8).replace(/B$/, 'bit/s')
