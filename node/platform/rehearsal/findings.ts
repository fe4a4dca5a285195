/**
 * What a rehearsal finds. A finding keeps counts and names apart from its examples. Counts and names may be logged and gossiped,
 * whereas examples are users' data.
 */
import { sha256 } from '../../../src/canonical-json.ts'
import { formatCount, formatSome } from '../../../src/format.ts'
import { FINDING_RANKS, type FindingRank, MAX_FINDING_ID } from '../../../src/upgrade/peer-rehearsal.ts'
import type { Declared } from '../../../src/upgrade/rehearsal-settings.ts'
import { groupOf, joinPaths, ROOT } from './responses/fields.ts'

export type FindingKind =
  /** A step failed, such as the migration. The subject is the step. */
  | 'failure'
  /** Requests or calls that succeeded before now fail. */
  | 'fails'
  /** Requests or calls that failed before now succeed. */
  | 'succeeds'
  /** An adapter refuses calls with `Disallowed`. */
  | 'disallowed'
  | 'status'
  | 'response'
  /** An HTML form no longer submits the fields. Only a release from a service file has this kind and the next three. */
  | 'field lost'
  /** A hidden field of an HTML form has another name. */
  | 'field renamed'
  /** The same writes store other values in the fields. */
  | 'stored'
  /** The old code does not work after the rollback. The fields name the routes and steps that fail. */
  | 'irreversible'
  /** The markup of a page differs, but no value that a user sees or submits. */
  | 'presentation'
  /** A list has the same items in another order. */
  | 'order'
  /** Rows, entries or files are missing. */
  | 'lost'
  /** Rows, entries or files have other contents. */
  | 'changed'
  /** A table no longer has a UNIQUE constraint or a primary key. The fields name the constraints. */
  | 'constraint'
  /** A table, a column or an enum value no longer has its name. The cause describes this kind and the next two. */
  | 'vanished'
  /** An existing table has new columns that every insert has to fill. */
  | 'required'
  /** A sequence would repeat values that are in use. */
  | 'rewound'
  /** A migration keeps writers from a table of a shared database for too long. The cause says for how long. */
  | 'lock'
  /** A form returns another value after it has converted an entry and converted it back. */
  | 'round trip'
  /** A form breaks the law from(to(n), n) = n. */
  | 'law'
  /** The state has entries, but no rule of the form matches any of them. */
  | 'unmatched'

export type Moment = 'upgrade' | 'rollback'
export type Unit = 'request' | 'call' | 'row' | 'entry' | 'file'

const UNCONFIRMED = {
  time: 'the time ran out before the old version ran again',
  failure: 'the old version failed when it ran again',
  end: 'the rehearsal ended before the old version ran again'
} as const

export type Unconfirmed = keyof typeof UNCONFIRMED

export interface Finding {
  kind: FindingKind
  after: Moment
  /** A method, a route, a table, a key prefix, a file or a step. */
  subject: string
  /** The subject as the id names it, which must not change because stored acceptances have that id. @default subject */
  idSubject?: string
  /** The fields or columns that differ. */
  fields: string[]
  /** All fields of the subject that have such a finding. Up to release 0.11.0 they shared one id, whose acceptance still holds. */
  idFields?: string[]
  /** The HTTP statuses that requests get instead of their earlier ones. */
  statuses?: string[]
  /** Whether `judgeResponse` calls one of those responses a failure. */
  hasFailed?: true
  /** The finding applies to `count` of the `of` things that were compared. */
  count: number
  of: number
  /** The whole files that this finding is about. It is missing if there are more than a few. */
  files?: Pick<Finding, 'subject' | 'emptied' | 'examples'>[] | undefined
  /** How many of the changed files had contents, and now have none. */
  emptied?: number | undefined
  unit: Unit
  halts: boolean
  /** The reason why a finding does not halt, if its kind usually does. */
  excuse?: string
  /** The reason why a finding halts, if its kind usually does not. For a failed step, it is a message without users' data. */
  cause?: string
  /** Whether this is a change that does not halt a release from a service file, but that its author has to be shown. */
  isReported?: true
  /** Whether the old code has shown this, on a shared database that the release has migrated. */
  isOldCode?: true
  /** Whether only a process of the old code that had started before that migration has shown it. */
  endsAtRestart?: true
  /** Why the old version has not run again, to show whether it causes this difference by itself. */
  unconfirmed?: Unconfirmed
  /** Users' data. Never log or gossip it. */
  examples: string[]
}

