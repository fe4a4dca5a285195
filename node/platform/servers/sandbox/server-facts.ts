/** Derives the time limits and the list of hooks from a server's recipe, whoever runs that server. */
import type { MinReady } from '../../../../src/overlay/protocol/events.ts'
import { parseDuration } from '../../../../src/schedule/duration.ts'
import { HOOKS, type HookName, type SharedRecipe } from '../../../../src/upgrade/server-recipe.ts'

/** The parts of a recipe that the daemon needs to know. */
export interface ServerFacts {
  hooks: HookName[]
  startMs: number
  stopMs: number
  /** For how long `beforeStop` may respond with "not yet", if the recipe says so. */
  drainMs?: number | undefined
  /** The time limit of each hook. */
  hookMs: Record<HookName, number>
  /** Null if the version was packed by a release that has no minimum ready time. */
  minReady: MinReady | null
  /** Whether held connections are kept when their clients close their sending side. */
  halfClose: boolean
}

/** Hooks that run periodically. Their output is included in failure reports but is not logged. */
export const PROBES: ReadonlySet<HookName> = new Set(['alive', 'ready', 'leader'])

/** The default time limits. `check` gets the time that the server has to start. */
const DEFAULT_TIMEOUTS: Readonly<Record<Exclude<HookName, 'check'>, string>> = {
  alive: '10s',
  ready: '10s',
  leader: '10s',
  beforeStop: '1m',
  afterAbort: '1m',
  finish: '1d'
}

/** @param stopMs how long the peer has to wait for the server when the peer itself stops */
export function factsOf(recipe: SharedRecipe, stopMs: number): ServerFacts {
  const timeouts = { ...DEFAULT_TIMEOUTS, check: recipe.start.within, ...recipe.timeouts }
  return {
    hookMs: Object.fromEntries(HOOKS.map((name) => [name, parseDuration(timeouts[name]!)])) as ServerFacts['hookMs'],
    hooks: HOOKS.filter((name) => recipe[name] !== undefined),
    halfClose: recipe.halfClose === true,
    startMs: parseDuration(recipe.start.within)!,
    stopMs,
    ...(recipe.drain && { drainMs: parseDuration(recipe.drain.within) }),
    minReady:
      recipe.minReady === undefined
        ? null
        : { firstMs: parseDuration(recipe.minReady.first)!, othersMs: parseDuration(recipe.minReady.others)! }
  }
}
