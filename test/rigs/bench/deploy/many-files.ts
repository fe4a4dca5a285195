/** Measures the releases of an application with very many small files against a plain copy of those files. */
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { aligned } from '../../../../sim/runs/statistics.ts'
import { freePort } from '../../../harness/free-port.ts'
import { BenchApplication, type Deployed, run, timed } from './application.ts'

const TARGET = 8
const FILE_BYTES = 4_000

export async function measureManyFiles(directory: string, count: number): Promise<string> {
  const port = await freePort()
  await using application = await BenchApplication.start(join(directory, 'many'), `--set=proxy=Notes=127.0.0.1:${port}`)
  /** Writes every nth file. Nothing that follows may have to wait for those writes. */
  const generate = async (every: number): Promise<void> => {
    const files: Record<string, string> = {}
    for (let at = 0; at < count; at += every)
      files[`${Math.floor(at / 100)}/${Math.floor(at / 10)}/${at}.js`] = randomBytes(FILE_BYTES / 2).toString('hex')
    application.writePackages(files)
    await run('sync')
  }

  await generate(1)
  const script = 'cp -a node_modules ../copy && sync'
  const copy = await timed(() => run('sh', ['-c', script], { cwd: application.directory }))
  const first = await application.release()
  await generate(3)
  // The rehearsal replays this request on each version.
  await (await fetch(`http://127.0.0.1:${port}/`)).text()
  const update = await application.release()
  const undo = await application.undo()

  const row = (what: string, { seconds }: Deployed): string[] => {
    const copies = seconds / copy.seconds
    return [what, `${seconds.toFixed(2)} s`, copies.toFixed(2), TARGET.toFixed(2), copies <= TARGET ? 'met' : 'MISSED']
  }
  return aligned([
    [`${count} files; sandbox: ${await application.readSandbox()}`, 'time', 'copies', 'at most', ''],
    ['cp -a and sync', `${copy.seconds.toFixed(2)} s`, '1.00', '', ''],
    row('first release', first),
    row('a third of the files changed, with a rehearsal', update),
    row('undo', undo)
  ])
}
