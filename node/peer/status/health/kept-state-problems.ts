/** Lists the states of failed or replaced versions that a peer has kept, until an operator deletes them (SPEC L22, Y38). It needs no running peer. */

import { lstatSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { quoted } from '../../../../src/shell-words.ts'
import type { Problem } from '../../config/setting-problems.ts'

/** The `source` under which the released lists of settings show a kept state. */
export const KEPT_STATE = 'kept state'

/** The prefix in the name of a directory that was kept because of stray files. */
export const REPLACED = 'replaced-'

const namesIn = (path: string): string[] =>
  lstatSync(path, { throwIfNoEntry: false })?.isDirectory() === true ? readdirSync(path) : []

/** @param directory holds the kept states, as `⟨object⟩/version-⟨number⟩-attempt-⟨number⟩` */
export const listKeptStates = (directory: string): Problem[] =>
  namesIn(directory).flatMap((object) =>
    namesIn(join(directory, object)).map((name): Problem => {
      const isReplaced = name.startsWith(REPLACED)
      const describe = isReplaced ? describeReplaced : describeKept
      return {
        source: KEPT_STATE,
        value: `of ${object}`,
        grade: 'poor',
        fault: { kind: isReplaced ? 'unsaved' : 'kept', fields: { object } },
        ...describe(object, join(directory, object, name))
      }
    })
  )

function describeReplaced(object: string, path: string): Pick<Problem, 'cause' | 'fix'> {
  return {
    cause: `${object} wrote files that are not in "scratch" while it was being replaced, so the running version lacks them. "upstart logs" names them, and they are kept in ${path}`,
    fix: `copy what you need, and list the files in "scratch" or store them elsewhere. Then delete the directory with: rm -r ${quoted(path)}`
  }
}

export function describeKept(object: string, path: string): Pick<Problem, 'cause' | 'fix'> {
  return {
    cause: `a failed version of ${object} ran with network access and changed its state, so it may have acknowledged writes that the running version lacks. That state is kept in ${path}`,
    fix: `if clients connect to ${object} directly, recover those writes first. Then delete the state with: rm -r ${quoted(path)}`
  }
}
