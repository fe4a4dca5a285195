/**
 * Turns the settings of the `host` commands into edits of a host's configuration file, and decides which edits need a
 * restart of the peer. Settings are checked here, on the operator's machine, so that a mistake changes no host.
 */

import { isDeepStrictEqual } from 'node:util'
import { isNode, type Node } from 'yaml'
import { didYouMean } from '../../../src/did-you-mean.ts'
import { Refusal, UsageRefusal } from '../../../src/errors.ts'
import { advise, option, type Remedy, type RemedyStep, step, upstart } from '../../../src/remedy.ts'
import { quoteWords } from '../../../src/shell-words.ts'
import { parseFile } from '../../peer/config/configuration-file.ts'
import { readConfiguration } from '../../peer/config/configuration-loader.ts'
import { pinnedOf } from '../../peer/config/http-address.ts'
import { refuseToWriteUrl } from '../../peer/config/notify-target.ts'
import { type Configuration, FIELDS, type Field, type FieldName } from '../../peer/config/settings.ts'
import { addressOf } from '../../peer/daemon/reports/listener-use.ts'
import { checkWritable } from '../../peer/processes/volumes/own-directories.ts'
import { findOverlap, LISTENER_FLAGS, type ListenerFlag, type Overlap, valuesOf } from './listener-overlaps.ts'
import { CONFIGURATION_FILE, TICKET_FILE } from './remote-host.ts'

/** New values for some settings. The value undefined removes a setting from the file, which restores its default. */
export type Changes = { [Name in FieldName]?: Configuration[Name] | undefined }

/** These paths cannot be changed, because the command itself puts the peer's key, the root and the ticket there. */
const FIXED: Partial<Record<FieldName, { usual: string; fix: string }>> = {
  data: {
    usual: '/var/lib/upstart-peer/data',
    fix: 'to keep the data on another disk, mount that disk at /var/lib/upstart-peer before you add the host'
  },
  root: { usual: '/etc/upstart-peer/root.json', fix: "omit it; the command copies the fleet's root to the host" },
  ticket: { usual: TICKET_FILE, fix: 'omit it; the command issues the ticket, and "upstart renew" replaces it' }
}
const FIRST_UNPRIVILEGED_PORT = 1024

interface Assignment {
  field: Field
  /** The flags of `upstart-peer` that it stands for. There are none if it restores the default. */
  flags: string[]
  isAddition: boolean
}

function parseAssignment(text: string): Assignment {
  const [, name = '', plus, value] = /^(.*?)(?:(\+?)=(.*))?$/s.exec(text)!
  const refuse = (problem: string, fix?: string): never => {
    // The value is not repeated, because it may be a secret.
    throw new Refusal('Usage', `setting ${name}: ${problem}`, { fix })
  }
  const field = FIELDS.find(
    ({ flag, formerFlag, kind }) => [flag, formerFlag].includes(name) || (kind === 'switch' && `no-${flag}` === name)
  )
  const flags = FIELDS.map(({ flag }) => flag)
  if (field === undefined) return refuse(`upstart-peer has no such setting${didYouMean(name, flags)}`)
  const { flag, kind } = field
  const isAddition = plus === '+'
  if (isAddition && (value === '' || (kind !== 'list' && kind !== 'pairs')))
    refuse('+= adds one value to a list', `write ${flag}=VALUE`)
  if (value === '') return { field, flags: [], isAddition }
  if (kind !== 'switch' && value === undefined) refuse('the value is missing', `write ${flag}=${field.value}`)
  if (kind !== 'switch') return { field, flags: [`--${flag}=${value}`], isAddition }
  if (value !== undefined && (name !== flag || (value !== 'true' && value !== 'false')))
    refuse('this setting is a switch', `write ${flag}=true or ${flag}=false`)
  return { field, flags: [value === 'false' ? `--no-${flag}` : `--${name}`], isAddition }
}

/** The parsed settings of one command. */
export class RequestedSettings {
  /** The values as they were given. An addition holds only the added values. */
  readonly given: Changes
  readonly #additions: ReadonlySet<string>
  /** The settings that concern no listener, as they were written. */
  readonly #otherTexts: readonly string[]

