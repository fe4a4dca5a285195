/**
 * Builds the archive from which hosts are installed. It contains this package, exactly the dependencies in the lock
 * file, and the locked Node binary. npm verifies each download against the lock file. The build is reproducible, so a
 * checksum identifies a release.
 */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { createReadStream, createWriteStream, existsSync } from 'node:fs'
import { cp, lstat, mkdir, readdir, readFile, readlink, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join, resolve } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { promisify } from 'node:util'
import { createGzip } from 'node:zlib'
import { pack } from 'tar-stream'
import { Refusal } from '../../../src/errors.ts'
import { move, moveDurably } from '../../base/files/directories.ts'
import { syncOne } from '../../base/files/file-sync.ts'
import { removeTree } from '../../base/files/removed-trees.ts'
import { withTemporaryDirectory, withUnfinishedFile } from '../../base/files/temporary-directories.ts'
import { unwritable } from '../../base/os/system-errors.ts'
import { IS_BUILT, PACKAGE_DIRECTORY } from '../../base/startup/package.ts'
import { awaitProgram } from './ssh/ssh.ts'

export type Architecture = 'x64' | 'arm64'

/** npm never packs package-lock.json, so the build keeps a copy under another name. */
const LOCK_FILE = join(PACKAGE_DIRECTORY, IS_BUILT ? 'dist/lock.json' : 'package-lock.json')
const INSTALLED = 'lib/node_modules/upstart-peer'
const CHUNK_BYTES = 1024 * 1024
const FIXED_TIME = new Date('2020-01-01T00:00:00Z')

interface PackageManifest {
  name: string
  version: string
  bin: Record<string, string>
  files: string[]
  dependencies: Record<string, string>
  optionalDependencies?: Record<string, string>
  overrides?: unknown
}

interface Lock {
  packages: Record<string, { version?: string; dev?: boolean; link?: boolean }>
}

export interface ArchiveInit {
  out: string
  architecture: Architecture
  /** A tarball from `npm pack`. All its dependencies must be in the lock file. @default this package */
  packageFile?: string
  say(step: string): void
}

async function runProgram(program: string, args: readonly string[], cwd: string): Promise<void> {
  // The package's scripts must run with the same Node binary as this command.
  const env = { ...process.env, PATH: `${dirname(process.execPath)}${delimiter}${process.env['PATH']}` }
  const child = spawn(program, args, { cwd, env })
  child.stdin.end()
  child.stdout.resume()
  const fix =
    'building the archive needs npm and access to its registry; if they are unavailable, pass a prebuilt archive with --archive FILE'
  await awaitProgram(
    child,
    (_, message) => new Refusal('HostFailed', `${program} ${args[0]} failed: ${message}`, { fix })
  )
}

const readJson = async <Content>(path: string): Promise<Content> => JSON.parse(await readFile(path, 'utf8')) as Content

/** Returns the number of the release in an archive. @throws Refusal `Usage` if the file is no such archive */
export async function readArchiveRelease(archive: string): Promise<string> {
  try {
    const { stdout } = await promisify(execFile)('tar', ['-xzOf', resolve(archive), `${INSTALLED}/package.json`])
    return (JSON.parse(stdout) as PackageManifest).version
  } catch (cause) {
    const problem = existsSync(archive) ? 'is not a complete archive of upstart-peer' : 'does not exist'
    throw new Refusal('Usage', `${archive} ${problem}`, {
      fix: 'specify the file that "upstart host archive" wrote',
      cause
    })
  }
}

export async function buildHostArchive({ out, architecture, packageFile, say }: ArchiveInit): Promise<void> {
  await withTemporaryDirectory(join(tmpdir(), 'upstart-archive-'), async (work) => {
    const release = join(work, 'release')
    const installed = join(release, INSTALLED)
    await mkdir(installed, { recursive: true })
    await mkdir(join(release, 'bin'))
    await copyPackage(packageFile, work, installed, say)
    const manifest = await readJson<PackageManifest>(join(PACKAGE_DIRECTORY, 'package.json'))
    say(`installing the packages in the lock file for linux-${architecture}`)
    const { modules, node } = await installLocked(manifest, architecture, join(work, 'locked'))
    move(join(modules, node, 'bin/node'), join(release, 'bin/node'))
    for (const unused of [node, '.bin', '.package-lock.json']) await removeTree(join(modules, unused))
    move(modules, join(installed, 'node_modules'))
    for (const [name, path] of Object.entries(manifest.bin))
      await symlink(join('..', INSTALLED, path), join(release, 'bin', name))
    say(`writing ${out}`)
    const partial = `${out}.partial`
    await withUnfinishedFile(partial, async () => {
      await writeArchive(release, partial).catch(unwritable(out))
      await syncOne(partial)
      moveDurably(partial, out)
    })
  })
}

