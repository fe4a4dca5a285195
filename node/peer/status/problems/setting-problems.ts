/** Converts between problems and the released shape of settings that do not work, as in the status and in `problems.json` (SPEC J9). */

import { advise, withFix } from '../../../../src/remedy.ts'
import type { SettingProblem } from '../../config/setting-problems.ts'
import type { Problem } from './problem.ts'
import { truncateText } from './published-faults.ts'

export function fromSetting({ source, value, grade, cause, fix, remedy, since, fault }: SettingProblem): Problem {
  const { kind, fields: { object, ...facts } = {} } = fault ?? { kind: 'setting' }
  const quote = `${source} ${value}`.trim()
  return {
    kind,
    subject: {
      ...(typeof object === 'string' ? { object } : {}),
      // A full disk is one problem, whether a write or a measurement has revealed it.
      ...(kind === 'disk' ? {} : { name: truncateText(quote) })
    },
    severity: grade,
    since,
    facts,
    quote,
    detail: cause,
    advice: remedy ?? advise('repair', fix),
    setting: { source, value }
  }
}

export const toSettings = (problems: readonly Problem[]): SettingProblem[] =>
  problems.flatMap(({ kind, subject: { object }, severity, since, facts, detail = '', advice = [], setting }) => {
    if (setting === undefined) return []
    const all = Object.entries({ object, ...facts }).flatMap(([name, value]) =>
      value === undefined ? [] : [[name, value] as const]
    )
    const fault = { kind, ...(all.length === 0 ? {} : { fields: Object.fromEntries(all) }) }
    const grade = severity === 'bad' ? 'bad' : 'poor'
    const isPlain = kind === 'setting' && all.length === 0
    return [{ ...setting, grade, cause: detail, ...withFix(advice), ...(isPlain ? {} : { fault }), since }]
  })
