/** Like packed-histories.test.ts, but with many classes and histories, on the runtimes of all releases. */
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { releases } from '../../../harness/frozen-release.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { playPacked, releasedRuntimes } from './packed-histories.ts'

/** Set UPSTART_SEEDS=FROM-TO to run other seeds. */
const [from, to] = (process.env['UPSTART_SEEDS'] ?? '3-14').split('-').map(Number) as [number, number]

describe('many histories of packed forms', function () {
  this.timeout(300_000)
  let directory: string
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-histories-'))
  })
  after(() => removeDirectory(directory))

  for (const release of [undefined, ...releases])
    describe(release ?? 'this release', () => {
      let runtimes: Awaited<ReturnType<typeof releasedRuntimes>> | undefined
      before(async () => {
        runtimes = release === undefined ? undefined : await releasedRuntimes(directory, release)
      })
      for (let seed = from; seed <= to; seed++)
        it(`seed ${seed}`, () => playPacked(join(directory, `${release}-${seed}`), { seed, histories: 5, runtimes }))
    })
})
