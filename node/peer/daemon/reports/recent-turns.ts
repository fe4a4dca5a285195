/**
 * Publishes this peer's last turns and the boot of its host, for the histories of all peers. The current turn would
 * not do, because many turns begin and end between two polls.
 */
import { readFileSync } from 'node:fs'
import { unlessCode } from '../../../../src/error-codes.ts'
import { MAX_RECENT_TURNS, MAX_TURN_NOTE, type ReportedTurn } from '../../../../src/overlay/protocol/annex-reports.ts'
import { hasBegun, type Turn } from '../../../../src/overlay/protocol/turn.ts'
import type { Monitors } from '../monitors.ts'
import type { Resources } from '../resources.ts'
import type { RunningCore } from '../running-core.ts'

/** A store key. */
const RECENT_TURNS = 'recent-turns'

export const keyOfTurn = ({ purpose, since }: Pick<Turn, 'purpose' | 'since'>): string => `${purpose} ${since}`

/** The note of a restart without an order quotes a hook, and may hold users' data. Operators write all other notes. */
export const reportTurn = ({ purpose, since, order, note }: Turn): ReportedTurn => ({
  purpose,
  since,
  ...(order !== undefined && purpose !== 'maintenance' && { object: order.object }),
  ...(note !== undefined &&
    (purpose !== 'restart' || order !== undefined) && { note: note.slice(0, MAX_TURN_NOTE).toWellFormed() })
})

export function publishTurns({
  snapshot,
  core,
  upcalls,
  annex
}: Pick<Resources, 'snapshot'> & Pick<RunningCore, 'core' | 'upcalls'> & Pick<Monitors, 'annex'>): void {
  const readBoot = (): string => readFileSync('/proc/sys/kernel/random/boot_id', 'latin1').slice(0, 8)
  const boot = unlessCode(readBoot, undefined, 'ENOENT', 'EACCES')
  let recentTurns = snapshot.get(RECENT_TURNS) as ReportedTurn[] | undefined
  annex.addFields(() => ({ boot, recentTurns }))
  upcalls.on('settled', () => {
    const { turn } = core.annexOf(core.id)
    if (turn === undefined || !hasBegun(turn) || recentTurns?.some((one) => keyOfTurn(one) === keyOfTurn(turn))) return
    const reported = { ...reportTurn(turn), ...core.turn?.unordered }
    recentTurns = [...(recentTurns ?? []), reported].slice(-MAX_RECENT_TURNS)
    annex.remember(RECENT_TURNS, recentTurns, [])
    annex.publishChanges()
  })
}