async function copyPackage(
  given: string | undefined,
  work: string,
  target: string,
  say: ArchiveInit['say']
): Promise<void> {
  if (given === undefined && IS_BUILT) {
    const { files } = await readJson<PackageManifest>(join(PACKAGE_DIRECTORY, 'package.json'))
    for (const name of ['package.json', ...files])
      await cp(join(PACKAGE_DIRECTORY, name), join(target, name), { recursive: true })
    return
  }
  if (given === undefined) {
    say('building the package')
    await runProgram('npm', ['pack', '--pack-destination', work], PACKAGE_DIRECTORY)
  }
  const file = given === undefined ? (await readdir(work)).find((name) => name.endsWith('.tgz'))! : resolve(given)
  await runProgram('tar', ['-xzf', file, '--no-same-owner', '--strip-components=1', '-C', target], work)
}

/** Installs the locked production dependencies. The Node binary is installed as a package too, so npm also verifies it. */
async function installLocked(manifest: PackageManifest, architecture: Architecture, directory: string) {
  const node = `node-linux-${architecture}`
  const lock = await readJson<Lock>(LOCK_FILE)
  const { name, version, dependencies, overrides } = manifest
  const optionalDependencies = {
    ...manifest.optionalDependencies,
    [node]: lock.packages[`node_modules/${node}`]!.version!
  }
  const project = { name, version, dependencies, optionalDependencies }
  const isNeeded = ([path, { dev, link }]: [string, Lock['packages'][string]]): boolean =>
    path.startsWith('node_modules/') &&
    dev !== true &&
    link !== true &&
    (path === `node_modules/${node}` || !/\/node-(linux|darwin)-\w+$/.test(path))
  const packages = { '': project, ...Object.fromEntries(Object.entries(lock.packages).filter(isNeeded)) }
  await mkdir(directory)
  await writeFile(join(directory, 'package.json'), JSON.stringify({ ...project, overrides }))
  await writeFile(join(directory, 'package-lock.json'), JSON.stringify({ ...lock, packages }))
  const platform = ['--os=linux', `--cpu=${architecture}`, '--libc=glibc']
  await runProgram(
    'npm',
    ['ci', ...platform, '--include=optional', '--ignore-scripts', '--prefer-offline', '--no-audit', '--no-fund'],
    directory
  )
  const modules = join(directory, 'node_modules')
  // npm does not report a failed download of an optional package, so the result is checked here.
  const isForHost = (entry: object): boolean => {
    const { os = 'linux', cpu = architecture, libc = 'glibc' } = entry as Record<string, string | string[]>
    return [os].flat().includes('linux') && [cpu].flat().includes(architecture) && [libc].flat().includes('glibc')
  }
  const missing = Object.entries(packages).filter(
    ([path, entry]) => path !== '' && isForHost(entry) && !existsSync(join(directory, path))
  )
  if (missing.length > 0)
    throw new Refusal('HostFailed', `npm did not install ${missing.map(([path]) => path).join(', ')}`, {
      fix: 'check the connection to its registry, and run this command again'
    })
  return { modules, node }
}

/** Sorts the entries and normalizes their times, owners and permissions, which makes the archive reproducible. */
async function writeArchive(directory: string, out: string): Promise<void> {
  const archive = pack()
  const add = async (): Promise<void> => {
    const entries = await readdir(directory, { recursive: true, withFileTypes: true })
    const names = entries.map((entry) => join(entry.parentPath, entry.name).slice(directory.length + 1))
    for (const name of names.sort()) {
      const path = join(directory, name)
      const status = await lstat(path)
      const header = { name, mtime: FIXED_TIME, mode: status.mode & 0o100 ? 0o755 : 0o644 }
      if (status.isDirectory()) archive.entry({ ...header, type: 'directory' })
      else if (status.isSymbolicLink()) archive.entry({ ...header, type: 'symlink', linkname: await readlink(path) })
      // Most files are small, and a stream with large buffers for each of them would keep the garbage collector busy.
      else if (status.size <= CHUNK_BYTES) await once(archive.entry(header, await readFile(path)), 'close')
      else
        await pipeline(
          createReadStream(path, { highWaterMark: CHUNK_BYTES }),
          archive.entry({ ...header, size: status.size })
        )
    }
    archive.finalize()
  }
  await Promise.all([
    pipeline(archive, createGzip({ level: 2, chunkSize: CHUNK_BYTES }), createWriteStream(out)),
    add()
  ])
}
