/**
 * Finds what the new host of a peer lacks, while the old host still serves (SPEC C67). A file or a program counts only if the old host
 * has it, so a guess about a command can never refuse a host that is as good as the old one.
 */

import { basename, dirname, isAbsolute, join } from 'node:path'
import { isManagedSecrets } from '../../../src/upgrade/managed-secrets.ts'
import { OUTSIDE_NETWORK } from '../../../src/upgrade/permissions.ts'
import { isWildcard } from '../../base/os/listening-ports.ts'
import { pinnedOf, placeOf } from '../../peer/config/http-address.ts'
import type { Configuration } from '../../peer/config/settings.ts'
import { type Probe, probe } from '../../platform/hosts/host-probes.ts'
import { listenersOf } from '../../platform/hosts/host-settings.ts'
import { readOverSsh } from '../applications/secrets/secrets-host.ts'
import { listPorts } from '../practice/practice-settings.ts'
import type { SshHost } from './host-setup.ts'
import type { ServiceNeeds } from './service-needs.ts'
import { findMissingVolumes } from './volume-setup.ts'

const SERVICE_PATH = '/opt/upstart-peer/current/bin:/usr/local/bin:/usr/bin:/bin'
const SYSTEM_PATH = `${SERVICE_PATH}:/usr/local/sbin:/usr/sbin:/sbin`
const TRANSFER = '/var/backups/upstart-peer/transfer'
const IP6_LOOPBACK = '00000000000000000000000001000000'

export interface Move {
  from: SshHost
  to: SshHost
  /** The settings that the peer will have on the new host. */
  settings: Configuration
  services: readonly ServiceNeeds[]
  /** Whether the operator has named a backup, so that the old host makes none. */
  hasBackup: boolean
}

export interface SecretsPlan {
  /** The files of `upstart secrets` that only the old host has. */
  copied: string[]
  /** The files of which the new host has other contents. They are never replaced. */
  differing: string[]
}

/** Something that both hosts are probed for, and the clause that says that the new host lacks it. */
type Requirement = readonly [probe: Probe, lack: string]

const listFiles = ({ settings, services }: Move): string[] => [
  ...new Set([...services.flatMap(({ files }) => files), ...settings.allow, settings.notify ?? ''].filter(isAbsolute))
]

const probeBoth = ({ from, to }: Move, probes: readonly Probe[]) =>
  Promise.all([probe(from.remote.ssh, probes), probe(to.remote.ssh, probes)])

export async function planSecrets(move: Move): Promise<SecretsPlan> {
  const declared = move.services.map(({ secrets }) => secrets?.file)
  const files = listFiles(move).filter((file) => isManagedSecrets(file) || declared.includes(file))
  const [before, after] = await probeBoth(
    move,
    files.map((file) => ['checksum', file])
  )
  const readable = await probe(
    move.to.remote.ssh,
    files.map((file) => ['readable', file])
  )
  const plan: SecretsPlan = { copied: [], differing: [] }
  for (const [at, file] of files.entries()) {
    if (before[at] === after[at]) continue
    // The new host may have the only copy.
    if (before[at] === undefined && isManagedSecrets(file)) continue
    if (readable[at] !== undefined) plan.differing.push(file)
    else if (after[at] === undefined && isManagedSecrets(file)) plan.copied.push(file)
  }
  return plan
}

function requireProgram(name: string, path: string): Requirement {
  const files = isAbsolute(name)
    ? [name]
    : path
        .split(':')
        .filter(isAbsolute)
        .map((one) => join(one, name))
  return [['program', files.join(':')], `the program ${name} is not installed`]
}

/** Returns the program that a `#!` line runs. */
function findInterpreter(line: string): string | undefined {
  const [first = '', ...words] = line.slice('#!'.length).trim().split(/\s+/)
  return basename(first) === 'env' ? words.find((word) => !/^-|=/.test(word)) : first
}

async function requirePrograms({ from, settings, services }: Move): Promise<Requirement[]> {
  const named = services.flatMap(({ object, programs, path = SERVICE_PATH }) =>
    programs.map((name) => ({ object, name, path }))
  )
  const isShipped = (name: string): boolean => name.includes('/') && !isAbsolute(name)
  const { shipped = [], installed = [] } = Object.groupBy(named, ({ name }) =>
    isShipped(name) ? 'shipped' : 'installed'
  )
  const scripts = shipped.map(
    ({ object, name }): Probe => ['script', `${join(settings.data, 'objects', object)}//${name}`]
  )
  const [running = '', ...lines] = await probe(from.remote.ssh, [['processes', 'upstart-peer'], ...scripts])
  const interpreters = shipped.map(({ path }, at) => ({ path, name: findInterpreter(lines[at] ?? '') }))
  const ofPeer = new Set(running.match(/^[\w.+-]+$/gm))
  if (settings.sandbox === 'none') ofPeer.delete('bwrap')
  else ofPeer.add('bwrap')
  if (settings.allow.includes(OUTSIDE_NETWORK)) ofPeer.add('slirp4netns')
  return [
    ...[...installed, ...interpreters].flatMap(({ name, path }) => (name ? [requireProgram(name, path)] : [])),
    ...[...ofPeer].map((name) => requireProgram(name, SYSTEM_PATH))
  ]
}

