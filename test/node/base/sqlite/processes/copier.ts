/** Runs one pass of a copy for each message, and responds with its result. Usage: copier.ts FROM TO */
import { CopiedFiles } from '../../../../../node/base/files/copied-files.ts'
import { mirror } from '../../../../../node/base/files/mirror.ts'
import { DatabaseTracker } from '../../../../../node/base/sqlite/database-tracker.ts'

const [from, to] = process.argv.slice(2) as [string, string]
const init = { copied: new CopiedFiles(), tracker: new DatabaseTracker({ leastBytes: 1, maxWalBytes: 2 ** 20 }) }
process.on('message', async () => process.send!(await mirror([{ from, to }], init)))