/** A change that the old version makes to its data by merely starting or running. Its names are not masked. */
export type OwnChange = Pick<Finding, 'kind' | 'unit' | 'subject' | 'fields' | 'count' | 'of'> &
  Partial<Pick<Finding, 'halts' | 'files' | 'emptied'>>

export const MAX_EXAMPLES = 3
const SHOWN_FIELDS = 5
const SHOWN_ROUTES = 2

/** The name of the step that migrates the data. It is part of released ids. */
export const MIGRATION = 'transform'
export const UNREADABLE = 'the rehearsal cannot read this format'

/** Whether a finding is about the replayed requests, rather than about the existing data or a failed step. */
export const isAboutResponses = ({ kind, unit }: Finding): boolean =>
  kind === 'stored' || (kind !== 'failure' && kind !== 'irreversible' && (unit === 'request' || unit === 'call'))

const SCHEMA_KINDS = ['vanished', 'required', 'rewound'] as const
export type SchemaKind = (typeof SCHEMA_KINDS)[number]

/** Whether the catalogs show that the old code may fail. No such failure has been observed. */
export const isSchemaKind = (kind: FindingKind): kind is SchemaKind => SCHEMA_KINDS.includes(kind as SchemaKind)

/** Whether requests that used to succeed now fail, which nobody intends. A deliberate refusal does not count. */
export const isServerError = ({ kind, after, hasFailed }: Finding): boolean =>
  kind === 'fails' && after === 'upgrade' && hasFailed === true

const RANKS: Readonly<Record<FindingKind, FindingRank>> = {
  lost: 'data',
  changed: 'data',
  constraint: 'data',
  'round trip': 'data',
  law: 'data',
  unmatched: 'data',
  failure: 'failures',
  irreversible: 'failures',
  lock: 'failures',
  vanished: 'failures',
  required: 'failures',
  rewound: 'failures',
  fails: 'failures',
  disallowed: 'failures',
  succeeds: 'values',
  status: 'values',
  response: 'values',
  order: 'values',
  'field lost': 'values',
  'field renamed': 'values',
  stored: 'values',
  presentation: 'presentation'
}

export const rankOf = ({ kind }: Pick<Finding, 'kind'>): FindingRank => RANKS[kind]

/** Other findings than server errors may be intended. A quick rehearsal lists them all, so that one command can accept them. */
const QUICK_MS = 60_000

/**
 * Whether a peer's rehearsal may leave out its later steps for a finding. A changed response is no reason, because it is often intended,
 * and accepting it can turn off the replay, which would then never test the rollback.
 */
export function endsRehearsal(finding: Finding, elapsedMs: number): boolean {
  if (!finding.halts) return false
  if (isServerError(finding)) return true
  return elapsedMs > QUICK_MS && ['data', 'failures'].includes(rankOf(finding))
}

/** Orders findings so that those that halt come first, and the worst of them first. */
export const worstFirst = (a: Finding, b: Finding): number =>
  Number(b.halts) - Number(a.halts) || FINDING_RANKS.indexOf(rankOf(a)) - FINDING_RANKS.indexOf(rankOf(b))

const ID_HASH_LENGTH = 8

/** Returns the id that release 0.4.0 gives to a finding. It names the fields of stored data, but not those of a response. */
function broadId(service: string, finding: Finding): string {
  const { kind, after, fields, unit } = finding
  const subject = finding.idSubject ?? finding.subject
  if (kind === 'irreversible') return formatId([service, 'no-rollback'])
  if (isSchemaKind(kind)) return formatId([service, kind, subject, ...fields.toSorted()])
  const prefix = finding.isOldCode ? 'old-code-' : after === 'rollback' ? 'rollback-' : ''
  const what = `${prefix}${kind.replace(' ', '-')}`
  const namesFields = RANKS[kind] === 'data' || kind === 'stored' || kind === 'field lost'
  const columns = namesFields ? fields.toSorted() : []
  const parts = [service, what, ...(unit === 'row' || unit === 'entry' ? [unit === 'row' ? 'table' : 'prefix'] : [])]
  parts.push(...(unit === 'row' ? [subject] : subject.split(' ')), ...columns)
  return formatId(parts)
}

