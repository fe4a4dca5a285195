/** What `host patch` verifies on each host before it changes any of them, and its advice when a member is missing. */

import { Refusal, toRefusal, UsageRefusal } from '../../../src/errors.ts'
import type { PatchSettings } from '../../../src/overlay/protocol/annex-reports.ts'
import { advise, ITS_HOST, option, type Remedy, step, upstart } from '../../../src/remedy.ts'
import { patchCommand } from '../../peer/status/remedies/peer-remedies.ts'
import type { HostState } from '../../platform/hosts/remote-host.ts'
import { type PatchJob, RemotePatch } from '../../platform/hosts/remote-patch.ts'
import { toUnreachable } from '../connection.ts'
import { type FleetHost, peerOfHost } from '../context/context-file.ts'
import type { HostOptions, HostSetup } from './host-setup.ts'
import { checkEnabled, findUnsettledMember } from './host-turns.ts'

export interface PatchOptions extends HostOptions {
  dryRun?: boolean
  reboot: boolean
  security?: boolean
  every?: string
  /** In milliseconds. */
  within?: number
}

/** @throws Refusal if the host cannot be patched as the options say */
export async function checkPatchable(
  setup: HostSetup,
  host: FleetHost,
  { reboot, security }: PatchOptions
): Promise<{ job: PatchJob; state: HostState }> {
  const job = await new RemotePatch(host.ssh!).readJob().catch(toUnreachable)
  if (job instanceof Refusal)
    throw await refuseUnreachable(setup, host, job, { isSecurity: security === true, mayReboot: reboot })
  if (!job.hasApt)
    throw new UsageRefusal('WrongPlatform', `${host.name} does not have apt, so no host was changed`, {
      fix: advise('repair', 'run its package manager in a turn', upstart`maintain -- dnf --assumeyes upgrade`, ITS_HOST)
    })
  const state = await setup.inspectListed(host)
  if (reboot) checkEnabled(host, state)
  return { job, state }
}

/** The options for a member that is down. None of them takes a second member down. */
const adviseOnLost = ({ name }: FleetHost): Remedy => [
  option('repair', null, step(`bring ${name} back`), step('run this command again')),
  option(
    'remove-peer',
    'if it will never come back',
    step('remove it', upstart`host remove ${name} --failed`),
    step('run this command again')
  )
]

async function refuseUnreachable(
  setup: HostSetup,
  host: FleetHost,
  cause: Refusal,
  settings: PatchSettings
): Promise<Refusal> {
  const isDown = !(await setup.isResponding(host))
  const others = setup.context.hosts.filter((one) => one.name !== host.name && !(isDown && one.group === host.group))
  const when = `to patch the other ${isDown ? 'groups' : 'hosts'} now`
  const rest =
    others.length === 0
      ? []
      : [
          option(
            'proceed',
            when,
            step(
              'run',
              patchCommand(
                others.map(({ name }) => name),
                settings
              )
            )
          )
        ]
  if (!isDown)
    return new Refusal('Unreachable', `no host was changed, because ${cause.problem}`, {
      fix: [
        option('repair', null, step(`check that "ssh ${host.ssh}" works`), step('run this command again')),
        ...rest
      ],
      cause
    })
  const problem = `no host was changed, because ${host.name} is down, and no other member of group ${host.group} may stop until it is back (${cause.problem})`
  return new Refusal('Unreachable', problem, { fix: [...adviseOnLost(host), ...rest], cause })
}

/** Returns why a host cannot get its turn now, and what to do about it, if its peer knows of a cause in its group. */
export async function findWait(
  setup: HostSetup,
  host: FleetHost
): Promise<{ reason: string; remedy: Remedy } | undefined> {
  const status = await setup.statusOf(host).catch(toRefusal)
  const reason = status instanceof Refusal ? undefined : findUnsettledMember(status, host.group)
  if (status instanceof Refusal || reason === undefined) return undefined
  const isLost = (one: FleetHost): boolean =>
    status.peers.find(({ peer }) => peer === peerOfHost(one))?.missed !== false
  const lost = setup.context.hosts.find((one) => one.group === host.group && isLost(one))
  return { reason, remedy: lost === undefined ? [] : adviseOnLost(lost) }
}
