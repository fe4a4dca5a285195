/** The steps of `host set label`. A running peer applies new labels by itself (SPEC J9). */
import { isDeepStrictEqual } from 'node:util'
import { Refusal } from '../../../src/errors.ts'
import { advise, option, step, upstart } from '../../../src/remedy.ts'
import { runsWorker } from '../../../src/upgrade/application/application.ts'
import { listWorkers } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus, Status } from '../../peer/status/report/status.ts'
import type { HostState } from '../../platform/hosts/remote-host.ts'
import type { FleetHost } from '../context/context-file.ts'
import type { Steps } from '../fleet/steps.ts'
import type { HostSetup } from './host-setup.ts'

type Labels = PeerStatus['labels']

/**
 * Returns the labels that a peer will have, including those of its ticket, or undefined if the command does not set any.
 * @throws Refusal if the ticket forbids one, because the peer would not start with it
 */
export async function planLabels(setup: HostSetup, name: string, state: HostState): Promise<Labels | undefined> {
  if (!setup.settings.has('labels')) return undefined
  const { labels = {} } = setup.settings.changesFor(name, state.configuration)
  const admitted = (await setup.findTicket(state))?.labels
  if (admitted == null) return labels
  const forbidden = Object.entries(labels).find(([label, value]) => admitted[label] !== value)
  if (forbidden === undefined) return admitted
  const flags = Object.entries({ ...admitted, ...labels }).flatMap((pair) => ['--label', pair.join('=')])
  const issue = step('issue a ticket that does', upstart`admit ${state.peer!} ${flags}`)
  throw new Refusal('NotAdmitted', `the ticket of ${name} does not allow the label ${forbidden.join('=')}`, {
    fix: [option('repair', null, issue, step(`copy it to ${state.ticketFile} on ${name}, and restart that peer`))]
  })
}

function findUnapplied(host: string, { peers }: Status, wanted: Labels): string | undefined {
  const own = peers.find(({ self }) => self)!
  if (!isDeepStrictEqual({ ...own.labels }, { ...wanted })) return `${host} has not applied its labels yet`
  for (const [object, { labels }] of Object.entries(own.workerLabels ?? {})) {
    const labelOf = new Map(Object.entries(labels))
    const leaving = listWorkers(own, object).find(({ name }) => !runsWorker(wanted, { label: labelOf.get(name) }))
    if (leaving !== undefined) return `the worker ${leaving.name} of ${object} is still finishing its job on ${host}`
  }
  return undefined
}

/**
 * Waits until a peer has these labels, and the workers that have lost theirs have exited. The next command may start such a worker on
 * another host, and a clock must not run twice.
 */
export async function awaitLabels(steps: Steps, host: FleetHost, wanted: Labels, boundMs: number): Promise<void> {
  const status = await steps.pollStatus(host, boundMs, (one) => findUnapplied(host.name, one, wanted))
  if (typeof status === 'string')
    throw new Refusal('HostFailed', `the settings are saved, but ${status}`, {
      fix: advise('inspect', 'find the cause', upstart`explain ${host.name}`)
    })
}
