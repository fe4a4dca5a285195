/** Checks the listeners that a command sets, before it changes a host and once the peer has opened them. */
import { didYouMean } from '../../../src/did-you-mean.ts'
import { Refusal } from '../../../src/errors.ts'
import { advise, upstart } from '../../../src/remedy.ts'
import { pinnedOf } from '../../peer/config/http-address.ts'
import { addressOf } from '../../peer/daemon/reports/listener-use.ts'
import type { Status } from '../../peer/status/report/status.ts'
import { findRemovedName } from '../../peer/status/rollout/upgrade-end.ts'
import { listenersOf } from '../../platform/hosts/host-settings.ts'
import type { FleetHost } from '../context/context-file.ts'
import type { HostSetup } from './host-setup.ts'

const listVersions = ({ log }: Status, name: string): Status['log'] =>
  log.filter(({ classes }) => classes.some((one) => one.name === name))

/** Whether the service or the version of a listener has yet to be deployed. */
function isEarly(status: Status, listener: string): boolean {
  const { class: name, version } = pinnedOf(listener)!
  return version === undefined ? listVersions(status, name).length === 0 : version > status.head.version
}

/** @throws Refusal if no later deployment can make a listener work */
function checkListener(status: Status, listener: string): void {
  // The status lists only the versions before a fork.
  if (status.fork.length > 0) return
  if (isEarly(status, listener) || isOfRemoved(status, listener)) return
  const { class: name, version } = pinnedOf(listener)!
  const versions = listVersions(status, name)
  const usable = versions.slice(versions.findLastIndex(({ retired }) => retired) + 1).map((one) => one.version)
  const wanted = version ?? versions[0]!.version
  if (usable.includes(wanted)) return
  const obstacle = versions.some((one) => one.version === wanted) ? 'is retired' : `does not contain ${name}`
  const next = `${name}@${status.head.version + 1} to wait for the next version`
  throw new Refusal(
    'Usage',
    `no host was changed, because the listener ${listener} needs version ${wanted}, which ${obstacle}`,
    {
      fix: usable.length === 0 ? `correct the name, or write ${next}` : `write ${name}@${usable.at(-1)}, or ${next}`
    }
  )
}

/** Checks the listeners that the command sets against the first peer that responds. Settings can be changed while all are down. */
export async function checkListeners({ settings, steps, context }: HostSetup): Promise<void> {
  const wanted = listenersOf(settings.given)
  if (wanted.length === 0 || context.hosts.length === 0) return
  const status = await steps.statusAt(context.hosts.map(({ address }) => address))
  if (status instanceof Refusal) return
  for (const listener of wanted) checkListener(status, listener)
}

function describeEarly(status: Status, listener: string): string {
  const { class: name, version } = pinnedOf(listener)!
  const known = status.log.flatMap(({ classes }) => classes.map((one) => one.name))
  const awaited = version === undefined ? name : `version ${version} of ${name}`
  const hint = known.includes(name) ? '' : didYouMean(name, known)
  return `the listener ${listener} waits until ${awaited} is deployed${hint}`
}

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

/** Until an adoption, the port belongs to the original service. */
export const awaitsAdoption = ({ problems = [] }: Status, listener: string): boolean =>
  problems.some(({ source, value }) => source === '--adopt' && value === pinnedOf(listener)!.class)

/** Returns an obstacle unless the peer that has sent the status reports all of these listeners. */
export function findUnopened(host: string, status: Status, wanted: readonly string[]): string | undefined {
  const { listeners, reportsAll } = status.peers.find(({ self }) => self)!
  // An annex that has overflowed may lack some listeners.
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
    throw new Refusal('HostFailed', `the settings are saved, but ${status}`, {
      fix: advise('inspect', 'find the cause', upstart`explain ${host}`)
    })
  const closed = wanted
    .filter((text) => isOfRemoved(status, text))
    .map((text) => `${host}: the listener ${text} stays closed, because its service has been removed`)
  const unadopted = wanted
    .filter((text) => awaitsAdoption(status, text))
    .map((text) => `${host}: the listener ${text} stays closed until "upstart adopt" has copied the data`)
  // Before the first deployment, it goes without saying that listeners wait.
  const early = status.log.length === 0 ? [] : wanted.filter((text) => isEarly(status, text))
  const faulty = (status.problems ?? [])
    .filter(({ value, fault }) => !(fault?.kind === 'listener' && early.includes(value)))
    .filter(({ value }) => wanted.includes(value))
    .map(({ value, grade, cause, fix }) => {
      if (grade === 'bad')
        throw new Refusal(
          'HostFailed',
          `${host} has saved the listener ${value}, and keeps trying to open it: ${cause}`,
          { fix }
        )
      return `${host}: the listener ${value}: ${cause}`
    })
  return [...closed, ...unadopted, ...early.map((text) => `${host}: ${describeEarly(status, text)}`), ...faulty]
}
