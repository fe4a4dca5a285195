/** Finds scripts with Windows line ends. Linux reports such a script as missing, although the file exists. */
import { isAbsolute, join } from 'node:path'
import { Refusal } from '../../../../src/errors.ts'
import type { Program } from '../../../../src/upgrade/program.ts'
import { HOOKS } from '../../../../src/upgrade/server-recipe.ts'
import { CRLF_FIX, CRLF_PROBLEM, isCrlfScript } from '../../../base/os/program-lookup.ts'
import { findNeededPrograms } from '../../../base/os/shell-line.ts'
import { commandWords } from '../../../platform/servers/sandbox/hook.ts'
import type { FoundFile } from './file-trees.ts'

const MAX_NAMED = 5

/**
 * @param directory the directory that contains `upgrade.ts`
 * @param packed the program's files
 * @returns a warning about the author's other scripts with such line ends, since a command may start them indirectly
 * @throws Refusal if one of the program's commands starts such a script
 */
export function checkLineEnds(directory: string, program: Program, packed: readonly FoundFile[]): string[] {
  const base = (program.role === 'transform' ? undefined : program.directory) ?? '.'
  const names = commandsOf(program).flatMap((words) => findNeededPrograms(words).map(({ name }) => name))
  const started = new Set(
    names.filter((name) => name.includes('/') && !isAbsolute(name)).map((name) => join(base, name))
  )
  const isScript = ({ path, mode, tree }: FoundFile): boolean =>
    started.has(path) || (tree === null && ((mode & 0o100) !== 0 || path.endsWith('.sh')))
  // The contents of a release may differ from the work tree.
  const hasCrlf = ({ path, facts }: FoundFile): boolean =>
    facts === undefined ? isCrlfScript(join(directory, path)) : facts.isCrlfScript === true
  const broken = packed.filter((one) => one.type === 'file' && isScript(one) && hasCrlf(one)).map(({ path }) => path)
  const first = broken.find((path) => started.has(path))
  if (first !== undefined) throw new Refusal('Usage', `${first} ${CRLF_PROBLEM}`, { fix: CRLF_FIX })
  if (broken.length === 0) return []
  const more = broken.length > MAX_NAMED ? `, and ${broken.length - MAX_NAMED} more` : ''
  return [
    `these scripts have Windows line ends (CRLF), so Linux cannot start them: ${broken.slice(0, MAX_NAMED).join(', ')}${more}. If they are used, convert them to Unix line ends (LF), for example with dos2unix`
  ]
}

function commandsOf(program: Program): string[][] {
  const others =
    program.role === 'server' || program.role === 'unit'
      ? HOOKS.map((name) => program[name])
      : program.role === 'object'
        ? [program.health]
        : []
  return [program.command, ...others].filter((command) => command !== undefined).map(commandWords)
}
