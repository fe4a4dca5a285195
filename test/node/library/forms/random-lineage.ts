/** Generates random sequences of versions, with forms, rollbacks, reintroduced versions and one hand-written change of keys. */
import type { Generator } from '../../../../src/prng.ts'
import { ADDS_FIELD, UNCHANGED } from './form-changes.ts'
import { namedIn, type PlannedVersion, REFUSED_TEXT, randomPlan } from './random-forms.ts'

export interface Step {
  version: number
  how: 'first' | 'form' | 'undo' | 'again' | 'by hand'
  /** The version that first introduced this version's class. */
  type: number
  /** The value of `again` in the version's `upgrade.ts`. */
  again?: number
}

export interface Lineage {
  steps: readonly Step[]
  plan: readonly PlannedVersion[]
  /** The hand-written version, and whether it has adapters for older versions. If it has none, those versions are retired first. */
  byHand: { version: number; hasAdapters: boolean } | undefined
}

/** @param given the kind of each version after the first. If it is omitted, the kinds are chosen at random. */
export function randomLineage(draw: Generator, given?: readonly Step['how'][]): Lineage {
  const steps: Step[] = [{ version: 1, how: 'first', type: 1 }]
  for (let version = 2; version <= (given === undefined ? 7 : given.length + 1); version++) {
    const how = given?.[version - 2] ?? nextHow(draw, steps)
    const type = how === 'undo' || how === 'again' ? steps.at(-2)!.type : version
    const editions = steps.filter((one, at) => one.type === type && steps[at + 1]?.how === 'undo')
    steps.push({
      version,
      how,
      type,
      ...(how === 'again' ? { again: editions[draw.below(editions.length)]!.version } : {})
    })
  }
  const own = steps.filter(({ version, type }) => version === type)
  const plan = randomPlan(draw, Object.fromEntries(own.map(({ version }) => [version, steps[version - 2]?.type])))
  const version = steps.find(({ how }) => how === 'by hand')?.version
  if (version === undefined) return { steps, plan, byHand: undefined }
  const hasAdapters = steps.slice(1, version - 1).every(({ how }) => how === 'form')
  for (const planned of plan.filter((one) => one.version <= version)) {
    // Hand-written adapters do not call `valid`. They also have no side rows, so older values must be computable from newer
    // ones.
    planned.refuses = false
    const isOwn = planned.version === version
    planned.kinds = planned.kinds.map(({ name, change }) => ({
      name: isOwn ? `moved/${name}` : name,
      change: isOwn ? UNCHANGED : hasAdapters && change !== UNCHANGED ? ADDS_FIELD : change
    }))
  }
  return { steps, plan, byHand: { version, hasAdapters } }
}

function nextHow(draw: Generator, steps: readonly Step[]): Step['how'] {
  const last = steps.at(-1)!
  const choices: Step['how'][] = ['form', 'form']
  if (last.how !== 'first' && last.how !== 'undo') choices.push('undo', 'undo', 'undo')
  if (last.how === 'undo' && steps.at(-2)!.how !== 'by hand') choices.push('again', 'again', 'again', 'again')
  if (steps.length > 1 && steps.every(({ how }) => how !== 'by hand')) choices.push('by hand')
  return choices[draw.below(choices.length)]!
}

const HERE = import.meta.dirname

/** Returns the source files of a version, by file name. */
export function sourcesOf({ version, how, type, again }: Step, lineage: Lineage): Record<string, string> {
  const planned = lineage.plan.find((one) => one.version === type)!
  const parts = how === 'by hand' ? ", transform: './transform.ts', future: './future.ts', past: './past.ts'" : ''
  return {
    'upgrade.ts': `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, ${again === undefined ? '' : `again: ${again},`} description: 'rows',
  classes: { Rows: { object: './rows.ts'${parts} } } })
`,
    'rows.ts': classText(planned, lineage),
    ...(how === 'by hand' ? writtenByHand(planned, lineage) : {})
  }
}

function classText(planned: PlannedVersion, { plan, byHand }: Lineage): string {
  const { version, before, refuses, atStart, manner } = planned
  const isByHand = version === byHand?.version
  const entries = namedIn(planned, plan).map(
    ([name, was, change]) =>
      `'${name}': { was: '${was}', ...MANNERS[${manner}](CHANGES[${change}]('field${version}')) }`
  )
  const hasForm = before !== undefined && !isByHand
  return `import { MarkedEntries, StoredEntries } from '${HERE}/stored-entries.ts'
import { CHANGES, CHANGES_AT_START, MANNERS } from '${HERE}/form-changes.ts'
import { nextForm } from 'upstart-peer/forms'
${hasForm ? `import Former from '../v${before}/rows.ts'` : ''}
export default class Rows extends ${isByHand ? 'MarkedEntries' : 'StoredEntries'} {
  ${hasForm ? `static form = nextForm(Former, { ${entries.join(', ')} })` : ''}
  ${atStart === undefined ? '' : `start() { this.changeAll((row) => CHANGES_AT_START[${atStart}](row, 'field${version}')) }`}
  ${refuses ? `valid(_key, row) { return row.text !== '${REFUSED_TEXT}' }` : ''}
}
`
}

function writtenByHand(planned: PlannedVersion, { plan, byHand }: Lineage): Record<string, string> {
  /** For each kind: its prefix in the version before, its prefix in this one, and how its values differ. */
  const kindsOf = ({ version, before, kinds }: PlannedVersion): string => {
    const former = plan.find((one) => one.version === before)!
    return `[${kinds.map(({ name, change }, at) => `{ was: '${former.kinds[at]!.name}', name: '${name}', ...CHANGES[${change}]('field${version}') }`)}]`
  }
  const older = byHand!.hasAdapters ? plan.filter((one) => one.version > 1 && one.version < planned.version) : []
  const module = (text: string): string => `import { withOlderAdapters } from 'upstart-peer/forms'
import { CHANGES } from '${HERE}/form-changes.ts'
import { futureAdapter, migration, pastAdapter, rollback } from '${HERE}/moved-keys.ts'
const kinds = ${kindsOf(planned)}
export default ${text}
`
  const adapters = older.map((one) => `${one.before}: pastAdapter(${kindsOf(one)})`)
  return {
    'transform.ts': module('migration(kinds)'),
    'undo/transform.ts': module('rollback(kinds)'),
    'future.ts': module('futureAdapter(kinds)'),
    'past.ts': module(
      older.length === 0 ? 'pastAdapter(kinds)' : `withOlderAdapters(pastAdapter(kinds), { ${adapters} })`
    )
  }
}
