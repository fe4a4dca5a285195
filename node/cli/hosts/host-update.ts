/** Implements `host update`, which installs a release of upstart-peer on one host at a time and stops at the first failure. */

import { Refusal } from '../../../src/errors.ts'
import { advise, option, step } from '../../../src/remedy.ts'
import { INSTALLER } from '../../platform/hosts/remote-host.ts'
import type { Invocation } from '../command.ts'
import { type Answer, withNotes } from '../command-output.ts'
import type { FleetHost } from '../context/context-file.ts'
import { type HostOptions, HostSetup, remoteOf } from './host-setup.ts'
import { restartPeer, visitInOrder } from './host-turns.ts'

type Updated = NonNullable<Awaited<ReturnType<typeof updateHost>>>

export async function updateHosts(
  invocation: Invocation,
  names: readonly string[],
  options: HostOptions
): Promise<Answer> {
  const setup = await HostSetup.create(invocation, options)
  const { notes } = setup
  const updated: Updated[] = []
  await visitInOrder(setup, setup.selectHosts(names), async (host, mayPostpone) => {
    const result = await updateHost(setup, host, mayPostpone)
    if (result !== undefined) updated.push(result)
    return result !== undefined
  })
  if (options.archive !== undefined)
    notes.push(`also pass --archive ${options.archive} when you run "upstart host add" or "upstart host replace"`)
  const lines = updated.map(
    ({ name, release, restarted }) => `${name} ${restarted ? 'now runs' : 'already runs'} release ${release}`
  )
  return withNotes({ json: { hosts: updated, notes }, text: lines.join('\n') }, notes)
}

/** @returns Undefined if the restart was postponed, because the host runs a leader. */
async function updateHost(setup: HostSetup, host: FleetHost, mayPostpone: boolean) {
  const remote = remoteOf(host)
  const state = await setup.inspectListed(host)
  await setup.install({ name: host.name, remote, state }, true)
  const restarted = state.needsRestart
  if (restarted) {
    // The newest ticket is written to the ticket file, because this may be a downgrade to a release that cannot read tickets
    // delivered through the fleet.
    const ticket = await setup.findTicket(state)
    if (ticket !== undefined && ticket.text !== state.tickets[0]) await remote.writeFile(state.ticketFile, ticket.text)
    await setup.configure(host, remote, state, false)
  }
  try {
    if (restarted && (await restartPeer(setup, host, state, { reason: 'host update', mayPostpone })) === 'postponed')
      return undefined
    // This also runs if nothing changed, so that rerunning the command does not skip the host on which the last run failed.
    const status = await setup.awaitPeer(host, setup.options.force !== true)
    setup.checkSandbox(host, state, status)
    return { name: host.name, release: status.release, restarted }
  } catch (error) {
    // If the peer was not stopped, it still runs the previous release, and there is nothing to undo.
    if (!(error instanceof Refusal) || error.code === 'StillNeeded') throw error
    const back = remote.ssh.commandFor(`sh ${INSTALLER} --back && systemctl restart upstart-peer`)
    throw new Refusal(error.code, `the update stopped at ${host.name}: ${error.problem}`, {
      fix: [
        ...(error.remedy ?? advise('repair', error.fix ?? 'run this command again')),
        option('repair', 'to return that host to the previous release', step('run', back))
      ],
      cause: error
    })
  }
}
