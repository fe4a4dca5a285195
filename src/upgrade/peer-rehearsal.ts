/**
 * The terms in which the core, the daemon and operators talk about the rehearsal that a peer runs before it upgrades. A result
 * is gossiped, so it contains only counts and names, and never a request, a value or the output of a service.
 */
import { z } from 'zod'
import { setBounded } from '../caches.ts'
import { type AnnexDocument, sha256 } from '../canonical-json.ts'
import { shortenAtWord } from '../format.ts'
import { countSchema, hashSchema, versionSchema } from '../names.ts'
import type { UpgradeLog } from './log.ts'

/** What the author of a version asks peers to rehearse. The daemon reads it from the version's bundle. */
export interface RehearsalWish {
  /** The peers that rehearse in full. The others only test the conversions of a form. It is undefined if the bundle does not say. */
  readonly peers: 'canaries' | 'all' | undefined
  readonly limitMs: number
  /** Whether the version may convert entries with a form. */
  readonly hasForm: boolean
}

/** `all` compares responses and data, `data` looks only for lost data, and `conversions` tests only the round trip of a form. */
export const REHEARSAL_SCOPES = ['all', 'data', 'conversions'] as const
export type RehearsalScope = (typeof REHEARSAL_SCOPES)[number]

/** `responses` means that only responses differ. `data` means that data is lost, or that a step of the upgrade has failed. */
export const FINDING_LEVELS = ['responses', 'data'] as const
export type FindingLevel = (typeof FINDING_LEVELS)[number]

/** How bad a finding is, with the worst first: lost data, failing requests or steps, changed values, and presentation. */
export const FINDING_RANKS = ['data', 'failures', 'values', 'presentation'] as const
export type FindingRank = (typeof FINDING_RANKS)[number]

export const MAX_FINDING_ID = 80

/** An id becomes an argument of a command that operators run, so it can be neither an option nor anything that a shell expands. */
export const findingIdSchema = z
  .string()
  .max(MAX_FINDING_ID)
  .regex(/^\w[\w./:@-]*$/)

/** The limits on a result, which keep an annex small. */
export const MAX_RESULT_LINES = 3
export const MAX_RESULT_TEXT = 160

export const MAX_GAP_TEXT = 400

/** Fits a list into a field of a result. */
export function fitLines(all: readonly string[]): string[] {
  const shown = all.length <= MAX_RESULT_LINES ? all : all.slice(0, MAX_RESULT_LINES - 1)
  const more = all.length - shown.length
  return [...shown.map((line) => shortenAtWord(line, MAX_RESULT_TEXT)), ...(more === 0 ? [] : [`and ${more} more`])]
}

const lines = z.array(z.string().max(MAX_RESULT_TEXT)).max(MAX_RESULT_LINES)

export const rehearsalResultSchema = z.object({
  version: versionSchema,
  scope: z.enum(REHEARSAL_SCOPES),
  /** Present while the findings halt the roll-out. */
  level: z.enum(FINDING_LEVELS).optional(),
  /** Present if the rehearsal has ended at its first findings. The peer rehearses in full once those are accepted. */
  isPartial: z.literal(true).optional(),
  /** Present if the rehearsal was for a run of `migrateOnce`, on a copy of its database. */
  hasDatabase: z.literal(true).optional(),
  /** `done` if the findings are those of the comparison of the real data (SPEC L55). Only releases 0.10.0 and 0.11.0 write `due`. */
  comparison: z.enum(['due', 'done']).optional(),
  /** What was compared. It is absent if nothing was compared. */
  compared: z.string().max(MAX_RESULT_TEXT).optional(),
  /** Present if no read was compared. It is the number of reads that were replayed. */
  uncomparedReads: countSchema.optional(),
  /** The findings that halt the roll-out, unless an operator overrides them. */
  findings: lines,
  /** The differences that do not halt the roll-out. */
  notes: lines,
  /** For a release from a service file, the changes that do not halt it. They are not repeated in `notes`. */
  changes: lines.optional(),
  /** What the migration of such a release takes from the old code, for `undo` to repeat. */
  schemaChange: z.string().max(MAX_RESULT_TEXT).optional(),
  /** Present if the old code did not work after the rollback of a release from a service file. An acceptance does not remove it. */
  isIrreversible: z.literal(true).optional(),
  /** For such a release, whether the old code was seen to serve the requests after the rollback. A result that 0.5.0 has stored lacks it. */
  isReversible: z.boolean().optional(),
  /** Present if the rehearsal of such a release has finished, and the old code has started after the rollback. */
  hasRolledBack: z.literal(true).optional(),
  /** For a release from a service file, which of the old and the new version are known to have started on a copy. */
  started: z.array(versionSchema).max(2).optional(),
  /** What was not compared, and why. */
  skipped: lines,
  /** The number of findings of each rank that are neither accepted nor excused. A result that 0.3.0 has stored lacks it. */
  counts: z
    .object({ data: countSchema, failures: countSchema, values: countSchema, presentation: countSchema })
    .optional(),
  /** The lengths of the peer's lists, of which the annex may hold only a part. A result that 0.3.0 has stored lacks it. */
  totals: z.object({ open: countSchema, accepted: countSchema, notCompared: countSchema }).optional()
})

export type RehearsalResult = Readonly<z.infer<typeof rehearsalResultSchema>>

/** A finding that halts unless it is accepted, as a peer publishes it. */
export const rankedFindingSchema = z.object({
  id: findingIdSchema,
  /** `unknown` means that the data of a migration could not be compared, or that the old version no longer starts on a copy. */
  rank: z.enum([...FINDING_RANKS, 'unknown']),
  /** It is omitted if the annex has no room for it. */
  text: z.string().max(MAX_RESULT_TEXT).optional(),
  accepted: z.literal(true).optional()
})

