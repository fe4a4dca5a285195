/** The steps and options that are about one peer or its host, with every value filled in that the status knows. */
import { shortPeer } from '../../../../src/format.ts'
import type { PatchSettings } from '../../../../src/overlay/protocol/annex-reports.ts'
import {
  advise,
  ITS_HOST,
  option,
  type Remedy,
  type RemedyCommand,
  type RemedyOption,
  type RemedyPlace,
  type RemedyStep,
  step,
  upstart
} from '../../../../src/remedy.ts'
import { predictLostMajority, remedyForLostMajority } from '../health/lost-majority.ts'
import { goesOnWithoutOffline } from '../report/absent-hosts.ts'
import { hostsService, isGone, nameIn, namesIn } from '../report/peer-status.ts'
import type { PeerStatus, Status } from '../report/status.ts'

type Peers = Pick<Status, 'peers'>

/** A full id would wrap in a terminal, and break the command when it is copied. */
const endOf = (peer: string): string => peer.slice(-8)

/** Returns a peer's name if it selects no other peer. A peer chooses its own name, so commands that remove a peer use its id. */
function findUniqueName({ peers }: Peers, id: string): string | undefined {
  const name = peers.find(({ peer }) => peer === id)?.name
  if (name == null) return undefined
  const isShared = peers.some(
    (one) => one.peer !== id && !isGone(one) && (one.name === name || one.peer.endsWith(name))
  )
  return isShared ? undefined : name
}

/** Returns the members that a peer's requests for the permit are waiting for. */
export const listAwaited = ({ objects }: Pick<PeerStatus, 'objects'>): string[] =>
  Object.values(objects).flatMap(({ why }) => (why?.kind === 'permit' ? why.peers : []))

/** Returns the argument that selects a peer. */
export const peerArgument = (status: Peers, peer: string): string => findUniqueName(status, peer) ?? endOf(peer)

export const hostOf = (status: Peers, peer: string): RemedyPlace => ({
  at: 'host',
  peer,
  name: findUniqueName(status, peer) ?? shortPeer(peer)
})

/** Returns the option that deletes data of a service on some hosts. The command is shown for the first, whose name selects its `--data`. */
export function offerDiscard(
  status: Peers,
  [first, ...others]: readonly string[],
  object: string,
  data: 'earlier' | 'given up' | 'seen' | 'all'
): RemedyOption {
  const flags = { earlier: [], 'given up': ['--given-up'], seen: ['--seen'], all: [] }[data]
  const text = {
    earlier: 'delete the earlier data',
    'given up': 'delete the data that was given up',
    seen: 'delete the data that clients may have seen',
    all: 'delete its data'
  }[data]
  const place = first === undefined ? ITS_HOST : hostOf(status, first)
  const likewise = others.length === 0 ? [] : [step(`do the same for ${namesIn(status, others)}`)]
  return option(
    'repair',
    'once you no longer need it',
    step(text, upstart`discard ${object} ${flags}`, place),
    ...likewise
  )
}

/** Returns a remedy that consists of one repair on the host that has the problem. */
export const onItsHost = (text: string, command?: RemedyCommand): Remedy => advise('repair', text, command, ITS_HOST)

const USUAL_PATCH: PatchSettings = { isSecurity: false, mayReboot: true }

export function patchCommand(names: readonly string[], { isSecurity, mayReboot }: PatchSettings): RemedyCommand {
  const flags = [...(isSecurity ? ['--security'] : []), ...(mayReboot ? [] : ['--no-reboot'])]
  return upstart`host patch ${[...names, ...flags]}`
}

/** Returns the settings of a host's timer, or else of any timer, or else of the host's last patch. */
export function findPatchSettings({ peers }: Peers, host: PeerStatus | undefined): PatchSettings {
  const timed = peers.find((one) => !isGone(one) && one.patch?.timer !== undefined)
  return host?.patch?.timer ?? timed?.patch?.timer ?? host?.patch?.last?.settings ?? USUAL_PATCH
}

/** Names the host in each step whose author did not know it. */
export const placeOn = (remedy: Remedy, host: RemedyPlace): Remedy =>
  remedy.map((one) => ({
    ...one,
    steps: one.steps.map((each) =>
      each.place.at === 'host' && each.place.peer === null ? { ...each, place: host } : each
    )
  }))

/** @param peer undefined if only the census knows of the peers in question */
export function seeOutput(status: Peers, object: string, peer: string | undefined): RemedyOption {
  const name = peer && findUniqueName(status, peer)
  const place = peer === undefined ? ITS_HOST : hostOf(status, peer)
  return option(
    'inspect',
    null,
    name === undefined
      ? step('see its output', upstart`logs ${object} --no-follow`, place)
      : step('see its output', upstart`logs ${object} --host ${name} --no-follow`)
  )
}

export const seeExplanation = (peer: string, text: string): RemedyOption =>
  option('inspect', null, step(text, upstart`explain ${endOf(peer)}`))

/**
 * Returns the options for an object that fails on one host when the peer there does not know the cause.
 * @param evidence why the host is suspected, as a clause
 * @param repairs the options that take the place of a restart
 */
