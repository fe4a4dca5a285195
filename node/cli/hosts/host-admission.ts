/** Issues the tickets of `host add`. */

import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { attempt, Refusal, toRefusal } from '../../../src/errors.ts'
import { advise, option, step, upstart } from '../../../src/remedy.ts'
import type { TicketBody } from '../../../src/trust/ticket.ts'
import { MAX_TICKET_BYTES } from '../../../src/trust/ticket.ts'
import type { Trust } from '../../../src/trust/trust.ts'
import { readBounded } from '../../base/files/bounded-file.ts'
import { withScratchDirectory } from '../../base/files/temporary-directories.ts'
import { openWires } from '../../client.ts'
import { readSeed } from '../../peer/keys/operator-keys.ts'
import { nameOf } from '../../peer/status/report/peer-status.ts'
import { TicketSurvey } from '../fleet/ticket-survey.ts'
import { type AdmitOptions, admit } from '../members/membership.ts'
import { readTrust } from '../options.ts'
import type { HostSetup, SshHost } from './host-setup.ts'

export interface Applicant extends SshHost {
  /** Whether the context file lists the peer as a current host. */
  isListed: boolean
  /** Whether `host remove` has removed the peer. */
  wasRemoved: boolean
}

/**
 * Admits hosts to a private fleet. A revoked ticket is replaced only after `host remove`, so that rerunning the command never
 * readmits a compromised host. Revocations are collected from every reachable peer, because any single peer may have missed one.
 */
export class HostAdmission {
  readonly #setup: HostSetup
  /** The fleet is surveyed at most once, and only for a host that could have been revoked. */
  #survey: Promise<TicketSurvey | Refusal> | undefined

  constructor(setup: HostSetup) {
    this.#setup = setup
  }

  /** Issues a ticket unless the host has a valid one. @throws Refusal if its ticket was revoked or has expired. */
  async admit(applicant: Applicant): Promise<void> {
    const { state, name, isListed, wasRemoved } = applicant
    const known = await readTrust(this.#setup.options.root)
    if (!known.isPrivate) return
    const ticket = wasRemoved ? undefined : await this.#setup.findTicket(state)
    if (wasRemoved || (ticket === undefined && !isListed && !state.hasStore))
      return await issueTicket(this.#setup, applicant, known, ticket)
    this.#survey ??= this.#surveyFleet().catch(toRefusal)
    const found = await this.#survey
    const survey = found instanceof Refusal ? undefined : found
    const trust = survey?.trust ?? known
    const isCovered = ticket !== undefined && !(attempt(() => trust.openTicket(ticket.text)) instanceof Refusal)
    // A compromised host can delete its ticket or forge one, so only a verified ticket can supersede a revocation.
    if ((survey?.revokedUpTo(state.peer!) ?? 0) >= (isCovered ? ticket.number : 1))
      throw new Refusal(
        'NotAdmitted',
        `the ticket of ${name} was revoked, so the peer is not readmitted automatically`,
        {
          fix: [
            option(
              'remove-peer',
              'if you trust the host',
              step('remove its peer', upstart`host remove ${name} --failed`),
              step('add it again', upstart`host add ${applicant.remote.ssh.destination}`)
            )
          ]
        }
      )
    if (isCovered && ticket.expires > Date.now()) return
    if (isCovered)
      throw new Refusal('NotAdmitted', `the ticket of ${name} has expired`, {
        fix: advise('repair', 'renew it first', upstart`renew`)
      })
    this.#checkWitnesses(applicant, found)
    await issueTicket(this.#setup, applicant, trust, ticket)
  }

  async #surveyFleet(): Promise<TicketSurvey> {
    const { root, ticket, identity } = this.#setup.options
    const addresses = this.#setup.addressesWithout()
    if (addresses.length === 0) throw new Refusal('Unreachable', 'no peer is known')
    if (ticket === undefined || identity === undefined) throw new Refusal('NotAdmitted', 'you have no operator ticket')
    const trust = await readTrust(root)
    const credential = String(await readBounded(ticket, MAX_TICKET_BYTES, "specify an operator's ticket"))
    await using network = await openWires(trust.fleet, await readSeed(identity))
    const survey = new TicketSurvey(network.wires, trust, credential.trim())
    for (const address of addresses) survey.addAddress(address)
    for (const { name, address } of this.#setup.context.hosts) survey.addAddress(address).name = name
    await survey.run()
    return survey
  }

  /** A new ticket would supersede any revocation, so some peer other than the applicant must have said that there is none. */
  #checkWitnesses({ state, name }: Applicant, found: TicketSurvey | Refusal): void {
    const setup = this.#setup
    const others =
      found instanceof Refusal ? [] : found.peers.filter((one) => one.peer !== state.peer && one.departed === undefined)
    const silent = others.filter(({ contact }) => typeof contact !== 'string')
    if (silent.length < others.length) {
      if (silent.length > 0)
        setup.notes.push(
          `${silent.map(nameOf).join(', ')} could not be asked whether the ticket of ${name} was revoked`
        )
      return
    }
    // A peer that has never run is left over from an interrupted command, and its fleet may not have been started yet.
    if (!state.hasStore || setup.addressesWithout(state.peer).length === 0 || setup.options.force === true) return
    const cause = found instanceof Refusal ? `: ${found.problem}` : ''
    throw new Refusal(
      'Unreachable',
      `${name} needs a new ticket, but no other peer could be asked whether it was revoked${cause}`,
      {
        fix: 'start another peer and run this command again, or pass --force if you trust the host'
      }
    )
  }
}

/** @param ticket The host's previous ticket, whose restrictions the new ticket keeps. */
async function issueTicket(
  setup: HostSetup,
  { remote, state, name }: Applicant,
  trust: Trust,
  ticket: Pick<TicketBody, 'classes' | 'labels'> | undefined
): Promise<void> {
  const { steps } = setup
  const peer = setup.addressesWithout(state.peer)
  await withScratchDirectory('ticket', async (directory) => {
    setup.say({ name }, `admitting peer ${state.peer}`)
    const out = join(directory, 'peer.ticket')
    const label = ticket?.labels == null ? undefined : Object.entries(ticket.labels).map((pair) => pair.join('='))
    const limits = { service: ticket?.classes ?? undefined, label } satisfies Partial<AdmitOptions>
    // A peer that has never run cannot have a revoked ticket, so there is no need to ask the fleet for the next ticket number.
    const asked = { root: steps.options.root, peer: state.hasStore && peer.length > 0 ? peer : undefined }
    const { json } = await admit(steps.connect, state.peer!, {
      ...steps.signingFor('admission'),
      ...asked,
      ...limits,
      out
    })
    const { signatures, threshold } = json
    const flags = Object.entries(limits).flatMap(([flag, values = []]) => values.flatMap((one) => [`--${flag}`, one]))
    if (signatures < threshold)
      throw new Refusal(
        'UnderThreshold',
        `a ticket needs ${threshold} signatures, but the keys on this machine provide only ${signatures}`,
        {
          fix: [
            option(
              'repair',
              null,
              step('create the ticket', upstart`admit ${state.peer!} ${flags} -o ${name}.ticket`),
              step('have the other key holders sign it', upstart`sign ${name}.ticket --key KEYFILE`),
              step(`copy it to ${state.ticketFile} on ${name}, and run this command again`)
            )
          ]
        }
      )
    await remote.writeTicket(state, await readFile(out), trust)
  })
}