export type RankedFinding = Readonly<z.infer<typeof rankedFindingSchema>>

export interface HaltingFinding extends Pick<RankedFinding, 'id' | 'rank'> {
  readonly text: string
  readonly level: FindingLevel
  /** Further ids whose acceptance covers this finding, such as the one that release 0.4.0 gives to it. They are not published. */
  readonly widerIds?: readonly string[]
}

/** The complete lists behind a result, with the worst item first. The peer stores them, and publishes as much as fits. */
export interface RehearsalLists {
  readonly findings: readonly HaltingFinding[]
  readonly notCompared: readonly string[]
  /** The real names of the columns and fields in which the comparison has seen most values change. They are never published (L58). */
  readonly changed?: readonly string[] | undefined
}

/** Returns the released fields of a result that these findings halt. */
export function haltedBy(findings: readonly HaltingFinding[]): Pick<RehearsalResult, 'level' | 'findings'> {
  const level = FINDING_LEVELS.findLast((one) => findings.some((finding) => finding.level === one))
  return { ...(level && { level }), findings: fitLines(findings.map(({ text }) => text)) }
}

interface Approvals {
  approved(target: string): boolean
}

/** A waiting peer asks for the same targets after nearly every event, so their hashes are kept. */
const TARGETS: Record<FindingLevel, Map<string, string>> = { data: new Map(), responses: new Map() }
const MAX_TARGETS = 64

/**
 * Returns the target of the statement that `upstart accept` signs. That statement is an `approve`, which every release stores
 * and relays. The target differs from the entry's own hash, so that the statement does not satisfy a `manual()` condition.
 */
export function acceptanceTarget(entryHash: string, level: FindingLevel): string {
  const targets = TARGETS[level]
  if (!targets.has(entryHash)) setBounded(targets, entryHash, sha256(`accept ${level} ${entryHash}`), MAX_TARGETS)
  return targets.get(entryHash)!
}

/** Whether an operator has accepted the findings of a level. Accepting lost data accepts changed responses too. */
export function isAccepted(statements: Approvals, entryHash: string, level: FindingLevel): boolean {
  const isApproved = (one: FindingLevel): boolean => statements.approved(acceptanceTarget(entryHash, one))
  return isApproved('data') || (level === 'responses' && isApproved('responses'))
}

/** Whether an `approve` statement accepts the findings about an entry. */
export const isAcceptance = ({ target }: { target: string }, entryHash: string): boolean =>
  FINDING_LEVELS.some((level) => acceptanceTarget(entryHash, level) === target)

/** An acceptance has to fit into an annex, together with its signatures. */
export const MAX_ACCEPTANCE_BYTES = 3 * 1024
/** The number of acceptances that a peer stores. */
export const MAX_ACCEPTANCES = 64

/** What `upstart accept --only` signs. It is a document of its own, and not a statement. */
export const acceptanceBodySchema = z.strictObject({
  format: z.literal(1),
  what: z.literal('accept'),
  fleet: hashSchema,
  sequence: z.int().min(1),
  /** The hash of the upgrade's entry. */
  target: hashSchema,
  ids: z.array(findingIdSchema).min(1),
  note: z.string().max(300)
})

export type AcceptanceBody = z.infer<typeof acceptanceBodySchema>

/** A verified acceptance of single findings. */
export type Acceptance = AnnexDocument<AcceptanceBody>

/** What operators have accepted, as a whole or one finding at a time. */
export interface Accepted {
  readonly statements: Approvals
  readonly acceptances?: { has(entryHash: string, id: string): boolean } | undefined
}

export function notComparedId(object: string, cause: string): string {
  const kind = `:not-compared:${cause}`
  return object.slice(0, MAX_FINDING_ID - kind.length) + kind
}

/** The id of the finding that a database was not rehearsed in full. Accepting it in advance skips that rehearsal (SPEC L54). */
export const unrehearsedDatabaseId = (object: string): string => notComparedId(object, 'database')

/** The id of the finding that a host could not compare its real data. Accepting the same obstacle of a rehearsal does not cover it. */
export const failedComparisonId = (object: string, cause: string): string => notComparedId(object, `real-${cause}`)

/** Accepting this id skips the comparison of the real data on every host (SPEC L55). No peer reports it as a finding. */
export const uncomparedDataId = (object: string): string => notComparedId(object, 'data')

/**
 * Lists the entries that a host passes on its way to a result's version. Their migrations run together with that of the version, so what
 * was accepted of them is accepted there. That does not hold for a shared database, which has not skipped anything.
 */
export function listPassed(log: UpgradeLog, object: string, held: number, result: RehearsalResult): string[] {
  if (result.hasDatabase && result.comparison === undefined) return []
  const passed = log.schema.versions(object).filter(({ version }) => version > held && version < result.version)
  return passed.map(({ entry }) => entry.hash)
}

/**
 * @param passed the entries that the host skips on its way to this one. What could not be tested of them says nothing about this one.
 */
export function isFindingAccepted(
  known: Accepted,
  entryHash: string,
  finding: Omit<HaltingFinding, 'text'>,
  passed: readonly string[] = []
): boolean {
  const { id, rank, level, widerIds = [] } = finding
  const entries = rank === 'unknown' ? [entryHash] : [entryHash, ...passed]
  const isListed = entries.some((entry) => [id, ...widerIds].some((one) => known.acceptances?.has(entry, one)))
  return isListed || isAccepted(known.statements, entryHash, level)
}