/** systemd creates the peer's own directory when it starts the unit. */
function requireDirectories({ settings }: Move): Requirement[] {
  const places = [placeOf(settings.http), ...listenersOf(settings).map((text) => pinnedOf(text)!.place)]
  const sockets = places.flatMap((place) => (place != null && 'path' in place ? [place.path] : []))
  return [...sockets, settings.recordRequests ?? '']
    .filter((path) => isAbsolute(path) && !/^\/var\/lib\/upstart-peer\//.test(path))
    .map((path) => [['writable', dirname(path)], `the peer cannot create ${path}`])
}

async function findMissing(move: Move, { copied }: SecretsPlan): Promise<string[]> {
  const files = listFiles(move)
    .filter((file) => !copied.includes(file))
    .map((file): Requirement => [['readable', file], `${file} is missing, or the peer cannot read it`])
  const required = [...files, ...requireDirectories(move), ...(await requirePrograms(move))]
  const [before, after] = await probeBoth(
    move,
    required.map(([one]) => one)
  )
  return required.flatMap(([, lack], at) => (before[at] !== undefined && after[at] === undefined ? [lack] : []))
}

/** A file of `upstart secrets` that differs may be the outdated copy of an earlier attempt. Any other file may be specific to its host. */
async function findWrongSecrets({ from, to, services }: Move, { differing }: SecretsPlan): Promise<string[]> {
  const faults: (string | undefined)[] = differing
    .filter(isManagedSecrets)
    .map((file) => `${file} differs from the one on ${from.name}, which is copied if you remove it`)
  for (const { secrets } of services)
    if (secrets !== undefined && differing.includes(secrets.file))
      faults.push((await readOverSsh(to.remote.ssh, secrets)).fault)
  return faults.filter((one) => one !== undefined)
}

/** @param listener an address as /proc/net/tcp has it on a little-endian CPU, such as 0100007F:1F90 */
function collides(listener: string, { host, port }: { host: string; port: number }): boolean {
  const [address = '', number = ''] = listener.split(':')
  if (Number.parseInt(number, 16) !== port) return false
  if (isWildcard(host) || /^0+$/.test(address)) return true
  if (address === IP6_LOOPBACK) return host === '::1'
  return Buffer.from(address, 'hex').reverse().join('.') === host
}

async function findTakenPorts({ to, settings }: Move): Promise<string[]> {
  const [listeners] = await probe(to.remote.ssh, [['listeners', 'upstart-peer']])
  if (listeners === undefined) return ['it is not known which ports are free']
  const ofFleet = (settings.listen ?? [])
    .map((one) => one.split('/'))
    .map(([, , host = '', , port]) => ({ host, port: Number(port) }))
  return [...ofFleet, ...listPorts(settings)]
    .filter((wanted) => listeners.split('\n').some((one) => collides(one, wanted)))
    .map(({ port }) => `another program listens on port ${port}`)
}

/** @param paths each of them gets a copy of this size, in place of what it holds */
async function judgeSpace({ name, remote }: SshHost, paths: readonly string[], sizeKib: number): Promise<string[]> {
  const results = await probe(
    remote.ssh,
    paths.map((path) => ['space', path])
  )
  const copies = results.map((result = '', at) => {
    const [device, freeKib = Number.NaN, heldKib = Number.NaN] = result.split(/ +/).map(Number)
    return { path: paths[at], device, freeKib, neededKib: sizeKib - heldKib }
  })
  return [...Map.groupBy(copies, ({ device }) => device).values()].flatMap((onDisk) => {
    const { path, freeKib } = onDisk[0]!
    const missingKib = onDisk.reduce((sum, { neededKib }) => sum + neededKib, 0) - freeKib
    if (Number.isNaN(missingKib)) return `it is not known whether ${path} on ${name} has enough space`
    return missingKib > 0 ? `${path} on ${name} needs about ${Math.ceil(missingKib / 1024)} MiB more space` : []
  })
}

/** The old host holds the final backup, and the new host holds both that backup and the restored data. */
async function findMissingSpace({ from, to, settings: { data }, hasBackup }: Move): Promise<string[]> {
  // The old host's data says nothing about the size of an earlier backup.
  if (hasBackup) return []
  const [size] = await probe(from.remote.ssh, [['size', data]])
  return [
    ...(await judgeSpace(from, [TRANSFER], Number(size))),
    ...(await judgeSpace(to, [data, TRANSFER], Number(size)))
  ]
}

async function findMismatches({ from, to: { state: after }, settings }: Move): Promise<string[]> {
  const before = from.state
  const mismatches: string[] = []
  if (after.release !== undefined && after.release.localeCompare(before.release ?? '', 'en', { numeric: true }) < 0)
    mismatches.push(`the archive has upstart-peer ${after.release}, which may not read the data of ${before.release}`)
  if (before.machine === after.machine) return mismatches
  const [native] = await probe(from.remote.ssh, [['native', settings.data]])
  if (native !== undefined)
    mismatches.push(`its CPU is ${after.machine}, but the services have native code and run on ${before.machine}`)
  return mismatches
}

/** Returns a clause for everything that is in the way, so that the operator can correct all of it at once. */
export async function listLacks(move: Move, secrets: SecretsPlan): Promise<string[]> {
  const lacks = [
    ...(await findMissing(move, secrets)),
    ...(await findWrongSecrets(move, secrets)),
    ...(await findMissingVolumes(move.from, move.to, move.settings.allow)),
    ...(await findTakenPorts(move)),
    ...(await findMissingSpace(move)),
    ...(await findMismatches(move))
  ]
  return [...new Set(lacks)]
}
