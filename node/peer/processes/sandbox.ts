/**
 * Builds the command line of a hosted process, with or without bubblewrap (SPEC H9). Inside bubblewrap, the process has no
 * network. It can read upstart-peer, the verified code and the system libraries, and it can write to its state and its temporary
 * directories. Any further access must be declared in the upgrade and allowed by the operator (SPEC H11).
 */

import { execFile } from 'node:child_process'
import { existsSync, readFileSync, realpathSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { cached } from '../../../src/caches.ts'
import { Refusal } from '../../../src/errors.ts'
import { exactDuration } from '../../../src/schedule/duration.ts'
import { findProgram } from '../../base/os/processes.ts'
import { isAtLimit, obstacle } from '../../base/os/system-errors.ts'
import { PACKAGE_DIRECTORY } from '../../base/startup/package.ts'
import { STABLE_ATTEMPT, STABLE_TEMPORARY } from '../process-protocol/stable-paths.ts'
import { listNodeLibraries } from './node-libraries.ts'
import { nameServerFlags, OUTER_FLAGS } from './outside-network.ts'
import { mountFlags, type Reach } from './sandbox-mounts.ts'

export type { Reach }
export interface Confinement extends Reach {
  workDirectory: string
}
export interface CommandLine {
  command: string
  args: string[]
}

/** The setting `--sandbox`, which is null unless the operator has chosen. */
export type SandboxSetting = 'none' | 'bwrap' | 'auto' | null

/** The sandbox available on this host: either the path of bubblewrap, or the reason why it cannot be used and how to fix that. */
export type Sandbox =
  { bwrap: string; keepsHostName?: true } | { bwrap: null; isInstalled: boolean; reason: string; fix: string }

/** Without this flag, SIGUSR1 opens a debugger port on loopback, which exposes all data in the process to every local user. */
const NO_DEBUGGER = '--disable-sigusr1'

const isBuilt = import.meta.url.endsWith('.js')
/**
 * If the peer runs as root, bubblewrap keeps all capabilities inside the sandbox, so they are dropped explicitly. Code may
 * still bind ports below 1024 in the sandbox's private network, as many services do.
 */
const NO_CAPABILITIES = ['--cap-drop', 'ALL']
const OWN_PORTS = ['--cap-add', 'CAP_NET_BIND_SERVICE']

const main = fileURLToPath(new URL(isBuilt ? '../../../../node/bin/hosted.js' : '../../bin/hosted.js', import.meta.url))

/** The timeout for the trial run. Any working host starts the sandbox in less time than this. */
const TRIAL_MS = 30_000
/**
 * This file contains 1 on hosts where only programs with an AppArmor profile may create user namespaces, such as Ubuntu 23.10
 * and later.
 */
const APPARMOR = '/proc/sys/kernel/apparmor_restrict_unprivileged_userns'

/** Caches the result of the trial run for each bubblewrap path. */
const trials = new Map<string, Promise<Sandbox>>()
/** The bubblewrap binaries that reject `--cap-add`. A setuid bubblewrap rejects it for every user except root. */
const withoutCapabilities = new Set<string>()

/**
 * Resolves the `--sandbox` setting for this host. Bubblewrap may be installed but not permitted to run, so this function starts
 * Node in bubblewrap once as a test.
 * @throws Refusal `Usage` if the setting is `bwrap` and bubblewrap does not work
 */
export async function resolveSandbox(setting: SandboxSetting): Promise<Sandbox> {
  if (setting === 'none')
    return {
      bwrap: null,
      isInstalled: false,
      reason: '--sandbox none',
      fix: 'remove that setting'
    }
  const sandbox = await trySandbox()
  if (setting === 'bwrap' && sandbox.bwrap === null)
    throw new Refusal('Usage', `--sandbox bwrap: ${sandbox.reason}`, { fix: sandbox.fix })
  return sandbox
}

/** Returns why the peer may run no new code, or undefined if it has a sandbox or the operator has waived it (SPEC H9). */
export function describeSandboxFault(setting: SandboxSetting, sandbox: Sandbox): string | undefined {
  if (setting !== null || sandbox.bwrap !== null) return undefined
  return `this peer installs no version without a sandbox, and ${sandbox.reason}`
}

export function trySandbox(): Promise<Sandbox> {
  const file = bubblewrap()
  if (file === null) {
    const isLinux = process.platform === 'linux'
    const fix = isLinux
      ? 'install bubblewrap (apt-get install bubblewrap, dnf install bubblewrap, apk add bubblewrap)'
      : 'bubblewrap is only available on Linux'
    return Promise.resolve({ bwrap: null, isInstalled: false, reason: 'bubblewrap (bwrap) is not on the PATH', fix })
  }
  // After an error it is still unknown whether bubblewrap works, so the next call tries again.
  return cached(trials, file, tryWithAndWithoutPorts)
}

/**
 * Tries bubblewrap with the capability to bind low ports, and then without it. A sandbox without low ports is much better than
 * no sandbox.
 */
async function tryWithAndWithoutPorts(file: string): Promise<Sandbox> {
  const full = await tryWithAndWithoutName(file, true)
  if (full.bwrap !== null) return full
  const reduced = await tryWithAndWithoutName(file, false)
  if (reduced.bwrap !== null) withoutCapabilities.add(file)
  return reduced
}

/** The systemd units of releases up to 0.6.0 forbid the system call that sets a host name. */
async function tryWithAndWithoutName(file: string, addsCapabilities: boolean): Promise<Sandbox> {
  const named = await tried(file, addsCapabilities, 'trial')
  if (named.bwrap !== null) return named
  const unnamed = await tried(file, addsCapabilities)
  return unnamed.bwrap === null ? unnamed : { ...unnamed, keepsHostName: true }
}

/**
 * Runs Node in bubblewrap once.
 * @throws Error at a process or file limit, because a temporary failure must not cause code to run unsandboxed
 */
function tried(file: string, addsCapabilities: boolean, hostName?: string): Promise<Sandbox> {
  const flags = bubblewrapFlags({ readable: [], writable: [], network: false, hostName }, addsCapabilities)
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
          (error.killed ? `it did not exit within ${exactDuration(TRIAL_MS)}` : obstacle(error))
        resolve({
          bwrap: null,
          isInstalled: true,
          reason: `bubblewrap does not work here (${why})`,
          fix: suggestFix(why)
        })
      }
    )
  })
}

