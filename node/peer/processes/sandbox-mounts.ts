/** Builds the bubblewrap flags for the file system that a sandboxed process sees (SPEC H9). */

import { existsSync, readdirSync, readlinkSync } from 'node:fs'
import { basename, join, resolve } from 'node:path'
import { unlessCode } from '../../../src/error-codes.ts'
import type { Volumes } from '../../../src/upgrade/application/volumes.ts'
import type { NetworkAccess } from '../../../src/upgrade/permissions.ts'
import { isWithin } from '../../base/files/byte-paths.ts'
import { readProcessFile } from '../../base/os/processes.ts'
import { STABLE_VOLUMES } from '../process-protocol/stable-paths.ts'
import { ETC_FILES, type EtcGroup } from './etc-copies.ts'
import { listRuntimeSettings, RUNTIME_LIBRARIES } from './runtime-settings.ts'

/** The paths and the network access that a sandboxed process has. */
export interface Reach {
  readable: string[]
  writable: string[]
  /** For some of the readable paths, the file or directory that is mounted in its place. @default none */
  substitutes?: ReadonlyMap<string, string> | undefined
  /** The writable directory that is also mounted at `STABLE_ATTEMPT`. @default none of the stable paths exists */
  attemptDirectory?: string | undefined
  /** They are mounted below `STABLE_VOLUMES`. Only bubblewrap looks at them, because they may hang. @default none */
  volumes?: Volumes | undefined
  /** Further readable paths, which only bubblewrap looks at for the same reason. @default none */
  readableInVolumes?: string[]
  network: NetworkAccess
  /** @default the name of the machine */
  hostName?: string | undefined
  /** Whether writes outside of the writable and the temporary directories fail. @default they succeed, and are kept in memory */
  hasReadOnlyRoot?: boolean
  /** The directory of `EtcCopies`. @default the files of /etc are mounted one by one */
  etcDirectory?: string
  /** The host directory that has a subdirectory for each of `TEMPORARY`. @default they are private and in memory */
  temporaryDirectory?: string
  /** The host directory that is mounted at `VAR_TMP`. @default it is like the rest of `TEMPORARY` */
  varTmp?: string | undefined
  /** Whether the process can read the parts of /sys by which servers size their heaps, caches and thread pools. @default false */
  seesHardware?: boolean
}

/** Programs expect the files in this temporary directory to survive a reboot. */
export const VAR_TMP = '/var/tmp'
/** The directories for temporary files. The sandbox provides `SHARED_MEMORY` too, always in memory. */
export const TEMPORARY = ['/tmp', VAR_TMP, '/run'] as const
export const SHARED_MEMORY = '/dev/shm'

/** Returns the host directory that is mounted at one of `TEMPORARY`. */
export const temporarySource = (directory: string, path: string): string =>
  join(directory, path.slice(1).replaceAll('/', '-'))

export const SYSTEM = ['/usr', '/lib', '/lib64', '/bin', '/sbin']
/** The entries of /etc that are mounted directly: Debian's alternatives, and settings for the linker, cryptography and Java. */
const SETTINGS = /^(alternatives|ld\.so\.(cache|conf|conf\.d)|ld-musl-.*\.path|crypto-policies|java-.*)$/
const CERTIFICATES = ['/etc/pki/tls/certs', '/etc/pki/ca-trust/extracted']
/** This directory holds the private keys of the host's own servers, so it is never mounted. */
const PRIVATE = '/etc/ssl/private'
/** The CPU and NUMA topology, and the settings for huge pages. MongoDB 8's allocator aborts if the first one is missing. */
const HARDWARE = ['/sys/devices/system/cpu', '/sys/devices/system/node', '/sys/kernel/mm']
const CGROUPS = '/sys/fs/cgroup'
const LOCAL_TIME = '/etc/localtime'

const bind = (how: string, paths: readonly string[]): string[] =>
  [...new Set(paths)].filter((path) => existsSync(path)).flatMap((path) => [how, path, path])

/** @param last additional flags for mounts that must be made before the root becomes read-only */
export function mountFlags(reach: Reach, last: readonly string[] = []): string[] {
  const { writable, hasReadOnlyRoot, seesHardware, substitutes = new Map<string, string>() } = reach
  const { flags: etc, provided } = etcFlags(reach)
  // A mount of a provided file would hide its later changes, and bubblewrap cannot mount over a symlink.
  const readable = reach.readable.filter((path) => !provided.includes(path))
  // The substitutes come first, and parents before their children, so that they do not cover the other mounts.
  const substituted = [...substitutes.keys()].filter((path) => readable.includes(path)).sort()
  return [
    ...['--proc', '/proc', '--dev', '/dev', '--tmpfs', SHARED_MEMORY],
    ...temporaryFlags(reach),
    ...varTmpFlags(reach),
    ...bind('--ro-bind', [...SYSTEM, ...RUNTIME_LIBRARIES, ...settings()]),
    ...etc,
    ...(seesHardware === true ? [...bind('--ro-bind', HARDWARE), ...cgroupFlags()] : []),
    ...substituted.flatMap((path) => ['--ro-bind', substitutes.get(path)!, path]),
    ...bind(
      '--ro-bind',
      readable.filter((path) => !substitutes.has(path))
    ),
    ...(reach.readableInVolumes ?? []).flatMap((path) => ['--ro-bind-try', path, path]),
    ...bind('--bind', writable),
    ...Object.entries(reach.volumes ?? {}).flatMap(([path, source]) => ['--bind', source, join(STABLE_VOLUMES, path)]),
    ...last,
    ...(hasReadOnlyRoot === true ? ['--remount-ro', '/dev', '--remount-ro', '/'] : [])
  ]
}

