/** Implements `upstart tasks`, which shows and ends what a release waits for on one host (SPEC Y40, Y41). */

import { join } from 'node:path'
import { Refusal } from '../../../../src/errors.ts'
import { formatCommand, system } from '../../../../src/remedy.ts'
import { describeHolder, type Listing, listingSchema } from '../../../daemon/applications/tasks/task-protocol.ts'
import type { Invocation } from '../../command.ts'
import { type Answer, Exit } from '../../command-output.ts'
import { relay } from './peer-link.ts'
import { PeerSession } from './peer-session.ts'
import type { HostOptions } from './task-host.ts'

export interface TasksOptions extends HostOptions {
  end?: number
  ignoreOpen?: boolean
  relay?: boolean
}

function describeListing({ service, directory = '', tasks, holders }: Listing): string {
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
  return lines.join('\n')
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
  if (target.rivals !== undefined) throw refuseChoice(target.service!, target.rivals)
  using session = new PeerSession(await target.open())
  const kind = end !== undefined ? 'end' : ignoreOpen === true ? 'ignore-open' : 'list'
  const listing = await session.ask(kind, { service: target.service, number: end }, listingSchema)
  const { hasData: _, directory: __, ...json } = listing
  const texts = {
    end: listing.hasEnded === true ? `task ${end} has been ended` : `task ${end} is not running`,
    'ignore-open': `the next version of ${listing.service} no longer waits for open databases on this host`,
    list: describeListing(listing)
  }
  return { json, text: texts[kind] }
}
