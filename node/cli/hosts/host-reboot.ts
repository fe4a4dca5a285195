/** Implements `host reboot`, which reboots one host at a time, each in its group's turn, and stops at the first failure. */

import { Refusal, toRefusal } from '../../../src/errors.ts'
import { option, step, upstart } from '../../../src/remedy.ts'
import type { HostState } from '../../platform/hosts/remote-host.ts'
import type { Invocation } from '../command.ts'
import type { Answer } from '../command-output.ts'
import { toUnreachable } from '../connection.ts'
import { type FleetHost, peerOfHost } from '../context/context-file.ts'
import { type HostOptions, HostSetup, remoteOf } from './host-setup.ts'
import { checkEnabled, type TurnRequest, takeTurn, type Visit, visitInOrder } from './host-turns.ts'

export async function rebootHosts(
  invocation: Invocation,
  names: readonly string[],
  options: HostOptions
): Promise<Answer> {
  const setup = await HostSetup.create(invocation, options)
  const hosts = setup.selectHosts(names)
  const isForced = options.force === true
  const states = new Map<FleetHost, HostState>()
  for (const host of hosts) {
    const state = await setup.inspectListed(host)
    if (!isForced) checkEnabled(host, state)
    states.set(host, state)
  }

  const rebooted: FleetHost[] = []
  try {
    await visitInOrder(setup, hosts, async (host, mayPostpone) => {
      const basis = await reboot(setup, host, { reason: 'host reboot', mayPostpone, done: rebooted.map(peerOfHost) })
      if (typeof basis === 'object') return basis
      rebooted.push(host)
      if (!states.get(host)!.isEnabled) return true
      // The services of a host that was down may need the hosts after it to form a quorum.
      if (basis === 'turn') await takeTurn(setup, host, 'wait')
      await setup.awaitPeer(host, basis === 'turn')
      return true
    })
    if (!isForced) for (const host of hosts) if (states.get(host)!.isEnabled) await setup.awaitPeer(host, true)
  } catch (error) {
    if (!(error instanceof Refusal)) throw error
    const rest = hosts.filter((host) => !rebooted.includes(host)).map(({ name }) => name)
    // The usual advice to run the command again would reboot the other hosts a second time.
    const next = rest.length === 0 ? [] : [step('continue', upstart`host reboot ${rest}`)]
    throw new Refusal(error.code, `${rebooted.length} of ${hosts.length} hosts were rebooted: ${error.problem}`, {
      fix: [option(rest.length === 0 ? 'inspect' : 'repair', null, step('find the cause', upstart`status`), ...next)],
      cause: error
    })
  }
  const order = rebooted.map(({ name }) => name)
  return { json: { rebooted: order }, text: `rebooted ${order.join(', ')}` }
}

/**
 * Reboots a host, and waits until ssh reaches it again.
 * @returns `turn` if the host holds its group's turn, `free` if it needed none, and whose leader it has if it was postponed.
 */
async function reboot(
  setup: HostSetup,
  host: FleetHost,
  wish: TurnRequest
): Promise<'turn' | 'free' | Exclude<Visit, boolean>> {
  const remote = remoteOf(host)
  const isForced = setup.options.force === true
  const before = await remote.readBootId()
  setup.say(host, isForced ? 'rebooting' : 'rebooting when it is its turn')
  const request = isForced ? remote.reboot() : takeTurn(setup, host, 'reboot', wish)
  // The reboot may cut the connection before the result arrives.
  const result = await request.catch(toUnreachable)
  const turn = result instanceof Refusal ? undefined : result
  if (turn?.outcome === 'leader') return { leaderOf: turn.service }
  const obstacle = await setup.steps.waitUntilClear(setup.options.for, async () => {
    await remote.ssh.awaitRetry()
    // While a host shuts down or starts, a login may be accepted and then fail.
    const now = await remote.readBootId().catch(toRefusal)
    if (now instanceof Refusal) return `${host.name} is not back yet`
    return now === before ? `${host.name} has not gone down yet` : undefined
  })
  if (obstacle !== undefined) throw new Refusal('Unreachable', obstacle)
  return isForced || turn?.basis === 'down' ? 'free' : 'turn'
}
