/**
 * Monitors a running peer's settings. It reports settings that do not work, and applies changes to the configuration and ticket
 * files (SPEC J9).
 */

import { readFile } from 'node:fs/promises'
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import type { Event } from '../../../../src/overlay/protocol/events.ts'
import type { PeerRecord } from '../../../../src/overlay/protocol/record.ts'
import { checkTicket } from '../../../../src/trust/ticket.ts'
import { openTrust } from '../../../../src/trust/trust.ts'
import { repeat } from '../../../base/os/repeating.ts'
import type { ConfigurationSource, ConfigurationWatch } from '../../config/configuration-watch.ts'
import { type Check, type Problem, type SettingProblem, SettingProblems } from '../../config/setting-problems.ts'
import { type Configuration, FIELDS, type FieldName, type Sources } from '../../config/settings.ts'
import type { Gateway } from '../../gateway/gateway.ts'
import type { Host } from '../../process-protocol/host.ts'
import type { Sandbox } from '../../processes/sandbox.ts'
import type { HostVolumes } from '../../processes/volumes/host-volumes.ts'
import type { Listening } from '../joining/default-listen-address.ts'
import type { Bootstrap, Joining } from '../joining/joining.ts'
import type { TicketFile } from '../joining/own-ticket.ts'
import {
  classProblems,
  closedListenerProblem,
  groupProblems,
  listenerProblems,
  needProblems,
  overwriteProblems,
  pathProblems,
  sandboxProblems,
  ticketProblem
} from './setting-checks.ts'

export interface SettingsMonitorInit {
  /** `sources` holds the origin of each value. It is undefined in a program that embeds a peer. */
  options: Configuration & { sources?: Sources; log: Logger }
  core: PeerQueries
  bootstrap: Pick<Bootstrap, 'tick' | 'problems' | 'configure'>
  joining: Pick<Joining, 'refusing'>
  listening: Pick<Listening, 'problems'>
  sandbox: Sandbox
  host: Pick<Host, 'allow'>
  volumes: Pick<HostVolumes, 'allow'>
  /** Undefined in an open fleet. */
  TicketFile: typeof TicketFile | undefined
  post(event: Event): void
  /** Returns the current time in milliseconds. */
  now(): number
}

/** Returns the name by which the user knows a setting: a flag, an environment variable, a line in a file, or a `createPeer` option. */
export function sourceOf(sources: Sources | undefined, field: FieldName): string {
  // The daemon always records at least where its root setting came from. If there are no sources, the peer must be embedded,
  // and the user knows the setting by its option name.
  if (sources === undefined || sources.size === 0) return field
  return sources.get(field) ?? `--${FIELDS.find(({ name }) => name === field)!.flag}`
}

type FollowedSettings = Pick<Configuration, 'gateway' | 'proxy' | 'allow' | 'ignoreOpenBy' | 'mayBeOffMs' | 'labels'>

export class SettingsMonitor {
  readonly #init: SettingsMonitorInit
  readonly #problems: SettingProblems
  readonly #ticket: TicketFile | null
  #endTicks: (() => void) | undefined
  #file: ConfigurationWatch | undefined
  /** The current values of the settings that can be reloaded from the configuration file. */
  #followed: FollowedSettings

  constructor(init: SettingsMonitorInit) {
    this.#init = init
    this.#followed = init.options
    const { options, core, TicketFile, post, now } = init
    const own = core.admission.own?.text
    const renewed = (ticket: string): void =>
      void readRoots(options.root).then((roots) => post({ type: 'ticket', ticket, roots }))
    this.#ticket =
      options.ticket === null || own === undefined || TicketFile === undefined
        ? null
        : new TicketFile(options.ticket, own, renewed)
    this.#problems = new SettingProblems({ directory: options.data, log: options.log, now })
    this.#addChecks()
  }

  get followed(): FollowedSettings {
    return this.#followed
  }

