/** Tells a `beforeStop` hook which members need no further stop, so that a leader hands over only once (SPEC X7). */
import type { DoneMember } from '../../protocol/events.ts'
import type { OtherMember } from '../rollout-components.ts'

const LOOPBACK = /^(127\.|::1$|localhost$)/

/** An address through a relay names the relay's host. The result ends up in shell variables, so it has no special characters. */
function listHosts(addresses: readonly string[]): string[] {
  const direct = addresses.filter((one) => !one.includes('/p2p-circuit'))
  const hosts = direct.flatMap((one) => /^\/(?:ip[46]|dns[46]?)\/([\w.:-]+)\//.exec(one)?.[1] ?? [])
  return [...new Set(hosts.filter((one) => !LOOPBACK.test(one)))]
}

export const describeDone = (members: readonly OtherMember[]): DoneMember[] =>
  members.map(({ peer, annex, record }) => ({ name: annex.name ?? peer, hosts: listHosts(record?.addresses ?? []) }))
