/** Translates the stop settings of a systemd unit into the `stop` field of a server's recipe. */
import { constants } from 'node:os'
import { exactDuration } from '../../../src/schedule/duration.ts'
import { type ServerRecipe, serverProgramSchema } from '../../../src/upgrade/server-recipe.ts'

/** The raw settings, from a unit file or from `systemctl show`. */
export interface UnitStop {
  signal: string | undefined
  timeout: string | undefined
  type: string | undefined
  hasCommand: boolean
}

const DAY_MS = 86_400_000
const DEFAULT_TIMEOUT = '90s'
/** The units of systemd.time(7). A number without a unit means seconds. */
const UNITS: readonly [RegExp, number][] = [
  [/^(us|usec)$/, 0.001],
  [/^(ms|msec)$/, 1],
  [/^(|s|sec|seconds?)$/, 1000],
  [/^(m|min|minutes?)$/, 60_000],
  [/^(h|hr|hours?)$/, 3_600_000]
]

/** Parses a systemd timeout. Zero (no limit) and anything longer than a day become one day, which is the maximum that a recipe allows. */
function readTimeoutMs(text: string): number {
  const parts = [...text.matchAll(/([\d.]+)\s*([a-z]*)/gi)]
  const inMs = ([, count, unit]: RegExpExecArray) =>
    Number(count) * (UNITS.find(([name]) => name.test(unit!))?.[1] ?? DAY_MS)
  const ms = parts.reduce((sum, part) => sum + inMs(part), 0)
  return ms > 0 ? Math.min(Math.ceil(ms / 1000) * 1000, DAY_MS) : DAY_MS
}

export function readStop(unit: UnitStop): { stop: NonNullable<ServerRecipe['stop']>; notes: string[] } {
  const { signal: given = 'SIGTERM', timeout = DEFAULT_TIMEOUT, type, hasCommand } = unit
  const numbered = Object.entries(constants.signals).find(([, number]) => String(number) === given)?.[0]
  const name = numbered ?? (given.startsWith('SIG') ? given : `SIG${given}`)
  const signal = serverProgramSchema.shape.stop.safeParse({ signal: name }).data?.signal
  const notes = [
    ...(signal === undefined
      ? [`the unit stops the server with ${name}, but upstart-peer does not support that signal; review "stop"`]
      : []),
    ...(hasCommand
      ? ['the unit has ExecStop=, which a peer does not run; choose a "stop" signal with the same effect']
      : []),
    ...(type === 'forking'
      ? ['the unit has Type=forking; change "command" so that the server stays in the foreground']
      : [])
  ]
  const ms = readTimeoutMs(timeout)
  return { stop: { signal: signal ?? 'SIGTERM', within: ms === DAY_MS ? '1d' : exactDuration(ms) }, notes }
}
