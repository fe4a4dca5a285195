/** Checks that a peer has opened the listeners that a command has set. */
import { Refusal } from '../../../../src/errors.ts'
import { advise, upstart } from '../../../../src/remedy.ts'
import { pinnedOf } from '../../../config/http-address.ts'
import { addressOf } from '../../../daemon/reports/listener-use.ts'
import type { FleetHost } from '../../../fleet/context-file.ts'
import { listenersOf } from '../../../fleet/host-settings.ts'
import { findRemovedName } from '../../../operator/rollout/upgrade-end.ts'
import type { Status } from '../../../operator/status/status.ts'
import type { HostSetup } from './host-setup.ts'

/** Waits until a peer has opened the listeners that the command sets. @throws Refusal if it cannot open one of them. */
export async function awaitListeners(setup: HostSetup, host: FleetHost): Promise<void> {
  const wanted = listenersOf(setup.settings.given)
  if (wanted.length === 0) return
  const status = await setup.steps.pollStatus(host, setup.options.for, (one) => findUnopened(host.name, one, wanted))
  setup.notes.push(...judgeListeners(host.name, status, wanted))
}

/** A peer keeps the listener of a removed service closed, and reports nothing about it. */
export const isOfRemoved = (status: Status, listener: string): boolean =>
  findRemovedName(status, [pinnedOf(listener)!.class]) !== undefined

/** Returns an obstacle unless the peer that has sent the status reports all of these listeners. */
export function findUnopened(host: string, status: Status, wanted: readonly string[]): string | undefined {
  const { listeners, reportsAll } = status.peers.find(({ self }) => self)!
  // Earlier releases do not report their listeners.
  if (listeners === undefined || reportsAll !== true) return undefined
  const isReported = (text: string): boolean => {
    const { class: name, version } = pinnedOf(text)!
    return listeners.some(
      (one) => one.class === name && one.version === (version ?? one.version) && one.address === addressOf(text)
    )
  }
  return wanted.every((text) => isReported(text) || isOfRemoved(status, text))
    ? undefined
    : `${host} is still opening its listeners`
}

/**
 * Returns the notes about a peer's listeners.
 * @param status the peer's status, or the obstacle at the end of the wait for it
 * @throws Refusal if one of the listeners does not work
 */
export function judgeListeners(host: string, status: Status | string, wanted: readonly string[]): string[] {
  if (typeof status === 'string')
    throw new Refusal('HostFailed', status, { fix: advise('inspect', 'find the cause', upstart`explain ${host}`) })
  const closed = wanted
    .filter((text) => isOfRemoved(status, text))
    .map((text) => `${host}: the listener ${text} stays closed, because its service has been removed`)
  const faulty = (status.problems ?? [])
    .filter(({ value }) => wanted.includes(value))
    .map(({ value, grade, cause, fix }) => {
      if (grade === 'bad') throw new Refusal('HostFailed', `${host}: the listener ${value}: ${cause}`, { fix })
      return `${host}: the listener ${value}: ${cause}`
    })
  return [...closed, ...faulty]
}
