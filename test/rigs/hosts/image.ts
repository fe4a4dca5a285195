/**
 * What a host's disk holds before anybody installs a peer: Debian with systemd, and above it node, npm and the packages that
 * npm would download, since the hosts reach no registry. Kept in a cache directory between runs.
 */
import { execFile } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { copyFile, mkdir, mkdtemp, readdir, readFile, rename, rm, symlink, writeFile } from 'node:fs/promises'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { shell } from './machine.ts'

const run = promisify(execFile)
const ROOT = join(import.meta.dirname, '../../..')
export const CACHE = join(process.env['XDG_CACHE_HOME'] || join(homedir(), '.cache'), 'upstart-hosts')
/** One with systemd 252, and one with 257: they confine services differently. */
const SUITES = { debian: 'bookworm', newer: 'trixie' } as const
/** The hosts cannot download packages. They have those of docs/tasks/installing.md, ssh and sudo, and Python and curl for their services. */
const PACKAGES = [
  'systemd',
  'systemd-sysv',
  'dbus',
  'iproute2',
  'procps',
  'bubblewrap',
  'libatomic1',
  'python3',
  'openssh-server',
  'sudo',
  'curl'
]
/** They would ask for the internet. */
const TIMERS = ['apt-daily', 'apt-daily-upgrade', 'e2scrub_all', 'dpkg-db-backup']

export interface Image {
  /** Directories for an overlay, the topmost first. */
  layers: string[]
  /** The same with a newer Debian. */
  newer: string[]
  /** Debian alone. */
  bare: string[]
  /** The packed package. */
  package: string
}

/** @param say called with each step that takes minutes @param directory where the package is written */
export async function makeImage(directory: string, say: (line: string) => void): Promise<Image> {
  await mkdir(CACHE, { recursive: true })
  say('building the npm package')
  const { stdout } = await run('npm', ['pack', '--json', '--pack-destination', directory], {
    cwd: ROOT,
    maxBuffer: 2 ** 26
  })
  const [{ filename }] = JSON.parse(stdout.slice(stdout.indexOf('[\n'))) as [{ filename: string }]
  const file = join(directory, filename)
  const debian = await debianLayer('debian', say)
  const newer = await debianLayer('newer', say)
  const { dependencies, optionalDependencies } = JSON.parse(await readFile(join(ROOT, 'package.json'), 'utf8'))
  const downloaded = JSON.stringify({ ...dependencies, ...optionalDependencies })
  const node = await layer('node', [process.version, downloaded], async (target) => {
    say('downloading the npm dependencies (first run only)')
    await installNode(target, file)
  })
  return { layers: [node, debian], newer: [node, newer], bare: [debian], package: file }
}

/** Debian alone, for hosts that get everything else from the commands under test. */
export async function makeBareImage(say: (line: string) => void): Promise<Image> {
  await mkdir(CACHE, { recursive: true })
  const bare = [await debianLayer('debian', say)]
  return { layers: bare, newer: bare, bare, package: '' }
}

const debianLayer = (name: keyof typeof SUITES, say: (line: string) => void): Promise<string> =>
  layer(name, [SUITES[name], ...PACKAGES, ...TIMERS], async (target) => {
    say(`downloading Debian ${SUITES[name]} (first run only)`)
    await run('mmdebstrap', ['--variant=minbase', `--include=${PACKAGES.join()}`, SUITES[name], target], {
      maxBuffer: 2 ** 26
    })
    for (const timer of TIMERS) await symlink('/dev/null', join(target, `etc/systemd/system/${timer}.timer`))
  })

/** Made under another name first: one that was interrupted is not taken for whole. */
export async function layer(name: string, recipe: string[], make: (target: string) => Promise<void>): Promise<string> {
  const path = join(CACHE, `${name}-${createHash('sha256').update(JSON.stringify(recipe)).digest('hex').slice(0, 12)}`)
  if (existsSync(path)) return path
  const partial = await mkdtemp(join(CACHE, `.${name}-`))
  try {
    await make(partial)
    // A concurrent run has built the same layer, and its hosts may be running on it.
    if (existsSync(path)) return path
    // Those of other recipes are of no use any more.
    for (const old of await readdir(CACHE))
      if (old.startsWith(`${name}-`)) await rm(join(CACHE, old), { recursive: true, force: true })
    await rename(partial, path)
  } finally {
    await rm(partial, { recursive: true, force: true })
  }
  return path
}

/** Runs a script without a network, in an overlay whose upper directory is the new layer. */
export async function runInLayer(script: string, target: string, work: string, base: string): Promise<void> {
  const root = join(work, 'root')
  const scratch = join(work, 'scratch')
  for (const directory of [root, scratch]) await mkdir(directory)
  await writeFile(join(target, 'install.sh'), script)
  const outside = [
    `mount -t overlay overlay -o lowerdir=${base},upperdir=${target},workdir=${scratch} ${root}`,
    `mount --rbind /dev ${root}/dev`,
    `mount -t proc proc ${root}/proc`,
    `chroot ${root} env -i PATH=/usr/sbin:/usr/bin DEBIAN_FRONTEND=noninteractive LANG=C.UTF-8 sh -e /install.sh`
  ]
  await shell(
    `unshare --mount --net --pid --fork --propagation private sh -e -c '${outside.join('\n')}'`,
    `rm ${target}/install.sh`
  )
}

/** As a package of node's makers does: everything under /usr. npm takes all from its cache there. */
async function installNode(target: string, file: string): Promise<void> {
  const modules = join(target, 'usr/lib/node_modules')
  const cache = join(target, 'var/cache/npm')
  const { stdout: release } = await run('npm', ['--version'])
  await run('npm', ['install', '--global', '--prefix', join(target, 'usr'), `npm@${release.trim()}`])
  await copyFile(process.execPath, join(target, 'usr/bin/node'))
  const trial = await mkdtemp(join(CACHE, '.trial-'))
  try {
    await run('npm', ['install', '--global', '--prefix', trial, '--cache', cache, '--ignore-scripts', file])
  } finally {
    await rm(trial, { recursive: true, force: true })
  }
  await writeFile(
    join(modules, 'npm/npmrc'),
    'cache=/var/cache/npm\noffline=true\naudit=false\nupdate-notifier=false\n'
  )
}