function temporaryFlags({ readable, writable, hasReadOnlyRoot, temporaryDirectory }: Reach): string[] {
  // On a writable root, code creates the other directories itself if it needs them.
  if (hasReadOnlyRoot !== true && temporaryDirectory === undefined) return ['--tmpfs', '/tmp']
  const mount = (path: string, source = path): string[] =>
    temporaryDirectory === undefined ? ['--tmpfs', path] : ['--bind', temporarySource(temporaryDirectory, source), path]
  // Not every release of bubblewrap can mount at a path that leads through a symlink.
  const hasMounts = [...readable, ...writable].some((path) => isWithin(path, '/var/run'))
  return [
    ...TEMPORARY.flatMap((path) => mount(path)),
    ...(hasMounts ? mount('/var/run', '/run') : ['--symlink', '../run', '/var/run'])
  ]
}

function varTmpFlags({ readable, writable, readableInVolumes = [], varTmp }: Reach): string[] {
  // A service could otherwise leave a symlink at a mount point of its next sandbox.
  const hasMounts = [...readable, ...writable, ...readableInVolumes].some((path) => isWithin(path, VAR_TMP))
  return varTmp === undefined || hasMounts ? [] : ['--bind', varTmp, VAR_TMP]
}

function settings(): string[] {
  const below = (directory: string) => readdirSync(directory).map((name) => join(directory, name))
  const found = below('/etc').filter((path) => SETTINGS.test(basename(path)))
  const ssl = existsSync('/etc/ssl') ? below('/etc/ssl').filter((path) => path !== PRIVATE) : []
  return [...found, ...ssl, ...CERTIFICATES, ...listRuntimeSettings()]
}

/** Returns the flags for the files of /etc that change while a process runs, and the paths of those files. */
function etcFlags({ network, hasReadOnlyRoot, etcDirectory }: Reach): { flags: string[]; provided: string[] } {
  const flags = ['--symlink', '../proc/self/mounts', '/etc/mtab', ...localTimeFlags()]
  const provided = ['/etc/mtab', LOCAL_TIME]
  // On a writable root, a program without network access writes its own hosts file (see `nameLoopback`).
  const offline: EtcGroup[] = hasReadOnlyRoot === true && etcDirectory !== undefined ? ['offline'] : []
  const groups: EtcGroup[] = ['system', ...(network === false ? offline : (['network'] as const))]
  for (const group of groups) {
    // With `outside`, the sandbox has a name server of its own.
    const names = ETC_FILES[group].filter((name) => network !== 'outside' || name !== 'resolv.conf')
    const paths = names.map((name) => `/etc/${name}`)
    provided.push(...paths)
    if (etcDirectory === undefined) flags.push(...bind('--ro-bind', paths))
    else {
      flags.push('--ro-bind', join(etcDirectory, group), `/etc/.${group}`)
      flags.push(...names.flatMap((name) => ['--symlink', `.${group}/${name}`, `/etc/${name}`]))
    }
  }
  return { flags, provided }
}

/** Keeps /etc/localtime a symlink, because Java, ICU and PostgreSQL take the name of the time zone from its target. */
function localTimeFlags(): string[] {
  const target = unlessCode(() => readlinkSync(LOCAL_TIME), undefined, 'ENOENT', 'EINVAL')
  const isVisible = target !== undefined && isWithin(resolve('/etc', target), '/usr')
  return isVisible ? ['--symlink', target, LOCAL_TIME] : bind('--ro-bind', [LOCAL_TIME])
}

/**
 * Mounts the peer's own control groups where a container would have them. The JVM and Go read their memory and CPU limits
 * there, and would otherwise size themselves for the whole host. In the sandbox's cgroup namespace, these groups are the roots.
 */
function cgroupFlags(): string[] {
  const isUnified = existsSync(join(CGROUPS, 'cgroup.controllers'))
  return readProcessFile('self', 'cgroup', 'utf8')
    .split('\n')
    .flatMap((line) => {
      const [, controllers, group] = /^\d+:([\w,]*):(\/.*)$/.exec(line) ?? []
      if (controllers === undefined || (controllers === '') !== isUnified || group!.startsWith('/..')) return []
      const point = join(CGROUPS, controllers)
      return existsSync(join(point, group!)) ? ['--ro-bind', join(point, group!), point] : []
    })
}
