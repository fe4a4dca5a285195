/** Chooses the service and the host that `upstart run` and `upstart tasks` act on (SPEC Y40). */
import { existsSync } from 'node:fs'
import { dirname } from 'node:path'
import { didYouMean } from '../../../../src/did-you-mean.ts'
import { Refusal, UsageRefusal } from '../../../../src/errors.ts'
import { nameSchema } from '../../../../src/names.ts'
import { findServiceFile, hasServiceFile, readServiceFile } from '../../../authoring/application/service-file.ts'
import type { Status } from '../../../peer/status/report/status.ts'
import type { Connect } from '../../connection.ts'
import { type FleetContext, type FleetHost, peerOfHost } from '../../context/context-file.ts'
import { CONTEXT_FILE, findContext } from '../../fleet-selection.ts'
import { listServiceHosts, readStatus, type ServiceHost } from '../../monitoring/service-hosts.ts'
import { conflict } from '../../options.ts'
import { LocalPeer } from '../../practice/local-peer.ts'
import { linkLocally, linkOverSsh, type PeerLink } from './peer-link.ts'

/** A remedy names a peer by this many of the last characters of its id if its name is ambiguous. */
const ID_SUFFIX_LENGTH = 8

export interface HostOptions {
  data?: string | undefined
  host?: string
  /** The value of `--context`. */
  context?: string
  json?: boolean
}

export interface Target {
  /** Undefined if the peer is to choose its only application. */
  service: string | undefined
  /** All hosts that run the service, if one of several was chosen without `--host`. */
  rivals: Rival[] | undefined
  open(): Promise<PeerLink>
}

export interface Rival {
  name: string
  open(): Promise<PeerLink>
}

export interface TargetWish extends HostOptions {
  service: string | undefined
  /** Where the value of `--data` comes from. It is `config` if it comes from the configuration of this host's peer. */
  dataSource: string | undefined
  connect: Connect
}

export const refuseChoice = (service: string, hosts: readonly Rival[], why = ''): Refusal =>
  new UsageRefusal('SeveralHosts', `${service} runs on ${hosts.map(({ name }) => name).join(', ')}${why}`, {
    fix: 'choose a host with --host NAME'
  })

/** Reads the name from the service file in the working directory or in one of its parents. */
async function readServiceName(): Promise<string | undefined> {
  for (let directory = process.cwd(); ; directory = dirname(directory)) {
    if (hasServiceFile(directory)) return (await readServiceFile(findServiceFile(directory)!)).settings.name
    if (directory === dirname(directory)) return undefined
  }
}

function findOnlyApplication({ log }: Status): string {
  const classes = log.filter((one) => one.application !== undefined).flatMap((one) => one.classes)
  const [only, ...others] = new Set(classes.filter(({ removed }) => !removed).map(({ name }) => name))
  if (only === undefined)
    throw new Refusal('UnknownClass', 'the fleet has no application from a service file', { fix: 'deploy one first' })
  if (others.length === 0) return only
  throw new UsageRefusal('SeveralServices', 'the fleet has several applications', {
    fix: `name one of these: ${[only, ...others].join(', ')}`
  })
}

function findNamed(context: FleetContext, name: string): FleetHost {
  const names = context.hosts.map((one) => one.name)
  const isIdSuffix = (host: FleetHost): boolean => name.length >= ID_SUFFIX_LENGTH && peerOfHost(host).endsWith(name)
  const host = context.hosts.find((one) => one.name === name || one.ssh === name) ?? context.hosts.find(isIdSuffix)
  if (host !== undefined) return host
  throw new Refusal('Usage', `${name} is not a host in the fleet ${context.name}${didYouMean(name, names)}`, {
    fix: `its hosts are ${names.join(', ') || 'none'}`
  })
}

async function openLink(context: FleetContext, { name, ssh }: FleetHost): Promise<PeerLink> {
  if (ssh !== undefined) return linkOverSsh(ssh)
  // The peers of a practice fleet run on this machine.
  const { data } = new LocalPeer(context.pathOf(name))
  if (existsSync(data)) return await linkLocally(data)
  throw new Refusal('Usage', `the context file has no ssh destination for ${name}`, {
    fix: 'add "ssh: USER@HOST" to its entry, or run the command on that host'
  })
}

const toRival = (context: FleetContext, { name, host, obstacle }: ServiceHost): Rival => ({
  name,
  open: async () => {
    if (obstacle !== undefined) throw new Refusal('Unreachable', obstacle, { fix: 'see "upstart status"' })
    return await openLink(context, host!)
  }
})

/** Among several hosts, it prefers one that is reachable and runs the newest version. */
async function askFleet(context: FleetContext, named: string | undefined, connect: Connect): Promise<Target> {
  const status = await readStatus(connect, context, named ?? 'the application')
  const service = named ?? findOnlyApplication(status)
  const runners = listServiceHosts(context, status, service)
  const rankOf = ({ peer }: ServiceHost): number => (peer.missed ? -1 : (peer.objects[service]?.version ?? 0))
  const host = runners.toSorted((a, b) => rankOf(b) - rankOf(a)).find((one) => one.host !== undefined)?.host
  const rivals = runners.length > 1 ? runners.map((one) => toRival(context, one)) : undefined
  if (host !== undefined) return { service, rivals, open: () => openLink(context, host) }
  const names = runners.map(({ name }) => name)
  throw new UsageRefusal('NoHost', `no host in the context file runs ${service}`, {
    fix: names.length === 0 ? 'see "upstart status"' : `run the command on ${names.join(' or ')}`
  })
}

/** @throws Refusal */
export async function findTarget(wish: TargetWish): Promise<Target> {
  const { host, data, dataSource, connect } = wish
  if (host !== undefined && dataSource === 'cli') throw conflict('--host and --data both choose the peer')
  if (wish.service !== undefined && !nameSchema.safeParse(wish.service).success)
    throw new Refusal('Usage', `${wish.service} is not the name of a service`, { fix: 'see "upstart status"' })
  const service = wish.service ?? (await readServiceName())
  const isDataChosen = host === undefined && data !== undefined && dataSource !== 'config'
  const context = isDataChosen ? undefined : await findContext(wish.context)
  if (context !== undefined) {
    const isAlone = context.hosts.length === 1 && context.addresses.length === 1
    // A single host is not asked, so that only ssh has to work.
    const chosen = host !== undefined ? findNamed(context, host) : isAlone ? context.hosts[0] : undefined
    if (chosen === undefined) return await askFleet(context, service, connect)
    return { service, rivals: undefined, open: () => openLink(context, chosen) }
  }
  if (host === undefined && data !== undefined) return { service, rivals: undefined, open: () => linkLocally(data) }
  throw new Refusal('Usage', host === undefined ? 'no peer is known here' : '--host needs the context file', {
    fix: `run the command in the directory of ${CONTEXT_FILE}, or on the service's host without --host`
  })
}
