/** Implements `upstart tasks`, which shows and ends what a release waits for (SPEC Y40, Y41). */

import { join } from 'node:path'
import { Refusal, toRefusal, UsageRefusal } from '../../../../src/errors.ts'
import { advise, formatCommand, system, upstart } from '../../../../src/remedy.ts'
import {
  describeHolder,
  type Listing,
  listingSchema
} from '../../../platform/applications/daemon/tasks/task-protocol.ts'
import type { Invocation } from '../../command.ts'
import { type Answer, Exit, withNotes } from '../../command-output.ts'
import { relay } from './peer-link.ts'
import { PeerSession } from './peer-session.ts'
import type { HostOptions, Rival, Target } from './task-host.ts'

export interface TasksOptions extends HostOptions {
  end?: number
  ignoreOpen?: boolean
  relay?: boolean
}

function describeListing({ service, directory = '', tasks, holders }: Listing): string[] {
  const lines = tasks.map(
    ({ number, program, version, since }) =>
      `task ${number} runs ${program} in version ${version}, since ${since.slice(0, 19)}Z`
  )
  if (lines.length === 0) lines.push(`${service} has no running task`)
  for (const holder of holders) {
    const isUnseen = holder.pid === undefined && holder.isGone !== true
    const search = formatCommand(system`sudo fuser -v ${join(directory, holder.database)}`)
    lines.push(`${describeHolder(holder)}${isUnseen ? `; to find it, run on the host: ${search}` : ''}`)
  }
  return lines
}

async function ask(
  { open }: Pick<Target, 'open'>,
  service: string | undefined,
  kind = 'list',
  number?: number
): Promise<Listing> {
  using session = new PeerSession(await open())
  return await session.ask(kind, { service, number }, listingSchema)
}

/** A host that cannot be asked gets a note. @throws Refusal if that is true of all hosts */
async function listAll(
  hosts: readonly Rival[],
  service: string
): Promise<{ listings: Map<Rival, Listing>; notes: string[] }> {
  const { forEachConcurrently } = await import('../../fleet/ticket-survey.ts')
  const results = new Map<Rival, Listing | Refusal>()
  await forEachConcurrently(hosts, async (host) => void results.set(host, await ask(host, service).catch(toRefusal)))
  const listings = new Map<Rival, Listing>()
  const notes: string[] = []
  for (const host of hosts) {
    const result = results.get(host)!
    if (result instanceof Refusal) notes.push(`the tasks on ${host.name} are not known: ${result.problem}`)
    else listings.set(host, result)
  }
  if (listings.size === 0) throw new Refusal('Unreachable', notes[0]!, { fix: 'see "upstart status"' })
  return { listings, notes }
}

/** Each host numbers its own tasks. If the command guessed the host, a retry could end another host's task with the same number. */
function refuseEnd(listings: ReadonlyMap<Rival, Listing>, service: string, number: number): Refusal {
  const fix = [...listings].flatMap(([{ name }, listing]) => {
    const task = listing.tasks.find((one) => one.number === number)
    const command = upstart`tasks ${service} --end ${number} --host ${name}`
    return task === undefined ? [] : advise('force', `end ${task.program} on ${name}`, command)
  })
  return new UsageRefusal('SeveralHosts', 'each host numbers its own tasks, so --end needs --host', {
    fix: fix.length > 0 ? fix : advise('inspect', 'list the tasks', upstart`tasks ${service}`)
  })
}

async function onAllHosts(hosts: readonly Rival[], service: string, end: number | undefined): Promise<Answer> {
  const { listings, notes } = await listAll(hosts, service)
  if (end !== undefined) throw refuseEnd(listings, service, end)
  const all = [...listings].map(([{ name }, listing]) => ({ host: name, listing }))
  const json = {
    service,
    tasks: all.flatMap(({ host, listing }) => listing.tasks.map((one) => ({ ...one, host }))),
    holders: all.flatMap(({ host, listing }) => listing.holders.map((one) => ({ ...one, host })))
  }
  const lines = all.flatMap(({ host, listing }) => describeListing(listing).map((line) => `${host}: ${line}`))
  return withNotes({ json, text: lines.join('\n') }, notes)
}

export async function tasks(
  service: string | undefined,
  options: TasksOptions,
  { connect }: Invocation,
  dataSource: string | undefined
): Promise<Answer> {
  const { data, end, ignoreOpen } = options
  if (options.relay === true) {
    if (data === undefined) throw new Refusal('HostFailed', 'no peer is configured on this host')
    await relay(data)
    throw new Exit(0)
  }
  // The relay needs none of these modules, and every task over ssh waits for its start.
  const { findTarget, refuseChoice } = await import('./task-host.ts')
  const target = await findTarget({ ...options, service, dataSource, connect })
  if (target.rivals !== undefined) {
    if (ignoreOpen === true)
      throw refuseChoice(target.service!, target.rivals, ', and --ignore-open is for the data of one host')
    return await onAllHosts(target.rivals, target.service!, end)
  }
  const kind = end !== undefined ? 'end' : ignoreOpen === true ? 'ignore-open' : 'list'
  const listing = await ask(target, target.service, kind, end)
  const { hasData: _, directory: __, ...json } = listing
  const texts = {
    end: listing.hasEnded === true ? `task ${end} has been ended` : `task ${end} is not running`,
    'ignore-open': `the next version of ${listing.service} no longer waits for open databases on this host`,
    list: describeListing(listing).join('\n')
  }
  return { json, text: texts[kind] }
}
