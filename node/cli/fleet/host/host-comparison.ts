/**
 * Finds what the new host of a peer lacks, while the old host still serves (SPEC C67). A file or a program counts only if the old host
 * has it, so a guess about a command can never refuse a host that is as good as the old one.
 */
import { basename, dirname, isAbsolute, join } from 'node:path'
import { OUTSIDE_NETWORK } from '../../../../src/upgrade/permissions.ts'
import { pinnedOf, placeOf } from '../../../config/http-address.ts'
import type { Configuration } from '../../../config/settings.ts'
import { type Probe, probe } from '../../../fleet/host-probes.ts'
import { listenersOf } from '../../../fleet/host-settings.ts'
import { listPorts } from '../../../fleet/practice-settings.ts'
import { readOverSsh } from '../../../fleet/secrets-host.ts'
import { isManagedSecrets } from '../../../library/program/host-variables.ts'
import { isWildcard } from '../../../os/listening-ports.ts'
import type { SshHost } from './host-setup.ts'
import type { ServiceNeeds } from './service-needs.ts'

const SERVICE_PATH = '/opt/upstart-peer/current/bin:/usr/local/bin:/usr/bin:/bin'
const SYSTEM_PATH = `${SERVICE_PATH}:/usr/local/sbin:/usr/sbin:/sbin`
const BACKUPS = '/var/backups/upstart-peer'

export interface Move {
  from: SshHost
  to: SshHost
  /** The settings that the peer will have on the new host. */
  settings: Configuration
  services: readonly ServiceNeeds[]
}

export interface SecretsPlan {
  /** The files of `upstart secrets` that only the old host has. */
  copied: string[]
  /** The files of which the new host has other contents. The operator may have meant that, so they stay. */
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

async function findUnsetSecrets({ to, services }: Move, { differing }: SecretsPlan): Promise<string[]> {
  const faults: (string | undefined)[] = []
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
  return Buffer.from(address, 'hex').reverse().join('.') === host
}

async function findTakenPorts({ to, settings }: Move): Promise<string[]> {
  const [listeners = ''] = await probe(to.remote.ssh, [['listeners', 'upstart-peer']])
  const ofFleet = (settings.listen ?? [])
    .map((one) => one.split('/'))
    .map(([, , host = '', , port]) => ({ host, port: Number(port) }))
  return [...ofFleet, ...listPorts(settings)]
    .filter((wanted) => listeners.split('\n').some((one) => collides(one, wanted)))
    .map(({ port }) => `another program listens on port ${port}`)
}

/** The old host holds the final backup, and the new host holds both that backup and the restored data. */
async function findMissingSpace({ from, to, settings: { data } }: Move): Promise<string[]> {
  const [size, ...ofOld] = await probe(from.remote.ssh, [
    ['size', join(data, 'objects')],
    ['space', BACKUPS]
  ])
  const ofNew = await probe(to.remote.ssh, [
    ['space', data],
    ['space', BACKUPS]
  ])
  const inMib = (kib: number): string => `${Math.ceil(kib / 1024)} MiB`
  const judge = (host: string, paths: readonly string[], results: readonly (string | undefined)[]): string[] => {
    const disks = results.map((result = '', at) => ({ path: paths[at], fields: result.split(' ') }))
    return [...Map.groupBy(disks, ({ fields: [, device] }) => device).values()].flatMap((copies) => {
      const { path, fields } = copies[0]!
      const freeKib = Number(fields[0])
      const neededKib = copies.length * Number(size)
      return freeKib >= neededKib
        ? []
        : `${path} on ${host} has ${inMib(freeKib)} free, but needs about ${inMib(neededKib)}`
    })
  }
  return [...judge(from.name, [BACKUPS], ofOld), ...judge(to.name, [data, BACKUPS], ofNew)]
}

function findMismatches({ from: { state: before }, to: { state: after }, services }: Move): string[] {
  const mismatches: string[] = []
  if (after.release !== undefined && after.release.localeCompare(before.release ?? '', 'en', { numeric: true }) < 0)
    mismatches.push(`the archive has upstart-peer ${after.release}, which may not read the data of ${before.release}`)
  const built = services.filter(({ programs }) => programs.length > 0).map(({ object }) => object)
  if (before.machine !== after.machine && built.length > 0)
    mismatches.push(`its CPU is ${after.machine}, but any native code of ${built.join(', ')} is for ${before.machine}`)
  return mismatches
}

/** Returns a clause for everything that is in the way, so that the operator can correct all of it at once. */
export async function listLacks(move: Move, secrets: SecretsPlan): Promise<string[]> {
  const lacks = [
    ...(await findMissing(move, secrets)),
    ...(await findUnsetSecrets(move, secrets)),
    ...(await findTakenPorts(move)),
    ...(await findMissingSpace(move)),
    ...findMismatches(move)
  ]
  return [...new Set(lacks)]
}