export function searchHost(
  status: Peers,
  object: string,
  peer: string | undefined,
  evidence: string | null,
  isApplication: boolean,
  repairs?: Remedy
): Remedy {
  const place = peer === undefined ? ITS_HOST : hostOf(status, peer)
  const restart = isApplication
    ? step('restart it', upstart`restart ${object}`)
    : step("restart the peer, or the server's own systemd unit if it has one", null, place)
  return [
    option(
      'inspect',
      evidence,
      ...seeOutput(status, object, peer).steps,
      step('look for the cause', upstart`doctor`, place)
    ),
    ...(repairs ?? [option('repair', 'if it does not recover once the cause is fixed', restart)])
  ]
}

/**
 * Returns the first step for a peer that cannot be reached. Only a refused connection proves that the peer is not running. If
 * packets get no response, the host or the network is just as likely at fault.
 * @param cause why the last dial failed, or undefined if that is unknown
 */
export function reviveStep(cause: string | undefined, place: RemedyPlace): RemedyStep {
  if (cause === 'refused') return step('start the peer again', null, place)
  if (cause === 'no-peer')
    return step('restart the peer, because its port accepts connections but nothing responds there', null, place)
  if (cause === 'expired-ticket') return step('sign and deliver new tickets', upstart`renew`)
  if (cause === 'unknown-name') return step('correct the host name, or its entry in DNS')
  return step(
    'check that the host is up, that the peer is running, and that no firewall drops its packets in either direction'
  )
}

/** Returns the option that brings a peer back on another host. The command takes no id, so the operator has to name a nameless peer. */
export function replaceHost(
  status: Peers,
  peer: string,
  when: string,
  text = 'restore its peer from a backup, on a new or reinstalled host'
): RemedyOption {
  const name = findUniqueName(status, peer)
  const command =
    name === undefined
      ? upstart`host replace OLDHOST DESTINATION --backup DIR`
      : upstart`host replace ${name} DESTINATION --backup DIR`
  return option('repair', when, step(text, command))
}

/** Returns the option that stops the fleet from waiting for a lost peer: `exclude` for a roster member, and `leave` otherwise. */
export function removePeer(
  { rosters, peers }: Pick<Status, 'rosters' | 'peers'>,
  peer: string,
  when = 'if it does not come back'
): RemedyOption {
  const group = rosters.find((roster) => roster.members.includes(peer))?.group
  const lost = group === undefined ? undefined : predictLostMajority({ rosters, peers }, group, { failed: [peer] })
  // The next roster needs a majority of this one, so an exclusion would leave the other members without permits for good.
  if (lost?.absent.includes(peer) === false) return { ...remedyForLostMajority({ peers }, group!, lost)[0]!, when }
  if (lost !== undefined) {
    const need = `its group needs ${lost.needed} of its ${lost.remaining + lost.absent.length} members`
    return replaceHost({ peers }, peer, when, `restore its peer from a backup, because ${need}`)
  }
  // The end of an id selects only a peer whose record is known.
  const id = peers.some((one) => one.peer === peer) ? endOf(peer) : peer
  // A former member may still hold a permit under an earlier roster.
  const former = rosters.find(
    (roster) =>
      roster.awaited?.includes(peer) ||
      peers.some((one) => one.peer === peer && one.group === roster.group && isGone(one))
  )
  const dismiss =
    former === undefined
      ? upstart`leave ${id}`
      : upstart`exclude ${id} --group ${former.group} --roster ${former.number}`
  const command = group === undefined ? dismiss : upstart`exclude ${id} --group ${group}`
  return option('remove-peer', when, step('stop waiting for it', command))
}

/** Whether it is plausible that somebody has switched a host off: it has `may-be-off`, or no other host depends on its services. */
function mayBeSwitchedOff({ peers, log }: Pick<Status, 'peers' | 'log'>, id: string): boolean {
  const host = peers.find(({ peer }) => peer === id)
  if (host === undefined || isGone(host)) return false
  if (host.mayBeOffMs !== undefined) return true
  const isIndependent = (object: string): boolean => {
    const newest = log.findLast(({ classes }) => classes.some((one) => one.object === object))
    return newest !== undefined && goesOnWithoutOffline(log, newest)
  }
  const services = Object.keys(host.objects).filter((object) => hostsService(host, object))
  return services.length > 0 && services.every(isIndependent)
}

/** Returns the options for hosts that are more likely switched off than lost, or undefined for other hosts. */
export function adviseOnAbsence(
  status: Pick<Status, 'peers' | 'log' | 'rosters'>,
  ids: readonly string[]
): Remedy | undefined {
  if (!ids.every((id) => mayBeSwitchedOff(status, id))) return undefined
  const first = ids[0]!
  const subject = ids.length === 1 ? 'it' : nameIn(status, first)
  const lacksSetting = status.peers.some(({ peer, mayBeOffMs }) => ids.includes(peer) && mayBeOffMs === undefined)
  const allow = step('set may-be-off once the host is back', upstart`host set HOST may-be-off=3d`)
  const removal = removePeer(status, first, `if ${subject} does not come back`)
  return [
    ...(lacksSetting ? [option('repair', 'if such absences are normal', allow)] : []),
    removal,
    ...(removal.action === 'remove-peer' ? [replaceHost(status, first, `if ${subject} has lost its disk`)] : [])
  ]
}

/** Returns the remedy for something that waits for a host whose absence is otherwise no problem. */
export const switchOn = (status: Peers, peer: string): Remedy =>
  advise('repair', 'switch the host on, or wait until it returns', undefined, hostOf(status, peer))

export const signRoster = (
  group: string,
  when: string | null,
  text = 'sign a roster that lists the members of the group'
): RemedyOption => option('proceed', when, step(text, upstart`roster --group ${group}`))
