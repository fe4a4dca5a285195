/** Decides whether the models of a version describe its class, or are only the placeholders that `upstart init` wrote. */
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import type { ClassUpgrade } from '../../../src/upgrade/manifest.ts'
import type { Found } from '../../base/types/source-module.ts'
import { fileNameOf, firstVersion } from './scaffold.ts'

/** Removes whitespace, quotes, commas and semicolons, which a formatter may have changed. */
const unformatted = (text: string): string => text.replaceAll(/[\s;,'"]/g, '')
const sourceText = ({ module, node }: Found): string => unformatted(module.text.slice(node.start!, node.end!))

/**
 * Returns whether a class has a usable model. The placeholder model is usable only as long as the class still has the methods
 * that `init` generated for it.
 * @param directory the sources of the version that introduced this class
 */
export async function hasRealModel(directory: string, upgrade: ClassUpgrade): Promise<boolean> {
  const { to: name, object } = upgrade
  const file = resolve(directory, 'models.ts')
  if (!existsSync(file)) return false
  // Imported lazily, because most commands do not need the parser.
  const { SourceModule, isClass } = await import('../../base/types/source-module.ts')
  const model = SourceModule.open(file).findExport(name)
  if (model === 'unknown' || 'package' in model) return model !== 'unknown'
  const written = firstVersion([name])
  if (sourceText(model) !== sourceText(SourceModule.open('models.ts', written['models.ts']).findExport(name) as Found))
    return true
  const { module, node } = SourceModule.open('class.ts', written[`${fileNameOf(name)}.ts`]).findExport(
    'default'
  ) as Found
  const methods = (isClass(node) ? node.body.body : []).flatMap((one) =>
    one.type === 'ClassMethod' && one.kind === 'method' && one.key.type === 'Identifier'
      ? [{ name: one.key.name, text: sourceText({ module, node: one }) }]
      : []
  )
  if (!methods.every((one) => Object.hasOwn(upgrade.interface.methods, one.name))) return false
  // A re-exported model can be trusted, because a version re-exports an earlier model only if it was checked against that
  // model.
  if (dirname(model.module.path) !== dirname(file)) return true
  const source = join(directory, object.replace(/\.js$/, '.ts'))
  const code = existsSync(source) ? unformatted(await readFile(source, 'utf8')) : undefined
  return methods.every(({ text }) => code?.includes(text) ?? true)
}
