/** The kinds of problems between a peer and the programs that connect to it or that it notifies (SPEC C81). */

import { z } from 'zod'
import { formatSome } from '../../../../src/format.ts'
import { advise, ITS_HOST, option, step, system, upstart } from '../../../../src/remedy.ts'
import { mostlyFails } from '../../../../src/schedule/traffic-comparison.ts'
import { listClientAddresses } from '../report/client-addresses.ts'
import { isGone, nameIn } from '../report/peer-status.ts'
import type { PeerStatus } from '../report/status.ts'
import { derivedKind, type Known, reportedKind } from './kind-definition.ts'
import type { Observation } from './problem.ts'

const EFFECTS = {
  refusing: 'new clients were refused',
  closing: 'idle connections were closed to make room',
  low: 'it has nearly used them up'
} as const
const USUAL_LIMIT = 65_536

/** A load balancer rightly avoids a peer whose object is down or failing, and that fault is reported in its own right. */
function isServing({ objects, traffic }: PeerStatus, object: string): boolean {
  const recent = traffic[object]?.recent
  return objects[object]?.serving !== false && (recent === undefined || !mostlyFails(recent))
}

function findSilentListeners(status: Known): Observation<{ addresses: string }>[] {
  const peers = status.peers.filter((one) => !isGone(one) && !one.missed)
  const all = peers.flatMap((peer) => listClientAddresses(peer, status).map((one) => ({ ...one, peer })))
  const steady = all.filter(({ traffic }) => traffic === 'steady')
  const silent = all.filter(
    ({ peer, object, way, traffic }) =>
      traffic === 'stopped' &&
      isServing(peer, object) &&
      steady.some((one) => one.peer !== peer && one.peer.group === peer.group && one.way === way)
  )
  return [...Map.groupBy(silent, ({ peer, object }) => `${peer.peer} ${object}`).values()].map((some) => ({
    subject: { peer: some[0]!.peer.peer, object: some[0]!.object },
    severity: 'poor',
    facts: { addresses: formatSome(some.map(({ address }) => address)) }
  }))
}

export const NOTIFY_FIX = [
  option(
    'repair',
    null,
    step(
      'check the settings "notify" and "notify-format", and that the peer can reach the receiver (see HTTPS_PROXY and NO_PROXY)',
      null,
      ITS_HOST
    ),
    step('send a test message', upstart`doctor --test-notification`, ITS_HOST)
  )
]

export const CLIENT_KINDS = {
  descriptors: reportedKind({
    title: 'the peer is short of file descriptors',
    facts: z.object({ limit: z.int().min(1), effect: z.enum(['refusing', 'closing', 'low']), pid: z.int().min(1) }),
    text: ({ facts }) =>
      `the peer is short of file descriptors (its limit is ${facts.limit}): ${EFFECTS[facts.effect]}`,
    remedy: ({ facts }) => {
      const limit = Math.max(USUAL_LIMIT, 4 * facts.limit)
      return [
        option(
          'repair',
          null,
          step('raise the limit as root', system`prlimit --pid ${facts.pid} --nofile=${limit}`, ITS_HOST),
          step(`make it permanent with LimitNOFILE=${limit} in the peer's unit`, null, ITS_HOST)
        )
      ]
    },
    affectsClients: ({ facts }) => facts.effect === 'refusing',
    example: { subject: {}, severity: 'bad', facts: { limit: 1024, effect: 'refusing', pid: 4711 } }
  }),

  'host-name': reportedKind({
    title: 'a listener refuses most requests for their host names',
    concern: 'setting',
    text: ({ facts }) =>
      `the listener at ${facts.address} refuses most requests with status 421, because it does not know their host names`,
    // The refused names may be those of an attack, so the operator has to supply the right one.
    remedy: () =>
      advise('repair', 'allow each name that you have given the service', upstart`host set allowed-host+=DOMAIN`),
    affectsClients: () => true,
    example: { subject: { object: 'Cart' }, severity: 'bad', facts: { address: '127.0.0.1:8080' } }
  }),

  'silent-listener': derivedKind<{ addresses: string }>({
    title: 'clients have stopped arriving, although they still reach other peers',
    concern: 'host',
    find: ({ status }) => findSilentListeners(status),
    text: ({ subject, facts }, { status }) =>
      `${nameIn(status, subject.peer!)}: the steady traffic to ${subject.object} at ${facts.addresses} has stopped, although other peers still get theirs`,
    remedy: () => [
      option('repair', 'unless the host was drained on purpose', step('check its firewall and the load balancer')),
      ...advise('inspect', 'try the port from this machine', upstart`doctor`)
    ],
    example: { subject: { peer: 'PEER', object: 'Cart' }, severity: 'poor', facts: { addresses: '0.0.0.0:8080' } }
  }),

  notify: reportedKind({
    title: 'notifications cannot be delivered',
    concern: 'setting',
    remedy: () => NOTIFY_FIX,
    example: { subject: {}, severity: 'poor', facts: {}, detail: 'the receiver responds with status 404' }
  })
}
