/** The host archives of earlier releases. Each is built from the git history, by its own code and with its own lock file. */
import { mkdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { CACHE, layer } from './image.ts'
import { shell } from './machine.ts'

const ROOT = join(import.meta.dirname, '../../..')

/** The last release before the oldest supported one. */
export const OLD_RELEASES = { '0.11.0': 'a02fc1c5' } as const

/** Returns a cached directory with `upstart-peer.tar.gz` and its unpacked contents, which include `bin/upstart`. */
export async function buildFromHistory(commit: string, say: (line: string) => void): Promise<string> {
  await mkdir(CACHE, { recursive: true })
  return await layer(`release-${commit}`, [commit, process.arch], async (target) => {
    say(`building the archive of commit ${commit} (first run only)`)
    const clone = join(target, 'clone')
    await shell(
      `git clone --quiet --shared --no-checkout ${ROOT} ${clone}`,
      `cd ${clone}`,
      `git checkout --quiet ${commit}`,
      'npm ci --prefer-offline --no-audit --no-fund',
      `PATH=${clone}/node_modules/.bin:$PATH node node/bin/upstart.js host archive --arch ${process.arch} -o ../upstart-peer.tar.gz`,
      `tar -xzf ../upstart-peer.tar.gz -C ${target}`
    )
    await rm(clone, { recursive: true })
  })
}
