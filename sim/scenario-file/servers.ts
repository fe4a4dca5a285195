/** Compiles the server settings of a scenario file. */

import { FieldError, type FieldPath } from '../../src/field-issues.ts'
import type { MinReady } from '../../src/overlay/protocol/events.ts'
import { parseDuration } from '../../src/schedule/duration.ts'
import { DEFAULT_MIN_READY } from '../../src/upgrade/server-recipe.ts'
import type { Scenario, ServerVersion } from '../scenario.ts'
import type { Document, DocumentUpgrade } from './schema.ts'

/** @throws FieldError */
export function serversOf({ servers, start }: Document): Pick<Scenario, 'servers'> {
  if (servers === undefined) return {}
  if (start === 'formed')
    throw new FieldError(
      ['start'],
      'servers have to elect a leader first, so the fleet cannot start as "formed"; use a duration such as 1s'
    )
  const { catchUp: catchUpMs, leaderMoves: leaderMovesMs, notYet } = servers
  return { servers: { catchUpMs, notYet, ...(leaderMovesMs === undefined ? {} : { leaderMovesMs }) } }
}

/** Returns the fields that make an upgrade a server. A server has no adapters. @throws FieldError */
export function serverOf(
  { servers }: Document,
  { server, transform, replaces, file }: DocumentUpgrade,
  path: FieldPath
): { server: ServerVersion; future: false; past: false } | undefined {
  if (servers === undefined) {
    if (server === undefined) return undefined
    throw new FieldError([...path, 'server'], 'the scenario has no servers; add "servers: {}" at its top level')
  }
  if (file !== undefined)
    throw new FieldError(
      [...path, 'file'],
      'a packed upgrade cannot be simulated as a server; describe it under "server"'
    )
  const { undo, fault, crashesAfter, minReady, finish = false, downgrades = false } = server ?? {}
  if (downgrades && replaces === undefined)
    throw new FieldError(
      [...path, 'server', 'downgrades'],
      'a downgrade needs "replaces"; set it to the version that you want to roll back'
    )
  if (fault !== undefined && crashesAfter !== undefined)
    throw new FieldError(
      [...path, 'server', 'crashesAfter'],
      '"fault" and "crashesAfter" cannot be combined; remove one of the two fields'
    )
  const crash = crashesAfter && { fault: 'crashes' as const, crashesAfterMs: crashesAfter }
  const recipe = { leader: true, beforeStop: true, finish, downgrades, migrates: transform !== undefined }
  return {
    server: { ...recipe, minReady: minReadyOf(minReady), ...(undo && { undo }), ...(fault && { fault }), ...crash },
    future: false,
    past: false
  }
}

/** Applies the defaults that `pack` gives a recipe. */
function minReadyOf(written: NonNullable<DocumentUpgrade['server']>['minReady']): MinReady {
  const { first, others } = typeof written === 'number' ? { first: written, others: written } : (written ?? {})
  return {
    firstMs: first ?? parseDuration(DEFAULT_MIN_READY.first)!,
    othersMs: others ?? parseDuration(DEFAULT_MIN_READY.others)!
  }
}
