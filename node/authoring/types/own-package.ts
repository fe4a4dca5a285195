/** Locates the types of this package's entry points. The author's project may use an `upstart` that is installed elsewhere. */
import { join } from 'node:path'

/** The root directory of the checkout or of the built package. */
export const PACKAGE = join(import.meta.dirname, '../../..')
const ENDING = import.meta.filename.endsWith('.ts') ? '.ts' : '.d.ts'

const ENTRY_POINTS = {
  '': 'src/index',
  '/spec': 'src/spec/index',
  '/http': 'node/library/program/http',
  '/replicated': 'node/library/replicated/index',
  '/forms': 'node/library/forms/index',
  '/files': 'node/library/forms/copy-files',
  '/voting': 'node/library/replicated/voting',
  '/testing': 'node/testing/index',
  '/node': 'node/index'
}

/** The file for each import specifier. */
export const ENTRY_FILES: ReadonlyMap<string, string> = new Map(
  Object.entries(ENTRY_POINTS).map(([name, path]) => [`upstart-peer${name}`, join(PACKAGE, path + ENDING)])
)
