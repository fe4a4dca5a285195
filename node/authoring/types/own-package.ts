/** Where this package has the types of its entry points: a project may use one that is installed elsewhere. */
import { join } from 'node:path'

/** Of the checkout, or of the built package. */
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

/** Name in an import → file. */
export const ENTRY_FILES: ReadonlyMap<string, string> = new Map(
  Object.entries(ENTRY_POINTS).map(([name, path]) => [`upstart-peer${name}`, join(PACKAGE, path + ENDING)])
)
