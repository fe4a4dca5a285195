/** Compares a snapshot of a serving object with the state that a commit has replaced, and judges what it lacks (SPEC L58). */
import { dirname } from 'node:path'
import { errorMessage } from '../../../../src/error-codes.ts'
import { shortenAtWord } from '../../../../src/format.ts'
import { type Blanking, isExcusedItem } from '../../../../src/overlay/protocol/later-comparison.ts'
import { MAX_RESULT_TEXT } from '../../../../src/upgrade/peer-rehearsal.ts'
import type { RehearsalSettings } from '../../../../src/upgrade/rehearsal-settings.ts'
import { readDescription } from '../../../peer/bundles/description-file.ts'
import type { EarlierState } from '../../../peer/daemon/objects/earlier-states.ts'
import { commandVersion } from '../../../peer/processes/chain-plan.ts'
import { openMask } from '../../../peer/processes/process-secrets.ts'
import { itemOf, type Lack, type Survey } from '../../../peer/status/applications/recovery-report.ts'
import type { RehearsingPeer } from '../../rehearsal/daemon/hosted-rehearsal.ts'
import type { RehearsalDetails } from '../../rehearsal/daemon/results.ts'
import {
  applyDeclarations,
  describeSubject,
  excused,
  type Finding,
  findingId,
  formatUnits,
  listWiderIds
} from '../../rehearsal/findings.ts'
import { withPublicNames } from '../../rehearsal/public-names.ts'
import { judgeChange } from '../../rehearsal/state/loss-table.ts'
import { type BlankCounts, LEAST_ROWS } from '../state/blanked-values.ts'
import { type SurveyingPeer, SurveySession } from './survey-session.ts'

const MAX_NOTES = 50
const ORDINARY = 'the other values show ordinary use, or still hold the data'
const UNCONVERTED = 'a hand-written migration may have changed the format'
const EXCUSED = 'that has been excused before'

export type LaterPeer = SurveyingPeer & Pick<RehearsingPeer, 'sandbox'>

export interface LaterOrder {
  earlier: EarlierState
  /** Those of the committed version, and those of the running one if that is another. */
  settings: readonly RehearsalSettings[]
  excused: readonly string[]
  /** The Unix time in milliseconds at which the data was known to lack nothing. @default none */
  intactAt: number | undefined
  signal: AbortSignal
}

export interface LaterOutcome extends Pick<RehearsalDetails, 'findings' | 'skipped'>, Pick<Survey, 'isComplete'> {
  blankings: Blanking[]
}

const isMost = (count: number, { of }: Lack): boolean => count >= LEAST_ROWS && 2 * count > of

/** The members of a map are named by their ids, and are merely gone like the items of a list. */
const isSuspect = (lack: Lack): boolean =>
  lack.unit !== 'file' && lack.field?.endsWith('*') !== true && isMost(lack.blanked, lack)

function describe({ unit, subject, fields: [field], count, of }: Finding, what = 'lost their value'): string {
  const amount = `${count.toLocaleString('en')} of ${formatUnits(of, unit)}`
  return `${describeSubject(subject, unit)}: ${amount} ${what}${field === undefined ? '' : ` (${field})`}`
}

/** Gives a lack the names that the comparison before the commit uses, so that the same declarations and acceptances apply. */
function toFinding({ unit, subject, field, of, examples }: Lack, count: number): Finding {
  const names = {
    subject: unit === 'entry' && subject === '*' ? '' : subject,
    fields: field === undefined ? [] : [field]
  }
  return judgeChange('overwritten', { ...names, unit, count, of, examples, after: 'upgrade' })
}