/**
 * Returns the id by which an operator accepts a finding, such as `Shop:lost:table:orders`. It is the same on every peer, and needs
 * no quotes in a shell. A hash stands for whatever else the finding shows apart from its counts, so that the id covers no other field
 * or status (SPEC L24).
 */
export function findingId(service: string, finding: Finding): string {
  const { kind, fields, statuses = [], unconfirmed } = finding
  const broad = broadId(service, finding)
  const showsMore = statuses.length > 0 || unconfirmed !== undefined
  if (kind !== 'response' && kind !== 'order' && !showsMore) return broad
  return withHash(broad, [broad, fields.toSorted(), statuses.toSorted(), unconfirmed !== undefined])
}

/**
 * The id of a directory covers its files. Up to release 0.11.0, the fields of a subject shared one id too, and a rehearsal blamed the
 * rollback for what it first saw there.
 */
function listEarlierForms(finding: Finding): Finding[] {
  if (!isLoss(finding)) return [finding]
  const { unit, subject, fields, idFields = fields } = finding
  const forms = [finding, { ...finding, subject: unit === 'file' ? groupOf(subject) : subject, fields: idFields }]
  return [...forms, ...forms.map((one): Finding => ({ ...one, after: 'rollback' }))]
}

/** Returns the other ids whose acceptance covers a finding: that of the confirmed finding, and those of earlier releases. */
export function listWiderIds(service: string, finding: Finding): string[] {
  const listIds = (one: Finding): string[] => {
    const { unconfirmed: _, ...confirmed } = one
    return [findingId(service, one), findingId(service, confirmed), broadId(service, one)]
  }
  const ids = new Set(listEarlierForms(finding).flatMap(listIds))
  ids.delete(findingId(service, finding))
  return [...ids]
}

function withHash(id: string, hashed: unknown): string {
  const hash = sha256(JSON.stringify(hashed)).slice(0, ID_HASH_LENGTH)
  return `${id.slice(0, MAX_FINDING_ID - ID_HASH_LENGTH - 1)}@${hash}`
}

export function formatId(parts: readonly string[]): string {
  const plain = parts.map((part) => part.replaceAll(/[^\w./-]+/g, '_')).join(':')
  if (plain === parts.join(':') && plain.length <= MAX_FINDING_ID) return plain
  // The hash keeps the subjects apart that differ only in what was replaced or cut off.
  return withHash(plain, parts)
}

export const excused = (finding: Finding, excuse: string): Finding =>
  finding.halts ? { ...finding, halts: false, excuse } : finding

/** Such a finding names one field at most, so that its id does not depend on what else a host has lost. */
const isLoss = ({ kind }: Finding): boolean => ['lost', 'changed', 'constraint'].includes(kind)

/** Gives each listed file a finding of its own, so that accepting its loss leaves the rest of its directory protected. */
export const splitByFile = <One extends OwnChange>(finding: One): One[] =>
  finding.files?.map((file) => ({ ...finding, files: undefined, count: 1, of: 1, emptied: undefined, ...file })) ?? [
    finding
  ]

/** Returns the same finding if none of its files is excused, and undefined if all are. */
export function withoutFiles(finding: Finding, isExcused: (file: Finding) => boolean): Finding | undefined {
  const single = splitByFile(finding)
  const files = finding.files?.filter((_, at) => !isExcused(single[at]!))
  if (files === undefined || files.length === single.length) return finding
  const examples = files.flatMap((one) => one.examples)
  return files.length === 0 ? undefined : { ...finding, files, count: files.length, examples }
}

/** Merges the findings that have the same kind and subject, and for losses the same field. */
export function mergeFindings(findings: readonly Finding[]): Finding[] {
  const placeOf = ({ kind, unit, excuse, subject }: Finding): string => [kind, unit, excuse, subject].join('\n')
  const groups = Map.groupBy(
    findings.flatMap((one) => (one.halts ? splitByFile(one) : one)),
    (one) => [placeOf(one), one.after, isLoss(one) ? one.fields : ''].join('\n')
  )
  const merged = [...groups.values()].map(mergeGroup)
  const losses = Map.groupBy(merged.filter(isLoss), placeOf)
  return merged.map((one) => {
    const idFields = [...new Set(joinPaths((losses.get(placeOf(one)) ?? []).map(({ fields }) => fields)))]
    return idFields.length > 1 ? { ...one, idFields } : one
  })
}

