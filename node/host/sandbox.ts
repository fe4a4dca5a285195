/**
 * The command line of a hosted process, directly or inside bubblewrap (SPEC H9). In bubblewrap it has no network, can read this
 * program, the verified code and the system's libraries, and can write its state and its working directory. Further rights need a
 * declaration in the upgrade's entry and the permission of the operator (SPEC H11).
 */

import { execFile } from 'node:child_process'
import { existsSync, readdirSync, readFileSync, realpathSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Refusal } from '../../src/errors.ts'
import { exactDuration } from '../../src/schedule/duration.ts'
import type { NetworkAccess } from '../../src/upgrade/permissions.ts'
import { findProgram } from '../os/processes.ts'
import { isAtLimit, obstacle } from '../os/system-errors.ts'
import { nameServerFlags, OUTER_FLAGS } from './outside-network.ts'

/** Paths and network that a confined process can use. */
export interface Reach {
  readable: string[]
  writable: string[]
  network: NetworkAccess
}
export interface Confinement extends Reach {
  workDirectory: string
}
export interface CommandLine {
  command: string
  args: string[]
}

/** The confinement on this host: the path of bubblewrap, or why there is none, with the fix. */
export type Sandbox = { bwrap: string } | { bwrap: null; isInstalled: boolean; reason: string; fix: string }

/** Without this flag a signal opens a debugger, and with it all data of the process, to every user of the host's loopback. */
const NO_DEBUGGER = '--disable-sigusr1'
const NODE_FLAGS = process.allowedNodeEnvironmentFlags.has(NO_DEBUGGER) ? [NO_DEBUGGER] : []

const isBuilt = import.meta.url.endsWith('.js')
/**
 * Bubblewrap leaves a peer that runs as root all capabilities of the sandbox's namespace, and others none. Code of root can still listen
 * on ports below 1024 of a network that only the sandbox has, as services do.
 */
const NO_CAPABILITIES = ['--cap-drop', 'ALL']
const OWN_PORTS = ['--cap-add', 'CAP_NET_BIND_SERVICE']

const main = fileURLToPath(new URL(isBuilt ? '../../../node/bin/hosted.js' : '../bin/hosted.js', import.meta.url))
/** Files for resolving names. */
const NAMES = ['/etc/resolv.conf', '/etc/hosts', '/etc/nsswitch.conf', '/etc/gai.conf']
const SYSTEM = ['/usr', '/lib', '/lib64', '/bin', '/sbin']
/** Entries of /etc that programs and libraries need: links of Debian's commands, names of users, certificates, settings of Java. */
const SETTINGS = /^(alternatives|passwd|group|localtime|ld\.so\.cache|crypto-policies|java-.*)$/
const CERTIFICATES = ['/etc/pki/tls/certs', '/etc/pki/ca-trust/extracted']
/** Has the keys of the host's own servers. */
const PRIVATE = '/etc/ssl/private'

/** Longer than any start on a host that works. */
const TRIAL_MS = 30_000
/** Contains 1 on hosts where only programs with an AppArmor profile may create user namespaces: Ubuntu since 23.10. */
const APPARMOR = '/proc/sys/kernel/apparmor_restrict_unprivileged_userns'

/** Results by the path of bubblewrap, which each process tries once. */
const trials = new Map<string, Promise<Sandbox>>()
/** The paths of those that refuse `--cap-add`. A setuid bubblewrap refuses it to every user but root. */
const withoutCapabilities = new Set<string>()

/**
 * The confinement that a setting leads to on this host. Bubblewrap may be installed but forbidden, so this starts node in it once.
 * @throws Refusal `Usage` if the setting is `bwrap` and bubblewrap does not work
 */
export async function sandboxOf(setting: 'none' | 'bwrap' | 'auto'): Promise<Sandbox> {
  if (setting === 'none')
    return { bwrap: null, isInstalled: false, reason: '--sandbox none', fix: 'give --sandbox auto, or leave it out' }
  const sandbox = await trySandbox()
  if (setting === 'bwrap' && sandbox.bwrap === null)
    throw new Refusal('Usage', `--sandbox bwrap: ${sandbox.reason}`, { fix: sandbox.fix })
  return sandbox
}

export function trySandbox(): Promise<Sandbox> {
  const file = bubblewrap()
  if (file === null) {
    const isLinux = process.platform === 'linux'
    const fix = isLinux
      ? 'install it (apt-get install bubblewrap, dnf install bubblewrap, apk add bubblewrap)'
      : 'it is available for Linux only'
    return Promise.resolve({ bwrap: null, isInstalled: false, reason: 'bubblewrap (bwrap) is not on the PATH', fix })
  }
  const known = trials.get(file)
  if (known !== undefined) return known
  const trial = tryWithAndWithoutPorts(file)
  trials.set(file, trial)
  // After an error it is still unknown whether bubblewrap works, so the next call tries again.
  trial.catch(() => trials.delete(file))
  return trial
}

