/** One line of `upstart doctor`: the result of a probe, or a problem from the status. */
import { formatRemedy, type Remedy } from '../../../src/remedy.ts'
import { type Problem as BrokenSetting, causeOf } from '../../peer/config/setting-problems.ts'
import { KEPT_STATE } from '../../peer/status/health/kept-state-problems.ts'
import { keyOf } from '../../peer/status/problems/problem.ts'
import { fromSetting } from '../../peer/status/problems/setting-problems.ts'

export interface Finding {
  /** The subject, in one or two words. */
  about: string
  /** `poor` means that the subject works but needs attention. `bad` means that the subject does not work, or will stop working soon. */
  grade: 'good' | 'poor' | 'bad'
  text: string
  /** The suggested fix, or null if the grade is `good`. */
  mend: string | null
  /** The options from which `mend` is rendered, unless the fix is only a sentence. */
  remedy?: Remedy
  /** For a running server, the id of its main process on the host. */
  pid?: number
  /** The keys of the problems that the finding reports or rules out. */
  keys?: string[] | undefined
}

export const good = (about: string, text: string): Finding => ({ about, grade: 'good', text, mend: null })
const trouble =
  (grade: Finding['grade']) =>
  (about: string, text: string, fix: string | Remedy): Finding => ({
    about,
    grade,
    text,
    ...(typeof fix === 'string' ? { mend: fix } : { mend: formatRemedy(fix), remedy: fix })
  })
export const poor = trouble('poor')
export const bad = trouble('bad')

/** Marks a finding as a statement about these problems. */
export const concerning = (finding: Finding, ...problems: Parameters<typeof keyOf>[0][]): Finding => ({
  ...finding,
  keys: problems.map(keyOf)
})

/** Keeps the first finding about each problem, because a probe and the status may both know of a problem. */
export function distinct(findings: readonly Finding[]): Finding[] {
  const seen = new Set<string>()
  return findings.filter(({ keys = [] }) => {
    const isNew = keys.length === 0 || keys.some((key) => !seen.has(key))
    for (const key of keys) seen.add(key)
    return isNew
  })
}

/** Converts a setting that was read from the data directory of a peer into a finding (SPEC J9). */
export function settingFinding(setting: BrokenSetting, peer: string): Finding {
  const { source, grade, cause, fix: mend } = setting
  const { kind, subject } = fromSetting({ ...setting, since: '' })
  const [about, text] = source === KEPT_STATE ? [source, cause] : ['setting', causeOf(setting)]
  return concerning({ about, grade, text, mend }, { kind, subject: { ...subject, peer } })
}