function mergeGroup(group: readonly Finding[]): Finding {
  const lists = group.map(({ fields }) => fields)
  const statuses = [...new Set(group.flatMap((one) => one.statuses ?? []))].sort()
  const emptied = group.reduce((sum, one) => sum + (one.emptied ?? 0), 0)
  return {
    // What one comparison has confirmed is a difference in any case.
    ...(group.find(({ unconfirmed }) => unconfirmed === undefined) ?? group[0]!),
    fields: lists.some(({ length }) => length > 0) ? [...new Set(joinPaths(lists))] : [],
    ...(statuses.length > 0 && { statuses }),
    ...(group.some(({ hasFailed }) => hasFailed) && { hasFailed: true }),
    ...(emptied > 0 && { emptied }),
    count: group.reduce((sum, { count }) => sum + count, 0),
    of: group.reduce((sum, { of }) => sum + of, 0),
    examples: [...new Set(group.flatMap(({ examples }) => examples))].slice(0, MAX_EXAMPLES)
  }
}

export const formatUnits = (count: number, unit: Unit): string =>
  formatCount(count, unit, unit === 'entry' ? 'entries' : `${unit}s`)

export const describeSubject = (subject: string, unit: Unit): string =>
  unit === 'row' ? `table ${subject}` : unit === 'entry' ? `prefix '${subject}'` : subject

type CountedKind = Exclude<
  FindingKind,
  SchemaKind | 'failure' | 'unmatched' | 'constraint' | 'stored' | 'irreversible' | 'lock'
>

const EFFECTS: Readonly<Record<CountedKind, string>> = {
  fails: 'failed instead of succeeding',
  succeeds: 'succeeded instead of failing',
  disallowed: 'got Disallowed from an adapter',
  status: 'got a different status',
  response: 'got a different response',
  'field lost': 'got a form that has lost a field',
  'field renamed': 'got a form whose hidden field has another name',
  presentation: 'got a page with a different template',
  order: 'got a list in a different order',
  lost: 'went missing',
  changed: 'changed',
  'round trip': 'changed when the form converted to the new version and back',
  law: "broke the form's law from(to(n), n) = n"
}

/** Describes a finding in one sentence that contains no users' data. */
export function summarize(finding: Finding): string {
  const { excuse, cause, unconfirmed } = finding
  const why = excuse !== undefined ? `; ${excuse}` : cause !== undefined ? `, and ${cause}` : ''
  if (unconfirmed === undefined) return describe(finding, why)
  // The word comes first, because a long sentence is shortened for the status.
  return `unconfirmed: ${describe(finding, `; ${UNCONFIRMED[unconfirmed]}${why}`)}`
}

/** Ids and declarations write `ROOT` for whatever has no name, but a reader does not know that symbol. */
function describeFields({ fields, unit }: Finding): string {
  const isBody = unit === 'request' && fields.every((one) => one === ROOT || one.startsWith('header.'))
  const unnamed = isBody ? 'the body' : 'other content'
  const named = fields.filter(hasName)
  if (named.length > 0) return formatSome(named.length < fields.length ? [...named, unnamed] : named, SHOWN_FIELDS)
  if (fields.some((one) => one.includes('[]'))) return 'the items of a list'
  return unit === 'request' ? 'the body' : 'unnamed values'
}

/** A name that may be users' data has been replaced by "*", which can leave nothing but punctuation. */
const hasName = (path: string): boolean => /[\p{L}\p{N}]/u.test(path)

/** Puts a route such as "GET /*" into words, and returns undefined for any route with a name. */
function describeNameless(route: string): string | undefined {
  const method = /^([A-Z]+) \/\*[*/.]*$/.exec(route)?.[1]
  return method && `${method} requests for variable paths`
}

export const describeRoute = (route: string): string => describeNameless(route) ?? route

