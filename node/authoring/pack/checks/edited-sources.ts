/**
 * Detects edits to the sources of a version that has already been packed. Peers run the packed code, so the edits do
 * not affect the peers. However, a later version that imports those sources would be based on code that never ran.
 */
import { existsSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { Refusal } from '../../../../src/errors.ts'
import type { Manifest } from '../../../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import { sourceParts } from '../../../peer/bundles/source-parts.ts'
import { hasBundle } from '../../../peer/bundles/upgrade-file.ts'
import { findUpgrade, readDefinition } from '../modules/author-modules.ts'
import { buildModules, bundledPath } from '../modules/build.ts'
import { type Parent, readParents } from '../parent-files.ts'
import { formerCode } from '../rollback/former-code.ts'

/** Matches the comments that the bundler keeps, which are always on their own lines. */
const COMMENTS = /^\s*(\/\/.*|\/\*(?:(?!\*\/)[\s\S])*\*\/)$/gm
/** Matches the digits that the bundler appends to clashing names. They can differ between releases of this package. */
const NUMBERING = /(?<=\b[A-Za-z_$][\w$]*?)\d+\b/g

const comparable = (code: string): string =>
  code.replaceAll(COMMENTS, '').replaceAll(NUMBERING, '').replaceAll(/\s+/g, ' ').trim()

const decoded = (bytes: Uint8Array | undefined): string => new TextDecoder().decode(bytes)

/**
 * Returns a note for each earlier version whose sources no longer build to its packed code.
 * @param paths the upgrade files of earlier versions
 */
export async function editedSources(
  source: string,
  { classes }: Manifest,
  paths: readonly string[]
): Promise<string[]> {
  if (classes.every((one) => one.from === null || decodeVersion(one).isProgram)) return []
  const directory = dirname(await findUpgrade(source))
  const notes: string[] = []
  for (const entry of await readParents(paths.filter(hasBundle))) {
    const { path } = entry
    const { version } = entry.content
    const released = resolve(directory, `../v${version}`)
    if (released === directory || !['ts', 'js'].some((one) => existsSync(join(released, `upgrade.${one}`)))) continue
    const edited = await editedIn(released, entry).catch((error: unknown) => {
      if (!(error instanceof Refusal)) throw error
      notes.push(`the sources of version ${version} were not compared with ${path}: ${error.problem}`)
      return []
    })
    if (edited.length > 0)
      notes.push(
        `${edited.map((one) => relative('', join(released, one))).join(', ')} changed after version ${version} was packed. Peers run the code in ${path}, but later versions that import these sources would get the changed code. Restore the sources, and make the change in the new version`
      )
  }
  return notes
}

/** Returns the source files whose built code differs from the code in the upgrade file. */
async function editedIn(directory: string, entry: Parent): Promise<string[]> {
  const definition = await readDefinition(await findUpgrade(directory))
  if (definition.version !== entry.content.version) return []
  const edited = new Set<string>()
  for (const { to, object } of definition.classes) {
    const upgrade = entry.content.classes.find((one) => one.to === to && one.object === bundledPath(object))
    if (upgrade === undefined || definition.programs[object] !== undefined) continue
    const packed = (await formerCode({ upgrade, entry }, [entry.path])).get(upgrade.object)
    for (const file of await listEditedFiles(directory, object, packed)) edited.add(file)
  }
  return [...edited]
}

/** Returns the source files of a module whose built code differs from their code in the packed module. */
export async function listEditedFiles(directory: string, module: string, packed: Uint8Array | undefined) {
  const before = sourceParts(decoded(packed))
  const present = sourceParts(decoded((await buildModules(resolve(directory), [module])).get(bundledPath(module))))
  return [...present]
    .filter(([file, code]) => before.has(file) && comparable(code) !== comparable(before.get(file)!))
    .map(([file]) => file)
}
