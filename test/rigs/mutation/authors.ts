/**
 * Typical mistakes of upgrade authors, planted in the examples other than examples/sets. Each mutant goes through
 * the check that `pack` runs, and the resulting message must name the method.
 */
import { join } from 'node:path'
import { historyText } from '../../../node/authoring/check/text.ts'
import { pack } from '../../../node/authoring/pack/pack.ts'
import { checkSource, isFailing } from '../../../node/cli/authoring/check.ts'
import { openUpgradeFile } from '../../../node/peer/bundles/upgrade-file.ts'
import type { Envelope } from '../../../src/trust/signed-metadata.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { type Mutant, withMutant } from './mutant.ts'

export interface AuthorMutant extends Mutant {
  /** The method that has the defect or first exposes it, in the form `name@version`. */
  method: string
}

export interface Reported {
  mutant: AuthorMutant
  /** The report of `pack`, or null if the check finds nothing. */
  report: string | null
}

export async function reportOf(mutant: AuthorMutant): Promise<Reported> {
  const [, example, version] = /^(examples\/[\w-]+)\/v(\d)\//.exec(mutant.within)!
  return await withMutant(mutant, [example!], async (root) => {
    const parent = await packedBefore(Number(version), join(root, example!))
    const source = join(root, example!, `v${version}`)
    const { reports } = await checkSource(source, { parent, effort: 'short', seed: '1' }, () => undefined)
    const failing = reports.find(isFailing)
    return { mutant, report: failing === undefined ? null : historyText(failing) }
  })
}

/** Packs all versions before `version`. @returns the paths of their upgrade files */
async function packedBefore(version: number, example: string): Promise<string[]> {
  const files: string[] = []
  const parents: Envelope<Manifest>[] = []
  for (let before = 1; before < version; before++) {
    const source = join(example, `v${before}`)
    const out = join(example, `v${before}.upgrade`)
    await pack({ source, fleet: 'ab'.repeat(32), parents, files, expiresMs: Date.parse('2090-01-01T00:00:00Z'), out })
    const file = await openUpgradeFile(out)
    await file.close()
    parents.push(file.envelope)
    files.push(out)
  }
  return files
}

/** Returns whether the report contains a call of the expected method at the expected version. */
export function namesMethod({ mutant, report }: Reported): boolean {
  const [name, version] = mutant.method.split('@')
  return report !== null && new RegExp(`\\b${name}\\([^()]*\\)@${version}`).test(report)
}

const planted = (file: string, method: string, what: string, from: string, to: string): AuthorMutant => ({
  within: `examples/${file}`,
  ...{ method, what, from, to }
})

export const authorMutants: readonly AuthorMutant[] = [
  planted(
    'box-office/v2/box-office.ts',
    'refund@2',
    'one method still counts in euros',
    'this.total() - order.price)',
    'this.total() - order.price / 100)'
  ),
  planted(
    'box-office/v2/box-office.ts',
    'total@2',
    'a sum is cached in a field, and callers of the other version write',
    "  total(): number {\n    return (this.context.state.get('total/all') as number | undefined) ?? 0",
    "  #total: number | undefined\n  total(): number {\n    return (this.#total ||= (this.context.state.get('total/all') as number | undefined) ?? 0)"
  ),
  planted(
    'box-office/v2/box-office.ts',
    'sell@2',
    'a test for null looks for undefined, so that every seat counts as sold',
    'if (this.order(seat) !== null) throw',
    'if (this.order(seat) !== undefined) throw'
  ),
  planted(
    'box-office/v3/box-office.ts',
    'guestIn@3',
    'the default of a new field also stands for an order that does not exist',
    '?.guest ?? null',
    "?.guest ?? 'unknown'"
  ),
  planted('seats/v2/seats.ts', 'reserve@2', 'the index 0 is taken for "not found"', 'index < 0 ?', 'index <= 0 ?'),
  planted(
    'seats/v2/seats.ts',
    'reserve@2',
    'a value is read first and changed afterwards, with another call between',
    '  reserve(seat: string, party: Party): Promise<Booking> {\n    return this.change(seat, (found) => {',
    '  async reserve(seat: string, party: Party): Promise<Booking> {\n    const found = await this.read(seat)\n    return this.change(seat, () => {'
  ),
  planted(
    'seats/v2/seats.ts',
    'seat@1',
    'the way back of a form drops the waiting list',
    'waiting: waiting.map(({ name }) => name)',
    'waiting: waiting.slice(1).map(({ name }) => name)'
  ),
  planted(
    'seats/v2/upgrade.ts',
    'reserve@2',
    'the past SO is left out, though members of version 1 need the votes of the others',
    "      past: './past-seats.ts',\n",
    ''
  ),
  planted(
    'files/v2/past-perm-fs.ts',
    'remove@1',
    'an adapter forgets to return the answer',
    '  async getMode(',
    '  async remove(path: string) {\n    await this.context.delegate.remove(path)\n  }\n  async getMode('
  ),
  planted(
    'files/v2/future-acl-fs.ts',
    'setOwner@2',
    'an adapter swaps two arguments of one type',
    '  async getAcl(',
    '  setOwner(path: string, owner: string) {\n    return this.context.delegate.setOwner(owner, path)\n  }\n  async getAcl('
  ),
  planted('kv/v2/past-kv.ts', 'get@1', 'an empty text is taken for no value', '?.value ?? null', '?.value || null')
]