function describe(finding: Finding, why: string): string {
  const { kind, after, subject, fields, statuses, count, of, unit, cause, emptied } = finding
  if (kind === 'irreversible')
    return `this release cannot be rolled back, because ${formatSome(fields.map(describeRoute), SHOWN_ROUTES)} would then fail`
  if (isSchemaKind(kind)) return cause!
  if (kind === 'lock') return `${describeSubject(subject, unit)}: ${cause}`
  if (kind === 'failure' && cause !== undefined) return finding.excuse === undefined ? cause : `${cause}${why}`
  if (kind === 'failure' && subject === MIGRATION)
    return `the ${after === 'upgrade' ? 'migration' : 'reverse migration'} failed${why}`
  if (kind === 'failure') return `the ${after} failed in the step "${subject}"${why}`
  if (kind === 'unmatched') return `no rule of the form matches any of the ${formatUnits(of, unit)}${why}`
  if (kind === 'constraint')
    return `${describeSubject(subject, unit)}: the ${after} drops ${formatSome(fields, SHOWN_FIELDS) || 'a constraint'}${why}`
  const moment = after === 'upgrade' ? 'the upgrade' : 'the upgrade and its rollback'
  const occasion = finding.isOldCode ? ' in the old code on the new schema' : ` after ${moment}`
  const when = kind === 'round trip' || kind === 'law' ? '' : occasion
  const where = fields.length === 0 ? '' : ` (${describeFields(finding)})`
  if (kind === 'stored')
    return `${describeSubject(subject, unit)}: the same writes now store other values${where}${why}`
  const amount = `${count.toLocaleString('en')} of ${formatUnits(of, unit)}`
  const now = statuses === undefined ? '' : ` (now ${statuses.join(', ')})`
  const empty = emptied === undefined ? '' : ` (${formatUnits(emptied, unit)} emptied)`
  const nameless = describeNameless(subject)
  const what = nameless === undefined ? `${describeSubject(subject, unit)}: ${amount}` : `${count} of ${of} ${nameless}`
  return `${what} ${EFFECTS[kind]}${when}${where}${now}${empty}${why}`
}

/** Returns the field of `upgrade.ts` that can declare a finding as intended, or undefined if it cannot be intended. */
function listFor(finding: Finding): 'changes' | 'loses' | undefined {
  if (['failure', 'law', 'unmatched'].includes(finding.kind)) return undefined
  return isAboutResponses(finding) ? 'changes' : 'loses'
}

/** Returns what to write in `upgrade.ts` if a finding is intended. */
export function declarationFor(finding: Finding): string | undefined {
  const list = listFor(finding)
  if (list === undefined) return undefined
  const { subject, fields, unit } = finding
  const isWhole = fields.length === 0 || fields.length > SHOWN_FIELDS || unit === 'call'
  const entries = isWhole ? [subject] : fields.map((field) => `${subject} ${field}`)
  return `${list}: [${entries.map((one) => `'${one}'`).join(', ')}]`
}

/** Compiles a declaration. "*" stands for a path segment or a key, and a field includes the fields inside it. */
export function toPattern(declaration: string, isField: boolean): RegExp {
  const parts = declaration.split(/\*+/).map((part) => RegExp.escape(part))
  return new RegExp(`^${parts.join('[^/ ]*')}${isField ? '(?:$|[.[])' : '$'}`)
}

/** A declaration for a path also covers each of its operations, such as `POST /rpc#balance`. */
const namesOf = (subject: string): string[] =>
  /^[A-Z]+ \/.*#/.test(subject) ? [subject, subject.split('#')[0]!] : [subject]

export const isDeclared = (declarations: readonly string[], subject: string): boolean =>
  declarations.some((one) => namesOf(subject).some((name) => toPattern(one, false).test(name)))

export const DECLARED = 'upgrade.ts declares this'

/** Excuses a finding that the author has declared, and removes the declared fields from any other finding. */
export function applyDeclarations(finding: Finding, declared: Declared): Finding {
  const list = listFor(finding)
  if (list === undefined) return finding
  const { subject, fields } = finding
  const undeclared = withoutFiles(finding, (file) => isDeclared(declared[list], file.subject))
  if (undeclared === undefined || isDeclared(declared[list], subject)) return excused(finding, DECLARED)
  const patterns = declared[list].map((one) => toPattern(one, true))
  const ofFields = patterns.filter((one) => !one.test(subject))
  const open = fields.filter(
    (field) => !ofFields.some((one) => namesOf(subject).some((name) => one.test(`${name} ${field}`)))
  )
  return open.length === 0 && fields.length > 0 ? excused(finding, DECLARED) : { ...undeclared, fields: open }
}
