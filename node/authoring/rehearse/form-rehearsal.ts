/** Tests the form of a new class on real state. The test is a generated module that runs in the same sandbox as transform functions. */
import { writeFile } from 'node:fs/promises'
import { basename, dirname, join, relative } from 'node:path'
import { REHEARSED, type RehearsedForm } from '../../library/forms/rehearsal.ts'
import { OBJECT } from '../../runtime/transform-stores.ts'
import { ObjectState } from '../../sqlite/object-state.ts'
import { buildFiles } from '../pack/build.ts'

const NAME = 'rehearsal-of-a-form.js'

/**
 * Reads the result of the test. Returns null if the class has no new form.
 * @param directory the state directory that the generated module wrote
 */
export function readFormResult(directory: string): RehearsedForm | null {
  const state = new ObjectState(directory)
  try {
    return (state.space(OBJECT).get(REHEARSED) as unknown as RehearsedForm | undefined) ?? null
  } finally {
    state.close()
  }
}

/**
 * Returns a finding that fails the rehearsal even though all steps succeeded, or undefined if there is none.
 * @param accepted the prefixes of the rules for which the operator expects findings
 */
export function findingIn(
  { rules, entries, unmatched }: RehearsedForm,
  accepted: readonly string[]
): string | undefined {
  const open = rules.filter(({ prefix }) => !accepted.includes(prefix))
  const lossy = open.find(({ changed }) => changed > 0)
  if (lossy !== undefined)
    return `the rule '${lossy.prefix}' changes ${lossy.changed} of ${lossy.entries} values in a round trip, such as ${lossy.example}; correct "from" or "to", or add --accept '${lossy.prefix}' if the new version is meant to lose that detail`
  if (entries > 0 || unmatched === 0 || open.length === 0) return undefined
  const flags = open.map(({ prefix }) => `--accept '${prefix}'`).join(' ')
  return `no rule of the form matches any of the ${unmatched} entries; correct the prefixes of the rules, or add ${flags} if this state has no such entries`
}

/**
 * Writes the test module next to the module of the new class, and returns its path.
 * @param newer the module of the new object
 * @param older the module of the old object, in another unpacked bundle
 */
export async function rehearsalModule(newer: string, older: string): Promise<string> {
  const directory = dirname(newer)
  const [next, former] = [`./${basename(newer)}`, relative(directory, older)]
  const text = `import Newer from '${next}'
import Older from '${former}'
import { rehearsalOf } from 'upstart-peer/forms/linked'
export default rehearsalOf(Newer, Older)
`
  const generated = { texts: { [`./${NAME}`]: text }, beside: new Set([next, former]) }
  const { modules } = await buildFiles(directory, [`./${NAME}`], 'copied', {}, generated)
  const path = join(directory, NAME)
  await writeFile(path, modules.get(NAME)!)
  return path
}