/** Returns undefined if no database has been written since it was intact, which costs no snapshot. */
export async function surveyLater(peer: LaterPeer, order: LaterOrder): Promise<LaterOutcome | undefined> {
  const { earlier, intactAt, signal } = order
  await using session = new SurveySession(peer, earlier.object, signal)
  await session.lowerPriority()
  if (intactAt !== undefined && !(await session.isWrittenSince(intactAt))) return undefined
  const survey = await surveyConverted(peer, session, order)
  const suspects = new Map<Lack, Finding>()
  for (const lack of survey.lacks.filter(isSuspect)) {
    const finding = judge(lack, await session.countBlanks(lack), survey, order)
    if (finding !== undefined) suspects.set(lack, finding)
  }
  return await report(peer, order, survey, suspects)
}

/** Entries that seem to have lost a field may only have another format. The migration shows that, but runs again only in a sandbox. */
async function surveyConverted(peer: LaterPeer, session: SurveySession, order: LaterOrder): Promise<Survey> {
  const scratchTables = order.settings.flatMap(({ release }) => release?.scratchTables ?? [])
  const selection = { state: order.earlier.name, only: [] }
  const survey = await session.survey(selection, scratchTables)
  const needsMigration = survey.handWritten.length > 0 && survey.lacks.some(isSuspect)
  if (!needsMigration || peer.sandbox.bwrap === null) return survey
  try {
    return await session.survey({ ...selection, migrations: 'all' }, scratchTables)
  } catch (error) {
    order.signal.throwIfAborted()
    return { ...survey, skipped: [...survey.skipped, errorMessage(error)] }
  }
}

/** Returns undefined if only a few of the rows are affected after all, or if the author has declared the loss. */
function judge(lack: Lack, counts: BlankCounts, { handWritten }: Survey, order: LaterOrder): Finding | undefined {
  const finding = order.settings.reduce(applyDeclarations, toFinding(lack, Math.min(lack.blanked, lack.of)))
  if (!finding.halts || !isMost(counts.blanked, lack)) return undefined
  if (lack.unit === 'entry' && handWritten.length > 0) return excused(finding, UNCONVERTED)
  return isMost(counts.unexplained, lack) ? finding : excused(finding, ORDINARY)
}

async function report(
  { core, loop }: LaterPeer,
  order: LaterOrder,
  { lacks, skipped, isComplete }: Survey,
  suspects: ReadonlyMap<Lack, Finding>
): Promise<LaterOutcome> {
  const { object } = order.earlier
  const { entry, version } = core.objects.get(object)!.state.current!
  const code = await commandVersion(core.log.schemaOf(entry), object, version, (one) => loop.bundles.codeOf(one))
  // An example quotes a row, which may hold a secret.
  const mask = openMask({ files: code.needs?.files ?? [] }, readDescription(code.module)?.program?.environment?.file)
  const masked = await withPublicNames([...suspects.values()], [dirname(code.module)])
  const outcome: LaterOutcome = { blankings: [], findings: [], skipped, isComplete }
  for (const [at, [lack, finding]] of [...suspects].entries()) {
    const shown = masked[at]!
    const item = itemOf(lack)
    const ranked = { id: findingId(object, shown), rank: 'data' } as const
    outcome.blankings.push({
      ...ranked,
      item,
      level: 'data',
      text: shortenAtWord(describe(shown), MAX_RESULT_TEXT),
      widerIds: listWiderIds(object, shown),
      count: finding.count,
      isMasked: describe(shown) !== describe(finding),
      isOrdinary: !finding.halts
    })
    const { halts, excuse, examples } = isExcusedItem(order.excused, item) ? excused(finding, EXCUSED) : finding
    const summary = halts ? describe(finding) : `${describe(finding)}; ${excuse}`
    outcome.findings.push({ ...ranked, summary, halts, examples: examples.map(mask), declaration: null })
  }
  const noted = lacks.filter((lack) => !suspects.has(lack) && lack.missing + lack.blanked > 0)
  for (const lack of noted.slice(0, MAX_NOTES)) {
    const summary =
      lack.missing > 0 ? describe(toFinding(lack, lack.missing), 'are gone') : describe(toFinding(lack, lack.blanked))
    outcome.findings.push({ summary, halts: false, examples: lack.examples.map(mask), declaration: null })
  }
  return outcome
}