/** Matches the errors that bubblewrap prints when a systemd unit hides parts of /proc or blocks system calls. */
const OF_UNIT = /mount proc|not implemented/i

function suggestFix(why: string): string {
  if (OF_UNIT.test(why) && process.env['INVOCATION_ID'] !== undefined)
    return 'install the systemd unit that comes with this release (see docs/tasks/installing.md), because the settings in older units block bubblewrap'
  const isRestricted = existsSync(APPARMOR) && readFileSync(APPARMOR, 'latin1').trim() === '1'
  return isRestricted
    ? 'give bubblewrap an AppArmor profile that allows user namespaces (see "AppArmor" in docs/tasks/installing.md)'
    : 'allow the account that the peer runs as to create user namespaces, or use --sandbox none if a container already isolates the peer'
}

/** @param bwrap the path of bubblewrap, or null to run without a sandbox @param nodeFlags additional flags for Node */
export function commandLine(
  bwrap: string | null,
  confinement: Confinement,
  args: string[],
  nodeFlags: readonly string[] = []
): CommandLine {
  const node = [process.execPath, NO_DEBUGGER, ...nodeFlags, main, ...args]
  if (bwrap === null) return { command: node[0]!, args: node.slice(1) }
  const { workDirectory, writable, network } = confinement
  const addsCapabilities = !withoutCapabilities.has(bwrap)
  const isOutside = network === 'outside'
  if (isOutside && !addsCapabilities)
    throw new Error(
      `--allow outside-network needs nested sandboxes, but ${bwrap} does not support them; install a bubblewrap that is not setuid, or use --allow network`
    )
  const reach = { ...confinement, writable: [...writable, workDirectory] }
  const last = [...stablePathFlags(confinement), ...(isOutside ? nameServerFlags(workDirectory) : [])]
  const flags = bubblewrapFlags(reach, addsCapabilities, last)
  const outer = isOutside ? [...OUTER_FLAGS, bwrap] : []
  return { command: bwrap, args: [...outer, ...flags, '--chdir', workDirectory, '--', ...node] }
}

function stablePathFlags({ attemptDirectory, workDirectory }: Confinement): string[] {
  if (attemptDirectory === undefined) return []
  return ['--bind', attemptDirectory, STABLE_ATTEMPT, '--bind', workDirectory, STABLE_TEMPORARY]
}

/** Returns the command line that runs a module of upstart-peer itself, with access to one directory. */
export function confinedModule(bwrap: string | null, module: string, directory: string): CommandLine {
  const args = [NO_DEBUGGER, module]
  if (bwrap === null) return { command: process.execPath, args }
  const flags = bubblewrapFlags({ readable: [], writable: [directory], network: false }, false)
  return { command: bwrap, args: [...flags, '--', process.execPath, ...args] }
}

/** The user "nobody". */
const UNPRIVILEGED = '65534'

/**
 * Returns the command line that runs a program of the host. Under a peer that runs as root, the program sees itself as another user,
 * because PostgreSQL refuses to run as root.
 * @param mounts maps further paths in the sandbox to writable directories of the host
 */
export function confinedProgram(
  bwrap: string,
  confinement: Confinement,
  mounts: Readonly<Record<string, string>>,
  words: readonly string[]
): CommandLine {
  const isOutside = confinement.network === 'outside'
  const last = Object.entries(mounts).flatMap(([path, source]) => ['--bind', source, path])
  if (isOutside) last.push(...nameServerFlags(confinement.workDirectory))
  else if (process.getuid?.() === 0) last.push('--unshare-user', '--uid', UNPRIVILEGED, '--gid', UNPRIVILEGED)
  const outer = isOutside ? [...OUTER_FLAGS, bwrap] : []
  return { command: bwrap, args: [...outer, ...bubblewrapFlags(confinement, false, last), '--', ...words] }
}

function bubblewrapFlags(reach: Reach, addsCapabilities: boolean, last: readonly string[] = []): string[] {
  const { network, readable, hostName } = reach
  const own = [process.execPath, realpathSync(process.execPath), ...listNodeLibraries(), ...programDirectories()]
  return [
    ...['--unshare-all', ...(network === false ? [] : ['--share-net']), '--die-with-parent'],
    ...(hostName === undefined ? [] : ['--hostname', hostName]),
    ...[...NO_CAPABILITIES, ...(network === false && addsCapabilities ? OWN_PORTS : [])],
    ...mountFlags({ ...reach, readable: [...own, ...readable] }, last)
  ]
}

const bubblewrap = (): string | null => (process.platform === 'linux' ? findProgram('bwrap') : null)

/** Returns the directories of upstart-peer and of the packages that it imports. */
export function programDirectories(): string[] {
  const directories = ['package.json', 'src', 'node', 'dist'].map((name) => join(PACKAGE_DIRECTORY, name))
  for (let directory = PACKAGE_DIRECTORY; directory !== dirname(directory); directory = dirname(directory))
    if (existsSync(join(directory, 'node_modules'))) directories.push(join(directory, 'node_modules'))
  return directories
}
