/** Runs the full host contract against child processes, inside bubblewrap if it is available (SPEC H, H9). */
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { ProcessHost } from '../../../../node/peer/processes/process-host.ts'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { hostContract } from './contract.ts'

/** The set fixtures extend the classes of this example. */
const EXAMPLES = join(import.meta.dirname, '../../../../examples/sets')
const compiledDirectory = mkdtempSync(join(tmpdir(), 'upstart-compiled-'))
after(() => removeDirectory(compiledDirectory))

const sandbox = (await trySandbox()).bwrap === null ? 'none' : 'bwrap'
hostContract(
  `child process, sandbox: ${sandbox}`,
  (options) => new ProcessHost({ sandbox, compiledDirectory, codeDirectories: [EXAMPLES], ...options })
)
