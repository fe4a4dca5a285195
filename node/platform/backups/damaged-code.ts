/**
 * Keeps damaged code from making the data in a backup useless (SPEC D35). The backups of a host share their code, so an earlier
 * backup usually has the same damage.
 */
import { dirname, join } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { formatSome } from '../../../src/format.ts'
import { fromBytePath, isWithin } from '../../base/files/byte-paths.ts'
import { sha256OfFile } from '../../base/files/file-contents.ts'
import type { Pair } from '../../base/files/mirror.ts'
import { RECORD, statusOf } from '../../library/program/installation-record.ts'
import { bundleAt } from './bundle-copies.ts'
import { type About, type CodeSource, type ListedSum, listBackups, unlessUnreadable, verify } from './contents.ts'
import { OWN, StateRoles } from './state-roles.ts'

export interface CodeRepair {
  backup: string
  about: About
  data: string
  /** Whether to do without the damaged files of code that have no intact copy. */
  acceptsDamagedCode?: boolean | undefined
  copy(pairs: Pair[]): Promise<unknown>
}

/** Paths within the backup. */
export interface CodeDamage {
  repaired: string[]
  lost: string[]
}

/** Returns a test for the files that backups may share. @param copy a backup, or the copy of some of its states */
export function recognizeCode(copy: string, { objects, scratch }: About): (file: ListedSum) => boolean {
  const known = new Map<string, StateRoles>()
  return ([path, hash]) => {
    if (fromBytePath(path) === undefined || path.split('/').includes('..')) return false
    if (bundleAt(path) !== undefined) return true
    const [, object = ''] = path.split('/', 2)
    const state = `objects/${object}/${objects[object]?.attempt}`
    if (!isWithin(path, state)) return false
    const roles = known.getOrInsertComputed(state, () => new StateRoles(join(copy, state), scratch?.[object]))
    return roles.isCode(path.slice(state.length + 1), hash)
  }
}

const hasHash = (file: string, hash: string): boolean =>
  unlessUnreadable(() => statusOf(file)?.isFile() && sha256OfFile(file)) === hash

/**
 * Verifies the copy of a backup, and replaces damaged code with an intact file from the data directory or a neighbouring backup.
 * @throws Refusal DamagedStore
 */
export async function verifyAndRepair(task: CodeRepair, copy: string, parts?: readonly string[]): Promise<CodeDamage> {
  const { backup, about, data } = task
  const damage: CodeDamage = { repaired: [], lost: [] }
  const damaged = await verify(backup, copy, parts, recognizeCode(copy, about))
  const neighbours = damaged.length === 0 ? [] : listBackups(dirname(backup)).map(({ path }) => path)
  for (const [bytes, hash] of damaged) {
    const path = fromBytePath(bytes)!
    const to = join(copy, path)
    const from = [data, ...neighbours].map((place) => join(place, path)).find((file) => hasHash(file, hash))
    if (from !== undefined) await task.copy([{ from, to }])
    if (from !== undefined && hasHash(to, hash)) {
      damage.repaired.push(path)
      continue
    }
    if (task.acceptsDamagedCode !== true)
      throw new Refusal('DamagedStore', `${join(backup, path)} is damaged or missing, and holds code or a cache`, {
        fix: 'copy the backup again, or add --accept-damaged-code to restore the data without that file'
      })
    // The copier removes a target whose source is missing, and follows no symlink on the way.
    await task.copy([{ from: join(copy, 'nothing'), to, isOptional: true }])
    damage.lost.push(path)
  }
  return damage
}

/** Whether a state has to stay parked, until its peer has fetched the code. */
export const lacksCode = ({ lost }: CodeDamage, state: string, { bundles }: CodeSource): boolean =>
  lost.some((path) => path === join(state, OWN, RECORD) || bundles.includes(bundleAt(path) ?? ''))

export function describeDamage({ repaired, lost }: CodeDamage): string[] {
  const { bundled = [], installed = [] } = Object.groupBy(lost, (path) => (bundleAt(path) ? 'bundled' : 'installed'))
  const outcomes: [paths: string[], outcome: string][] = [
    [repaired, 'was replaced with an intact copy'],
    [bundled, 'was left out, so a service that needs it starts only once another peer has sent it'],
    [installed, 'was left out, so put it back if the service needs it']
  ]
  return outcomes.flatMap(([paths, outcome]) =>
    paths.length === 0 ? [] : [`damaged code in the backup ${outcome}: ${formatSome(paths)}`]
  )
}