/** A sandbox in which code cannot listen on low ports is much better than none. */
async function tryWithAndWithoutPorts(file: string): Promise<Sandbox> {
  const full = await tried(file, true)
  if (full.bwrap !== null) return full
  const reduced = await tried(file, false)
  if (reduced.bwrap !== null) withoutCapabilities.add(file)
  return reduced
}

/** @throws Error at a limit on processes or files, which must not lead to unconfined code */
function tried(file: string, addsCapabilities: boolean): Promise<Sandbox> {
  const flags = flagsOf({ readable: [], writable: [], network: false }, addsCapabilities)
  return new Promise((resolve, reject) => {
    execFile(
      file,
      [...flags, '--', process.execPath, '--version'],
      { env: {}, timeout: TRIAL_MS },
      (error, _, said) => {
        if (error === null) return resolve({ bwrap: file })
        if (isAtLimit(error)) return reject(error)
        const why =
          said.trim().split('\n').at(-1) ||
          (error.killed ? `no end within ${exactDuration(TRIAL_MS)}` : obstacle(error))
        resolve({ bwrap: null, isInstalled: true, reason: `bubblewrap does not work here (${why})`, fix: fixOf(why) })
      }
    )
  })
}

/** What options of a systemd unit do to bubblewrap: they cover parts of /proc, or forbid system calls. */
const OF_UNIT = /mount proc|not implemented/i

function fixOf(why: string): string {
  if (OF_UNIT.test(why) && process.env['INVOCATION_ID'] !== undefined)
    return 'install the systemd unit of this release (docs/deploying.md): an older one hinders bubblewrap'
  const isRestricted = existsSync(APPARMOR) && readFileSync(APPARMOR, 'latin1').trim() === '1'
  return isRestricted
    ? 'give it an AppArmor profile that allows user namespaces (see "AppArmor" in docs/deploying.md)'
    : 'allow this user to create user namespaces; in a container, which confines the whole peer, give --sandbox none'
}

/**
 * @param bwrap path of bubblewrap; null: no confinement
 * @param nodeFlags further ones. @default none
 */
export function commandLine(
  bwrap: string | null,
  confinement: Confinement,
  args: string[],
  nodeFlags: readonly string[] = []
): CommandLine {
  const node = [process.execPath, ...NODE_FLAGS, ...nodeFlags, main, ...args]
  if (bwrap === null) return { command: node[0]!, args: node.slice(1) }
  const { workDirectory, writable, network } = confinement
  const addsCapabilities = !withoutCapabilities.has(bwrap)
  const flags = flagsOf({ ...confinement, writable: [...writable, workDirectory] }, addsCapabilities)
  if (network !== 'outside') return { command: bwrap, args: [...flags, '--chdir', workDirectory, '--', ...node] }
  if (!addsCapabilities)
    throw new Error(
      `--allow outside-network needs nested sandboxes, which ${bwrap} refuses; install a bubblewrap that is not setuid, or give --allow network`
    )
  const names = nameServerFlags(workDirectory)
  return { command: bwrap, args: [...OUTER_FLAGS, bwrap, ...flags, ...names, '--chdir', workDirectory, '--', ...node] }
}

function flagsOf({ readable, writable, network }: Reach, addsCapabilities: boolean): string[] {
  const bind = (how: string, paths: string[]) =>
    [...new Set(paths)].filter((path) => existsSync(path)).flatMap((path) => [how, path, path])
  return [
    ...['--unshare-all', ...(network === false ? [] : ['--share-net']), '--die-with-parent'],
    ...[...NO_CAPABILITIES, ...(network === false && addsCapabilities ? OWN_PORTS : [])],
    ...['--proc', '/proc', '--dev', '/dev', '--tmpfs', '/tmp'],
    ...bind('--ro-bind', [
      ...SYSTEM,
      ...settings(),
      process.execPath,
      realpathSync(process.execPath),
      ...programDirectories()
    ]),
    ...bind('--ro-bind', [...readable, ...(network === false ? [] : NAMES)]),
    ...bind('--bind', writable)
  ]
}

function settings(): string[] {
  const below = (directory: string) => readdirSync(directory).map((name) => join(directory, name))
  const found = below('/etc').filter((path) => SETTINGS.test(basename(path)))
  const ssl = existsSync('/etc/ssl') ? below('/etc/ssl').filter((path) => path !== PRIVATE) : []
  return [...found, ...ssl, ...CERTIFICATES]
}

const bubblewrap = (): string | null => (process.platform === 'linux' ? findProgram('bwrap') : null)

/** Directories of this program and of the packages that it imports. */
function programDirectories(): string[] {
  const directories: string[] = []
  for (let directory = dirname(main); directory !== dirname(directory); directory = dirname(directory)) {
    if (existsSync(join(directory, 'node_modules'))) directories.push(join(directory, 'node_modules'))
    if (existsSync(join(directory, 'package.json'))) {
      directories.push(
        join(directory, 'package.json'),
        join(directory, 'src'),
        join(directory, 'node'),
        join(directory, 'dist')
      )
    }
  }
  return directories
}