  private constructor(given: Changes, additions: ReadonlySet<string>, otherTexts: readonly string[]) {
    this.given = given
    this.#otherTexts = otherTexts
    this.#additions = additions
  }

  /** @param texts `FLAG=VALUE` sets a value, `FLAG+=VALUE` adds to a list, and `FLAG=` restores the default. @throws Refusal `Usage` */
  static async parse(texts: readonly string[]): Promise<RequestedSettings> {
    const assignments = texts.map(parseAssignment)
    const args = [
      `--data=${FIXED.data!.usual}`,
      `--root=${FIXED.root!.usual}`,
      ...assignments.flatMap(({ flags }) => flags)
    ]
    const { configuration } = (await readConfiguration(args)) as { configuration: Configuration }
    refuseToWriteUrl(configuration.notify)
    const groups = [...Map.groupBy(assignments, ({ field }) => field.name)]
    const given = groups.map(([name, all]) => [
      name,
      all.some(({ flags }) => flags.length > 0) ? configuration[name] : undefined
    ])
    const additions = groups.filter(([, all]) => all.every(({ isAddition }) => isAddition)).map(([name]) => name)
    const otherTexts = texts.filter((_, at) => !LISTENER_FLAGS.some((flag) => flag === assignments[at]!.field.name))
    return new RequestedSettings(Object.fromEntries(given), new Set(additions), otherTexts)
  }

