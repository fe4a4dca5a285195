/**
 * Converts between problems and the faults in an annex, which is the released wire format (SPEC C50). The fields of a fault
 * hold the published facts, the subject (`object`, `version` and `id`), and the time at which the problem began (`since`, in seconds).
 */
import { shortenAtWord } from '../../../../src/format.ts'
import { nameSchema, versionSchema } from '../../../../src/names.ts'
import { type Fault, MAX_FAULT_TEXT } from '../../../../src/overlay/protocol/annex.ts'
import { isDerived, rowOf } from './kinds.ts'
import { keyOf, type Observation, type Problem } from './problem.ts'
import { reportedText } from './wording.ts'

const KIND = /^[a-z][a-z-]*$/

/** Puts a text on one line that fits into an annex. */
export function truncateText(text: string): string {
  const line = text.replaceAll(/\s+/g, ' ').trim()
  return shortenAtWord(line, MAX_FAULT_TEXT)
}

export function toFault(problem: Problem): Fault {
  const { kind, subject, severity, since, facts, detail } = problem
  const row = rowOf(kind)
  const published = isDerived(row) ? [] : Object.keys(row.facts.shape).map((name) => [name, facts[name]] as const)
  const fields = Object.entries({
    ...Object.fromEntries(published),
    object: subject.object,
    version: subject.version,
    id: subject.name,
    // An annex has only two grades.
    asks: severity === 'asks' || undefined,
    since: Math.floor(Date.parse(since) / 1000)
  }).flatMap(([name, value]) =>
    value === undefined ? [] : [[name, typeof value === 'string' ? truncateText(value) : value] as const]
  )
  return {
    kind,
    grade: severity === 'bad' ? 'bad' : 'poor',
    text: truncateText(`${reportedText(problem)}${detail === undefined ? '' : `: ${detail}`}`),
    fields: Object.fromEntries(fields)
  }
}

type Read = Observation & { kind: string }

/**
 * Reads the faults that a peer has published. The peer is not trusted, so it cannot claim a kind that readers derive by themselves.
 * @param now the reader's time, as Unix time in milliseconds
 */
export function fromFaults(peer: string, faults: readonly Fault[], now: number): Read[] {
  const read = faults.map(({ kind, grade, text, fields = {} }): Read => {
    const { object: named, version: numbered, id, asks, since, ...facts } = fields
    const object = nameSchema.safeParse(named).data
    const version = versionSchema.safeParse(numbered).data
    const isPast = typeof since === 'number' && since > 0 && since * 1000 <= now
    return {
      kind: KIND.test(kind) && !isDerived(rowOf(kind)) ? kind : 'unknown',
      subject: {
        peer,
        ...(object === undefined ? {} : { object }),
        ...(version === undefined ? {} : { version }),
        ...(typeof id === 'string' ? { name: id } : {})
      },
      severity: asks === true && grade === 'poor' ? 'asks' : grade,
      facts,
      quote: text,
      ...(isPast ? { since: new Date(since * 1000).toISOString() } : {})
    }
  })
  // The `id` is optional, so several faults can have the same subject.
  return [...Map.groupBy(read, keyOf).values()].flatMap((same) =>
    same.map((one, at) => (at === 0 ? one : { ...one, subject: { ...one.subject, name: `${at + 1}` } }))
  )
}
