/** Log levels, which can be set per area: `--log-level info,network=debug`. */
import type { Logger } from 'pino'

/** The areas of the log. Lines without an area are about the peer itself, such as its startup, shutdown and failures. */
export const AREAS = ['network', 'overlay', 'bundles', 'objects'] as const
export type Area = (typeof AREAS)[number]
export type Logs = Readonly<Record<Area, Logger>>

export const LEVELS = ['fatal', 'error', 'warn', 'info', 'debug', 'trace'] as const
type Level = (typeof LEVELS)[number]

export interface Levels {
  /** The level for areas that have no level of their own. */
  rest: Level
  areas: Partial<Record<Area, Level>>
}

/** Parses the value of `--log-level`. Returns null if it is malformed. */
export function levelsOf(text: string): Levels | null {
  const levels: Levels = { rest: 'info', areas: {} }
  for (const part of text.split(',')) {
    const [area, named] = part.includes('=') ? part.split('=', 2) : [null, part]
    const level = LEVELS.find((one) => one === named)
    const known = AREAS.find((one) => one === area)
    if (level === undefined || (area !== null && known === undefined)) return null
    if (known === undefined) levels.rest = level
    else levels.areas[known] = level
  }
  return levels
}

/**
 * Creates a child logger for each area. An area without its own level inherits the level of `log`, which an embedding program
 * may set.
 * @param nameOf Looks up the name of a peer, so that the name is logged next to the peer's ID. Passing it replaces the
 * formatter of `log`, so it is omitted when the peer is embedded in another program.
 */
export function logsOf(log: Logger, levels: Levels | null, nameOf?: (peer: string) => string | undefined): Logs {
  const withName = (fields: object): object => {
    const name = 'peer' in fields && typeof fields.peer === 'string' ? nameOf?.(fields.peer) : undefined
    return name === undefined ? fields : { name, ...fields }
  }
  const formatting = nameOf === undefined ? {} : { formatters: { log: withName } }
  const ofArea = (area: Area): Logger => {
    const level = levels?.areas[area]
    return log.child({ area }, { ...formatting, ...(level === undefined ? {} : { level }) })
  }
  return Object.fromEntries(AREAS.map((area) => [area, ofArea(area)])) as unknown as Logs
}