  /** Returns the same request with other values. */
  withValues(given: Changes): RequestedSettings {
    return new RequestedSettings(given, this.#additions, this.#otherTexts)
  }

  has(name: FieldName): boolean {
    return name in this.given
  }

  /**
   * Returns the changes for one host.
   * @param present The host's configuration, or undefined if no release is installed there yet.
   * @throws Refusal `Usage` if a setting cannot work on this host.
   */
  changesFor(host: string, present: Configuration | undefined): Changes {
    this.refuseOverlaps(new Map([[host, present]]), (_, texts) => step(`use these settings: ${quoteWords(texts)}`))
    return this.#resolve(host, present)
  }

  /**
   * @param hosts The configuration of each host, by its name.
   * @param toStep Returns the step that gives some of the hosts these settings in place of the requested ones.
   * @throws Refusal `Usage` if two listeners would overlap on one of the hosts.
   */
  refuseOverlaps(
    hosts: ReadonlyMap<string, Configuration | undefined>,
    toStep: (hosts: string[], texts: string[]) => RemedyStep
  ): void {
    const found = [...hosts].map(([host, present]) => {
      const overlap = findOverlap({ ...present, ...this.#resolve(host, present) }, this.given)
      return { host, overlap }
    })
    const first = found.find(({ overlap }) => overlap !== undefined)
    if (first === undefined) return
    // A list replaces all values, so hosts with different listeners need different commands.
    const offer = (when: string, correct: (overlap: Overlap) => string[] | undefined): Remedy => {
      const corrected = found.map(({ host, overlap }) => ({ host, texts: overlap ? correct(overlap) : this.#write() }))
      if (corrected.some(({ texts }) => texts === undefined)) return []
      const alike = [...Map.groupBy(corrected, ({ texts }) => quoteWords(texts!)).values()]
      const steps = alike.map((some) =>
        toStep(
          some.map(({ host }) => host),
          some[0]!.texts!
        )
      )
      return [option('repair', when, ...steps)]
    }
    const { present, added } = first.overlap!
    const fix = [
      ...offer(`to close ${present}`, ({ replacing }) => replacing && this.#write(replacing)),
      ...offer('to keep both, on different ports', ({ moved }) => moved && this.#write(undefined, moved))
    ]
    throw new Refusal('Usage', `${added} overlaps ${present} on ${first.host}, so the peer could not open both`, {
      fix: fix.length > 0 ? fix : 'choose another address'
    })
  }

  /** Writes the request as the words of a command, with the corrections of an `Overlap`. */
  #write(replacing?: Overlap['replacing'], moved?: Overlap['moved']): string[] {
    const writeFlag = (flag: ListenerFlag): string[] => {
      const complete = replacing?.get(flag)
      const values = complete ?? valuesOf(this.given, flag).map((value) => moved?.get(`${flag}=${value}`) ?? value)
      const operator = complete === undefined && this.#additions.has(flag) ? '+=' : '='
      return values.length === 0 ? [`${flag}=`] : values.map((value) => flag + operator + value)
    }
    return [...LISTENER_FLAGS.filter((flag) => this.has(flag)).flatMap(writeFlag), ...this.#otherTexts]
  }

  #resolve(host: string, present: Configuration | undefined): Changes {
    const changes: Record<string, unknown> = {}
    for (const [name, value] of Object.entries(this.given) as [FieldName, unknown][]) {
      const { flag } = fieldOf(name)
      const fixed = FIXED[name]
      if (fixed !== undefined && value !== (present?.[name] ?? fixed.usual))
        throw new Refusal('Usage', `setting ${flag}: this path cannot be changed on ${host}`, { fix: fixed.fix })
      if (present !== undefined && !(name in present) && value !== undefined)
        throw new UsageRefusal('PeerTooOld', `setting ${flag}: the release on ${host} does not have this setting`, {
          fix: advise('repair', 'update the host first', upstart`host update ${host}`)
        })
      changes[name] = this.#additions.has(name) ? merge(present?.[name], value) : value
    }
    checkWritable((changes as Changes).allow ?? [], present === undefined ? [] : [present.data], 'setting allow')
    return changes
  }
}

const fieldOf = (name: string): Field => FIELDS.find((field) => field.name === name)!

const merge = (present: unknown, added: unknown): unknown =>
  Array.isArray(added)
    ? [...new Set([...((present ?? []) as unknown[]), ...added])]
    : { ...(present as object), ...(added as object) }

export const listenersOf = ({ proxy = [], gateway = [] }: Changes): string[] => [...proxy, ...gateway]

export const withDefaults = (changes: Changes): Partial<Configuration> =>
  Object.fromEntries(
    FIELDS.filter(({ name }) => name in changes).map((field) => [field.name, changes[field.name] ?? field.default])
  )

/** Returns the settings whose values differ from the present ones. */
export const listChanged = (changes: Changes, present: Configuration): Field[] =>
  (Object.keys(changes) as FieldName[])
    .map(fieldOf)
    .filter(({ name, default: usual }) => name in present && !isDeepStrictEqual(changes[name] ?? usual, present[name]))

/** Returns whether a running peer has to restart for the changes to take effect. */
export function needsRestart(changes: Changes, present: Configuration): boolean {
  const isReloaded = ({ name }: Field): boolean => {
    // A peer that has joined needs these addresses only when it starts again.
    if (name === 'bootstrap') return true
    // A process that is running keeps its permissions, so only a restart takes one away.
    if (name === 'allow') return present.allow.every((one) => changes.allow?.includes(one))
    return ['labels', 'proxy', 'gateway', 'ignoreOpenBy', 'mayBeOffMs'].includes(name)
  }
  // Only root can bind a privileged port, which the unit does before it starts the peer.
  const open = new Set(listenersOf(present).map(addressOf))
  const needsRoot = (listener: string): boolean => {
    const { place } = pinnedOf(listener)!
    return 'port' in place && place.port > 0 && place.port < FIRST_UNPRIVILEGED_PORT && !open.has(addressOf(listener))
  }
  return !listChanged(changes, present).every(isReloaded) || listenersOf(changes).some(needsRoot)
}

/** Applies changes to a configuration file, and keeps its comments. @returns The new contents, or undefined if no value changes. */
export function editConfiguration(contents: Buffer, changes: Changes): string | undefined {
  const { document, values } = parseFile(CONFIGURATION_FILE, contents)
  const differing = Object.entries(changes).filter(([name, value]) => !isDeepStrictEqual(values[name], value))
  if (differing.length === 0) return undefined
  for (const [name, value] of differing) {
    const before = document.get(name, true)
    const after = document.createNode(value, { flow: true }) as Node
    if (isNode(before)) after.comment = before.comment ?? null
    if (value === undefined) document.delete(name)
    else document.set(name, after)
  }
  return document.toString({ lineWidth: 0, flowCollectionPadding: false })
}
