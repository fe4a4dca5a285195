/** Locates the code and the types of this package's entry points. The author's project may use an `upstart` that is installed elsewhere. */

import { join } from 'node:path'

/** The root directory of the checkout or of the built package. */
export const PACKAGE_ROOT = join(import.meta.dirname, '../../..')
const ENDING = import.meta.filename.endsWith('.ts') ? '.ts' : '.d.ts'

/** The entry points that both the bundler and the type checker resolve, as paths without an extension. */
const AUTHOR_ENTRY_POINTS = {
  'upstart-peer': 'src/index',
  'upstart-peer/spec': 'src/spec/index',
  'upstart-peer/http': 'node/library/program/http',
  'upstart-peer/replicated': 'node/library/replicated/index',
  'upstart-peer/forms': 'node/library/forms/index',
  'upstart-peer/files': 'node/library/forms/copy-files',
  'upstart-peer/voting': 'node/library/replicated/voting'
}

/** The entry points that a bundle may import. The last two are imported only by the modules that `pack` generates. */
export const BUNDLED_ENTRY_POINTS: Readonly<Record<string, string>> = {
  ...AUTHOR_ENTRY_POINTS,
  'upstart-peer/http/shared': 'node/library/program/shared-service',
  'upstart-peer/forms/linked': 'node/library/forms/linked'
}

const TYPED = {
  ...AUTHOR_ENTRY_POINTS,
  'upstart-peer/testing': 'node/authoring/testing/index',
  'upstart-peer/libp2p': 'node/libp2p',
  'upstart-peer/node': 'node/index'
}

/** The file with the types for each import specifier. */
export const ENTRY_FILES: ReadonlyMap<string, string> = new Map(
  Object.entries(TYPED).map(([name, path]) => [name, join(PACKAGE_ROOT, path + ENDING)])
)
