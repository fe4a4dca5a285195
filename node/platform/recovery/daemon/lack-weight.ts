/** Weighs what a state lacks of an earlier one, which decides the order of evictions (SPEC L25). */
import { randomUUID } from 'node:crypto'
import { join } from 'node:path'
import { removeTree } from '../../../base/files/removed-trees.ts'
import type { Host } from '../../../peer/process-protocol/host.ts'
import { neededBytes } from '../../rehearsal/daemon/needed-space.ts'
import { StateReader, workIn } from './survey-session.ts'

/**
 * Counts the rows, values, entries and files that a state lacks of an earlier one. No process may write to either.
 * @param data the data directory of the peer
 * @throws Error if some of the data cannot be compared
 */
export async function weighLack(host: Host, data: string, earlier: string, successor: string): Promise<number> {
  const work = join(workIn(data), randomUUID())
  try {
    await using reader = await StateReader.start(host, [work], [earlier, successor])
    const states = { earlier, present: successor, snapshot: successor }
    const plan = { ...states, selection: { only: [] }, work, reserveBytes: neededBytes(0) }
    const { lacks, isComplete } = await reader.run('survey', plan)
    if (!isComplete) throw new Error('some of the data could not be compared')
    return lacks.reduce((sum, { missing, blanked, differing }) => sum + missing + blanked + differing, 0)
  } finally {
    await removeTree(work)
  }
}