  /** Called when the peer starts to take part in its fleet. */
  start(): void {
    this.#ticket?.watch()
    this.#endTicks = repeat(this.#init.options.reportIntervalMs, () => {
      this.#init.bootstrap.tick()
      this.problems()
    })
  }

  /** Reports `--gateway` and `--proxy` listeners that are waiting for their port. */
  watchPorts(waiting: Gateway['closed']): void {
    this.#problems.add(() =>
      waiting().map(({ flag, text, refusal }) =>
        closedListenerProblem(this.#init.core, this.#sourceOf(flag), text, refusal)
      )
    )
  }

  /** Watches the configuration file. @param onChange applies the settings that can change while the peer is running */
  async watchFile(
    source: ConfigurationSource,
    onChange: (configuration: Configuration) => Promise<void>
  ): Promise<void> {
    const { ConfigurationWatch } = await import('../../config/configuration-watch.ts')
    this.#file = new ConfigurationWatch(source, async (configuration) => {
      this.#applyLabels(configuration)
      this.#followed = configuration
      // Update the host first, because the core may immediately start work that was waiting for this permission.
      this.#init.host.allow?.(configuration.allow)
      this.#init.volumes.allow(configuration.allow)
      this.#init.post({ type: 'allow', allowed: configuration.allow })
      this.#init.bootstrap.configure(configuration.bootstrap)
      await onChange(configuration)
      this.problems()
    })
    this.#problems.add(() => this.#file?.problems() ?? [])
  }

  /** @throws Refusal if the ticket forbids a label, because the other peers would then refuse this peer's record */
  #applyLabels({ labels }: Configuration): void {
    if (isDeepStrictEqual(labels, this.#followed.labels)) return
    const { core, post } = this.#init
    const ticket = core.admission.own
    if (ticket != null) checkTicket(ticket, { peer: core.id, labels, objects: [] })
    post({ type: 'labels', labels: { ...ticket?.labels, ...labels } })
  }

  /** Adds a check from another component. Its problems are reported together with the settings problems. */
  add(check: Check): void {
    this.#problems.add(check)
  }

  problems(): SettingProblem[] {
    return this.#problems.poll()
  }

  close(): void {
    this.#endTicks?.()
    this.#file?.close()
    this.#ticket?.close()
  }

  #sourceOf(field: FieldName): string {
    return sourceOf(this.#init.options.sources, field)
  }

  #addChecks(): void {
    const { core, options, bootstrap, listening, sandbox } = this.#init
    this.#problems.add(() => bootstrap.problems().map((one) => ({ ...one, fault: { kind: 'bootstrap' } })))
    this.#problems.add(() => this.#ticketProblems())
    this.#problems.add(() => pathProblems(this.#sourceOf('allow'), this.#followed.allow))
    // Add this check second, because the last problem reported for a path wins, and only this check knows which class needs the
    // path.
    this.#problems.add(() => needProblems(core, this.#sourceOf('allow'), this.#followed.allow, sandbox.bwrap !== null))
    this.#problems.add(() => classProblems(core, this.#sourceOf('classes'), options.classes ?? []))
    this.#problems.add(() => groupProblems(core, this.#sourceOf('group'), options.group))
    this.#problems.add(() => listenerProblems(core, this.#sourceOf('gateway'), this.#followed.gateway))
    this.#problems.add(() => listenerProblems(core, this.#sourceOf('proxy'), this.#followed.proxy))
    this.#problems.add(() =>
      overwriteProblems(this.#sourceOf('overwriteForwardedFor'), options.overwriteForwardedFor, this.#followed.proxy)
    )
    this.#problems.add(() => sandboxProblems(this.#sourceOf('sandbox'), options.sandbox, sandbox))
    this.#problems.add(() => listening.problems(this.#sourceOf('listen'), recordsOfOthers(core)))
  }

  #ticketProblems(): Problem[] {
    if (this.#ticket === null) return []
    const { core, options, joining, now } = this.#init
    const problem = ticketProblem(core, now(), this.#ticket.content, joining.refusing())
    if (problem === undefined) return []
    const fault = { kind: 'setting', fields: { isTicket: true } }
    return [{ source: this.#sourceOf('ticket'), value: options.ticket ?? '', fault, ...problem }]
  }
}

/** Returns the roots in the root file, which may have been replaced along with the ticket. An embedded peer may have no such file. */
const readRoots = (path: string): Promise<Uint8Array[]> =>
  readFile(path)
    .then((file) => openTrust(file).roots.map(({ bytes }) => bytes))
    .catch(() => [])

function* recordsOfOthers({ view, id }: PeerQueries): Iterable<PeerRecord> {
  for (const { record } of view.all()) if (record.peer !== id) yield record
}
