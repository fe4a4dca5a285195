/** Prints the commit of this clone, which the build stores for `--version`. It prints nothing if the commit is unknown. */
import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'

const ROOT = join(import.meta.dirname, '..')
const git = (...args: string[]): string => execFileSync('git', args, { cwd: ROOT, encoding: 'utf8' }).trim()

// When npm installs from a git URL, it changes the lock file of its clone, or downloads the sources without a repository.
const resolved = /#([0-9a-f]{8})[0-9a-f]{32}$/.exec(process.env['npm_package_resolved'] ?? '')?.[1]
const given = process.env['UPSTART_COMMIT'] ?? resolved
if (given !== undefined) console.log(given)
else if (existsSync(join(ROOT, '.git'))) {
  const isModified = git('status', '--porcelain', '--untracked-files=no') !== ''
  console.log(`${git('rev-parse', 'HEAD').slice(0, 8)}${isModified ? '.modified' : ''}`)
}
