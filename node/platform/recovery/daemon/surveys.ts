/** Finds what a state lacks of an earlier one, for the parts of the daemon that put nothing back. */
import { randomUUID } from 'node:crypto'
import { join } from 'node:path'
import { removeTree } from '../../../base/files/removed-trees.ts'
import type { EarlierState } from '../../../peer/daemon/objects/earlier-states.ts'
import type { Host } from '../../../peer/process-protocol/host.ts'
import type { Survey } from '../../../peer/status/applications/recovery-report.ts'
import { neededBytes } from '../../rehearsal/daemon/needed-space.ts'
import { StateReader, type SurveyingPeer, SurveySession, workIn } from './survey-session.ts'

/** Compares an earlier state with the present one, while the object serves. */
export async function surveyState(
  peer: SurveyingPeer,
  { object, name }: EarlierState,
  { signal, scratchTables }: { signal: AbortSignal; scratchTables?: readonly string[] | undefined }
): Promise<Survey> {
  await using session = new SurveySession(peer, object, signal)
  return await session.survey({ state: name, only: [] }, scratchTables)
}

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
