/**
 * The terms in which the core, the daemon and operators talk about the rehearsal that a peer runs before it upgrades. A result
 * is gossiped, so it contains only counts and names, and never a request, a value or the output of a service.
 */
import { z } from 'zod'
import { sha256 } from '../canonical-json.ts'
import { versionSchema } from '../names.ts'

/** What the author of a version asks peers to rehearse. The daemon reads it from the version's bundle. */
export interface RehearsalWish {
  /** The peers that rehearse in full. The others only test the conversions of a form. */
  readonly peers: 'canaries' | 'all'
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

/** The limits on a result, which keep an annex small. */
export const [MAX_RESULT_LINES, MAX_RESULT_TEXT] = [3, 160]

const lines = z.array(z.string().max(MAX_RESULT_TEXT)).max(MAX_RESULT_LINES)

export const rehearsalResultSchema = z.object({
  version: versionSchema,
  scope: z.enum(REHEARSAL_SCOPES),
  /** Present while the findings halt the roll-out. */
  level: z.enum(FINDING_LEVELS).optional(),
  /** What was compared. It is absent if nothing was compared. */
  compared: z.string().max(MAX_RESULT_TEXT).optional(),
  /** The findings that halt the roll-out, unless an operator overrides them. */
  findings: lines,
  /** The differences that do not halt the roll-out. */
  notes: lines,
  /** What was not compared, and why. */
  skipped: lines
})

export type RehearsalResult = Readonly<z.infer<typeof rehearsalResultSchema>>

/**
 * Returns the target of the statement that `upstart accept` signs. That statement is an `approve`, which every release stores
 * and relays. The target differs from the entry's own hash, so that the statement does not satisfy a `manual()` condition.
 */
export function acceptanceTarget(entryHash: string, level: FindingLevel): string {
  return sha256(`accept ${level} ${entryHash}`)
}

/** Whether an operator has accepted the findings of a level. Accepting lost data accepts changed responses too. */
export function isAccepted(
  statements: { approved(target: string): boolean },
  entryHash: string,
  level: FindingLevel
): boolean {
  const isApproved = (one: FindingLevel): boolean => statements.approved(acceptanceTarget(entryHash, one))
  return isApproved('data') || (level === 'responses' && isApproved('responses'))
}
