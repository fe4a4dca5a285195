/** Reads from the logs of peers on one machine when their services were stopped for an upgrade. */
import { readFileSync } from 'node:fs'

export interface Stop {
  /** The position of the peer in the ring. */
  position: number
  /** The version that the peer ran afterwards. */
  version: number
  from: number
  to: number
}

/** @param logs the paths of the logs, in the order of the ring */
export function readStops(logs: readonly string[]): Stop[] {
  return logs.flatMap((path, position) =>
    readFileSync(path, 'utf8')
      .split('\n')
      .filter((line) => line.includes('a planned stop has ended'))
      .map((line) => JSON.parse(line))
      .map(({ time, tookMs, version }) => ({ position, version, from: time - tookMs, to: time }))
  )
}

export const listOverlaps = (stops: readonly Stop[]): [Stop, Stop][] =>
  stops.flatMap((one) =>
    stops
      .filter((other) => one.position < other.position)
      .filter((other) => one.from < other.to && other.from < one.to)
      .map((other): [Stop, Stop] => [one, other])
  )
