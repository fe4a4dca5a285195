/**
 * The settings of a peer. The flags, help text, environment variables and configuration file keys are all derived from this
 * schema, so adding a setting takes one entry here.
 */

import { isIP } from 'node:net'
import { homedir } from 'node:os'
import { z } from 'zod'
import { groupSchema, MAX_LABELS, nameSchema, peerNameSchema } from '../../../src/names.ts'
import { MAX_MAY_BE_OFF_MS } from '../../../src/overlay/protocol/annex.ts'
import { DURATION_FORM, formatDuration, parseDuration } from '../../../src/schedule/duration.ts'
import { type DailyWindow, dailyWindow, windowError } from '../../../src/schedule/window.ts'
import { listWritable } from '../../../src/upgrade/application/volumes.ts'
import { MAX_CLASSES } from '../../../src/upgrade/manifest.ts'
import { filePathSchema, NETWORK, OUTSIDE_NETWORK, volumeDirectorySchema } from '../../../src/upgrade/permissions.ts'
import { DEFAULT_KEPT_RELEASES, MAX_KEPT_RELEASES } from '../../../src/upgrade/standing/kept-releases.ts'
import { LISTENER_FORM, limitProblem, pinnedOf, placeOf } from './http-address.ts'
import { AREAS, LEVELS, levelsOf } from './log-levels.ts'
import { isNotifyTarget, MAX_URL_LENGTH, NOTIFY_FORMATS } from './notify-target.ts'

const HOURS_FORM = '22:00-06:00, or with a time zone 22:00-06:00 Europe/Berlin'

/** Parses the `uploadHours` setting, or returns undefined if it is malformed. The default time zone is that of the host. */
export function uploadHoursOf(text: string): DailyWindow | undefined {
  const [hours = '', zone, ...more] = text.trim().split(/\s+/)
  const window = dailyWindow(hours, zone ?? new Intl.DateTimeFormat().resolvedOptions().timeZone)
  return window === undefined || more.length > 0 || windowError(window) !== undefined ? undefined : window
}

/** The documentation of a setting, for the help text and docs/reference/configuration.md. */
export interface FieldHelp {
  /** The placeholder for the value. Boolean flags have no placeholder. */
  value?: string
  about: string
  /** What null or an empty list means for this setting. */
  otherwise?: string
  /** The name of the flag. @default the field name in kebab case, without its unit suffix */
  flag?: string
  /** The flag of a list in earlier releases. Stored units and environment files may have it or its variable, so both still work. */
  formerFlag?: string
  /** The environment variable that `upstart` uses for the same value. The peer uses it only if no other source sets the value. */
  shared?: string
  /** Whether the value may be a secret, which error messages must not quote. @default false */
  isSecret?: boolean
}

export const fieldHelp = z.registry<FieldHelp>()

/** This checks only the syntax. The network layer rejects addresses that it cannot use. */
const addressOf = (longest: number) =>
  z
    .string()
    .max(longest, `the address must have at most ${longest} characters`)
    .refine((text) => text.startsWith('/'), {
      error: ({ input }) => {
        const [, host, port] = /^([\w.-]+):(\d{1,5})$/.exec(String(input)) ?? []
        if (host === undefined) return 'the address must be a multiaddr, such as /ip4/127.0.0.1/tcp/4001'
        return `the address must be a multiaddr; write /${isIP(host) === 4 ? 'ip4' : 'dns4'}/${host}/tcp/${port}`
      }
    })
    .refine((text) => Number(/\/tcp\/(\d+)/.exec(text)?.[1] ?? 0) < 65_536, 'the port must be a number from 0 to 65535')
const address = addressOf(200)

/** An address in a peer's record is limited to 200 characters, including the peer ID that is appended to it. */
const MAX_ANNOUNCED = 140
const announced = addressOf(MAX_ANNOUNCED)
  .regex(/^\/(ip[46]|dns[46]?)\/[^/]+\/tcp\/[1-9]\d*(\/p2p\/\w+)?$/, 'write /ip4/HOST/tcp/PORT or /dns4/NAME/tcp/PORT')
  .refine((text) => {
    const [, kind = '', host = ''] = text.split('/')
    return !kind.startsWith('ip') || (isIP(host) === Number(kind.at(-1)) && !/^[0:.]+$/.test(host))
  }, 'other peers dial this address, so it must identify one host and cannot be a wildcard')

const MAX_KIB = 2 ** 30

const wholeNumber = (least: number, most: number, unit: string) =>
  z.int(`must be a whole number of ${unit} from ${least} to ${most}`).min(least).max(most)

const listOf = <Item extends z.ZodType>(item: Item, most: number) =>
  z.array(item).max(most, `at most ${most} values are allowed`)

/** A schema for a client listener address. A port or a socket path beyond its limit gets a specific error message. */
const connectable = (isWellFormed: (text: string) => boolean, form: string) =>
  z.string().refine(isWellFormed, { error: ({ input }) => limitProblem(String(input)) ?? `write ${form}` })

/** Creates a new schema for each field, because help texts are registered per schema instance. */
const pinned = () =>
  listOf(
    connectable((text) => pinnedOf(text) !== undefined, LISTENER_FORM),
    32
  ).default([])

const hostNames = () =>
  listOf(
    z
      .string()
      .max(253, 'a host name must have at most 253 characters')
      .regex(/^[\w.-]+$/, 'must be a host name without a port')
      .toLowerCase(),
    64
  ).default([])

/** Parses a duration with a unit, such as 5m. A number without a unit is in milliseconds. */
const readDuration = (given: unknown): unknown =>
  typeof given === 'string' ? (parseDuration(given) ?? Number(given || Number.NaN)) : given
const durationBetween = (shortestMs: number, longestMs: number) =>
  z
    .int(`write ${DURATION_FORM}`)
    .min(shortestMs, `must be at least ${formatDuration(shortestMs)}; a number without a unit is in milliseconds`)
    .max(longestMs, `must be at most ${formatDuration(longestMs)}`)
const duration = (shortestMs: number, longestMs: number) =>
  z.preprocess(readDuration, durationBetween(shortestMs, longestMs).nullable())

/**
 * A schema for a local path. A leading tilde is rejected, because only shells expand it. In a file or a variable, the tilde
 * would refer to a directory named "~".
 */
const path = (message: string) =>
  z
    .string(message)
    .min(1, message)
    .max(4095, 'a path must have at most 4095 characters')
    .refine((text) => !/^~(\/|$)/.test(text), {
      error: ({ input }) => `"~" is expanded only by a shell; write ${homedir()}${String(input).slice(1)}`
    })

/** A label value must be a string. The error suggests quotes, because YAML would read 7 as a number, and 1.10 as 1.1. */
const labelValue = z
  .string({ error: ({ input }) => `a label must be a string, not a ${typeof input}; write it in quotes: "${input}"` })
  .max(64, 'the value of a label must have at most 64 characters')

function isAllowable(what: string): boolean {
  if (what === NETWORK || what === OUTSIDE_NETWORK) return true
  const [directory] = listWritable([what])
  return (directory === undefined ? filePathSchema.safeParse(what) : volumeDirectorySchema.safeParse(directory)).success
}

export const configurationSchema = z.strictObject({
  data: path('specify a directory that only this peer uses').register(fieldHelp, {
    value: 'DIR',
    about:
      "directory for this peer's keys, upgrade log, bundles and state; it is created with mode 0700 and must not be shared",
    shared: 'UPSTART_DATA'
  }),
  root: path('specify the root.json of the fleet, which "upstart root new" creates').register(fieldHelp, {
    value: 'FILE',
    about: 'root.json of the fleet, created by "upstart root new"',
    shared: 'UPSTART_ROOT'
  }),
  /** If this is null, `Listening` chooses the addresses. */
  listen: listOf(address, 8).nullable().default(null).register(fieldHelp, {
    value: 'ADDR',
    about: 'multiaddr of this host to listen on',
    otherwise:
      '/ip4/127.0.0.1/tcp/0; in a private fleet with a --bootstrap on another host, the local address that routes to that host'
  }),
  announce: listOf(announced, 8).default([]).register(fieldHelp, {
    value: 'ADDR',
    about:
      'multiaddr at which other peers reach this peer, if it is not a local address, such as a forwarded port, a load balancer or a DNS name',
    otherwise: 'the addresses it listens on'
  }),
  bootstrap: listOf(address.regex(/\/p2p\/[A-Za-z0-9]+$/, 'the address must end in /p2p/PEER'), 64)
    .default([])
    .register(fieldHelp, { value: 'ADDR', about: 'multiaddr of a peer of the fleet, ending in /p2p/PEER' }),
  joinTimeoutMs: duration(1_000, 7 * 24 * 3_600_000)
    .default(null)
    .register(fieldHelp, {
      value: 'DURATION',
      about:
        'exit with code 3 if the peer has not joined its fleet within this time, such as 10m; the limit does not apply to a peer that has joined before',
      otherwise: 'no limit'
    }),
  mdns: z.boolean('write true or false').nullable().default(null).register(fieldHelp, {
    about: 'find peers of the fleet on the local network by multicast DNS, and announce this peer',
    otherwise: 'on if a --listen address is not loopback'
  }),
  name: peerNameSchema.nullable().default(null).register(fieldHelp, {
    value: 'NAME',
    about: 'name of this peer in "upstart status" and in command arguments',
    otherwise: "the host's name"
  }),
  group: groupSchema.nullable().default(null).register(fieldHelp, {
    value: 'NAME',
    about: 'group that this peer belongs to, usually a set of replicas'
  }),
  labels: z
    .record(z.string().min(1).max(64), labelValue, {
      error: ({ code }) => (code === 'invalid_key' ? 'the name of a label must have 1 to 64 characters' : undefined)
    })
    .refine((labels) => Object.keys(labels).length <= MAX_LABELS, `at most ${MAX_LABELS} labels are allowed`)
    .default({})
    .register(fieldHelp, { flag: 'label', value: 'K=V', about: 'label that schedules use to select peers' }),
  classes: listOf(nameSchema, MAX_CLASSES).nullable().default(null).register(fieldHelp, {
    flag: 'service',
    formerFlag: 'class',
    value: 'NAME',
    about: 'host only this service',
    otherwise: 'every service of the fleet'
  }),
  adopt: listOf(nameSchema, MAX_CLASSES).default([]).register(fieldHelp, {
    value: 'NAME',
    about:
      'start this service with the data that it already has on this host; the peer waits until "upstart adopt" has copied the data',
    otherwise: 'services start without data'
  }),
  /** This is null in an open fleet. */
  ticket: path('specify the file that "upstart admit" wrote').nullable().default(null).register(fieldHelp, {
    value: 'FILE',
    about:
      'ticket that admits this peer to a private fleet, created by "upstart admit"; the file is reloaded when it changes'
  }),
  sandbox: z
    .enum(['auto', 'bwrap', 'none'], 'must be auto, bwrap or none')
    .nullable()
    .default(null)
    .register(fieldHelp, {
      value: 'auto|bwrap|none',
      about:
        'how hosted processes are confined; if bubblewrap does not work, auto runs code unconfined, and bwrap refuses to start',
      otherwise: 'bubblewrap; without it, the peer keeps serving but installs no version'
    }),
  allow: listOf(
    z
      .string()
      .refine(
        isAllowable,
        'must be network, outside-network, PATH or write:PATH, with an absolute path of at most 200 characters that has no ".", ".." or trailing slash'
      ),
    64
  )
    .default([])
    .register(fieldHelp, {
      value: 'network|outside-network|PATH|write:PATH',
      about:
        "what sandboxed code may use if its upgrade declares it: the network including this host's loopback, the network without loopback (needs slirp4netns), read access to this absolute path, or this directory as a volume",
      otherwise: 'nothing'
    }),
  ignoreOpenBy: listOf(
    z
      .string()
      .regex(
        /^[^/\0]{1,64}$/,
        'write the name of a program without its directory and with at most 64 characters, or "all"'
      ),
    64
  )
    .default([])
    .register(fieldHelp, {
      value: 'PROGRAM|all',
      about:
        'program, as ps names it, for which a release does not wait although it has a SQLite database of the application open; the program is left with the old file, so its later writes are lost, and it is a problem until it closes that file',
      otherwise: 'a release waits for every process'
    }),
  memoryLimitMib: wholeNumber(32, 1024 * 1024, 'MiB')
    .default(1024)
    .register(fieldHelp, {
      value: 'MIB',
      about: 'resident memory above which a hosted process is killed; this limit does not apply to servers'
    }),
  serverMemoryLimitMib: wholeNumber(32, 64 * 1024 * 1024, 'MiB')
    .nullable()
    .default(null)
    .register(fieldHelp, {
      value: 'MIB',
      about: 'resident memory above which a server or its migration is killed',
      otherwise: 'no limit'
    }),
  portsAddresses: listOf(
    z
      .string()
      .refine(
        (text) => isIP(text) !== 0,
        "use one of this host's IP addresses, 0.0.0.0 for all IPv4 addresses, or :: for all addresses"
      ),
    8
  )
    .default([])
    .register(fieldHelp, {
      flag: 'ports-address',
      value: 'IP',
      about:
        'address at which the peer listens on the "ports" of servers (:: covers IPv4 too, unless an IPv4 address is listed); a server sees every forwarded client as local, so the server must not trust localhost',
      otherwise: 'loopback'
    }),
  cpuLimit: z
    .number('must be a number of CPUs, such as 0.5')
    .min(0.1, 'must be at least 0.1 CPUs')
    .max(1024, 'must be at most 1024 CPUs')
    .nullable()
    .default(null)
    .refine((limit) => limit === null || process.platform === 'linux', 'this setting is supported on Linux only')
    .register(fieldHelp, {
      value: 'CPUS',
      about: 'number of CPUs that a hosted process may use on average, such as 0.5; Linux only',
      otherwise: 'no limit'
    }),
  drainMs: z.preprocess(readDuration, durationBetween(0, 600_000)).default(10_000).register(fieldHelp, {
    value: 'DURATION',
    about: 'how long running calls may continue when their service stops for an upgrade or with the peer, such as 30s',
    otherwise: '10s'
  }),
  keepMs: z
    .preprocess(readDuration, durationBetween(0, 366 * 24 * 3_600_000))
    .default(600_000)
    .register(fieldHelp, {
      value: 'DURATION',
      about: 'how long the peer keeps a bundle that no peer needs any more, such as 1h',
      otherwise: '10m'
    }),
  keepReleases: wholeNumber(0, MAX_KEPT_RELEASES, 'releases').default(DEFAULT_KEPT_RELEASES).register(fieldHelp, {
    value: 'N',
    about:
      'number of good releases of each application whose code is kept for "upstart undo --to", while the disk has room'
  }),
  keepStatesMs: z
    .preprocess(readDuration, durationBetween(3_600_000, 366 * 24 * 3_600_000))
    .default(30 * 24 * 3_600_000)
    .register(fieldHelp, {
      value: 'DURATION',
      about: 'how long the peer keeps the data that an upgrade, a rollback or a recovery has replaced, such as 7d',
      otherwise: '30d'
    }),
  uploadLimitKib: wholeNumber(1, MAX_KIB, 'KiB per second').nullable().default(null).register(fieldHelp, {
    value: 'KIB',
    about: 'maximum rate at which bundles are sent to other peers, in KiB per second',
    otherwise: 'no limit'
  }),
  uploadHours: z
    .string()
    .refine((text) => uploadHoursOf(text) !== undefined, `write ${HOURS_FORM}`)
    .nullable()
    .default(null)
    .register(fieldHelp, {
      value: 'HH:MM-HH:MM',
      about:
        "send bundles to other peers only during these hours, in the host's time zone unless you add a zone; this does not delay versions that replace a faulty version, or peers that have no version yet",
      otherwise: 'at any time'
    }),
  /** If this is null, the peer relays for all members in a private fleet, and only for its own group in an open fleet. */
  relay: z.boolean('write true or false').nullable().default(null).register(fieldHelp, {
    about:
      "relay between members that cannot reach each other directly; if enabled in an open fleet, the peer relays for any peer that knows the fleet's hash",
    otherwise: "on in a private fleet; in an open fleet, only within this peer's group"
  }),
  relayLimitKib: wholeNumber(1, MAX_KIB, 'KiB per second').default(8192).register(fieldHelp, {
    value: 'KIB',
    about: 'limit on the total traffic that this peer relays, in KiB per second'
  }),
  bundleQuotaMib: wholeNumber(1, MAX_KIB, 'MiB').default(16_384).register(fieldHelp, {
    value: 'MIB',
    about: 'disk space for bundles; bundles that only other peers need are removed first'
  }),
  http: connectable((text) => placeOf(text) !== undefined, 'HOST:PORT, unix:PATH or off')
    .default('127.0.0.1:0')
    .register(fieldHelp, {
      value: 'WHERE',
      about:
        'address of the dashboard, metrics and health checks of this peer, as HOST:PORT, unix:PATH or off; with port 0, the peer selects a free port and prints it in the first line of output'
    }),
  notify: z
    .string()
    .refine(
      isNotifyTarget,
      `write an http or https URL of at most ${MAX_URL_LENGTH} characters, or the absolute path of a file that contains the URL`
    )
    .nullable()
    .default(null)
    .register(fieldHelp, {
      value: 'URL|FILE',
      about:
        'post JSON to this URL when a problem begins or ends, and when a roll-out ends; to keep the URL secret, give the absolute path of a file that contains it',
      otherwise: 'no notifications',
      isSecret: true
    }),
  notifyFormat: z
    .enum(NOTIFY_FORMATS, `must be one of ${NOTIFY_FORMATS.join(', ')}`)
    .default('auto')
    .register(fieldHelp, {
      value: 'FORMAT',
      about: `the format of notifications: ${NOTIFY_FORMATS.slice(1).join(', ')}; auto recognises a chat service by its URL, and otherwise sends json`
    }),
  mayBeOffMs: duration(60_000, MAX_MAY_BE_OFF_MS).default(null).register(fieldHelp, {
    value: 'DURATION',
    about:
      'how long this host may be offline before that is a problem, such as 3d; permits and quorums still count it as down',
    otherwise: 'any absence is a problem'
  }),
  /** The interval cannot exceed 10 s, because other peers report this peer as lost unless it refutes their claims in time. */
  reportIntervalMs: z.preprocess(readDuration, durationBetween(100, 10_000)).default(10_000).register(fieldHelp, {
    value: 'DURATION',
    about:
      'how often the peer checks its disk and its settings and reports changes to the fleet, from 100ms to 10s; a shorter interval shows problems sooner, but uses more CPU time',
    otherwise: '10s'
  }),
  libp2pMetrics: z.boolean('write true or false').default(false).register(fieldHelp, {
    about: "add libp2p's metrics to /metrics; this makes startup slightly slower"
  }),
  gateway: pinned().register(fieldHelp, {
    value: 'SERVICE[@VERSION]=WHERE',
    about: `HOST:PORT or unix:PATH at which local programs call the methods of SERVICE at VERSION (by default its first) over HTTP`
  }),
  proxy: pinned().register(fieldHelp, {
    value: 'SERVICE[@VERSION]=WHERE',
    about: `HOST:PORT or unix:PATH at which clients send plain HTTP requests to SERVICE at VERSION (by default its first)`
  }),
  allowedHosts: hostNames().register(fieldHelp, {
    flag: 'allowed-host',
    value: 'NAME',
    about: 'DNS name by which clients may address --gateway, --http, and a --proxy on loopback',
    otherwise: 'only localhost and IP addresses'
  }),
  proxyNames: hostNames().register(fieldHelp, {
    flag: 'proxy-name',
    value: 'NAME',
    about: 'earlier name of --allowed-host'
  }),
  overwriteForwardedFor: listOf(
    connectable(
      (text) => nameSchema.safeParse(text).success || placeOf(text) != null,
      'the service or the address of a --proxy'
    ),
    32
  )
    .default([])
    .register(fieldHelp, {
      value: 'SERVICE|WHERE',
      about:
        "service or address of a --proxy that clients reach directly; X-Forwarded-For is set to the client's address, and other headers that name an address are removed",
      otherwise: 'the address of a connection from another host is appended'
    }),
  proxyWaitMs: duration(0, 3_600_000).default(null).register(fieldHelp, {
    value: 'DURATION',
    about:
      'how long requests to a --proxy and connections to the ports of a server wait while their service changes version or restarts, such as 30s',
    otherwise: '5m'
  }),
  recordRequests: path('specify a file').nullable().default(null).register(fieldHelp, {
    value: 'FILE',
    about:
      'record the requests to each --proxy, for "upstart rehearse", until this file reaches 64 MiB; credentials in headers are removed, but the file is as sensitive as the state of the service',
    otherwise: 'nothing is recorded'
  }),
  logArguments: z.boolean('write true or false').default(false).register(fieldHelp, {
    about:
      'log the arguments of calls that fail with an error in the code; they may contain personal data or secrets, so by default only their types and sizes are logged'
  }),
  logLevel: z
    .string()
    .refine(
      (text) => levelsOf(text) !== null,
      `must be a comma-separated list of LEVEL or AREA=LEVEL; the levels are ${LEVELS.join(', ')}, and the areas are ${AREAS.join(', ')}`
    )
    .default('info')
    .register(fieldHelp, {
      value: 'LEVEL',
      about: `minimum level of the JSON log on stderr: ${LEVELS.join(' | ')}; it can also be set per area (${AREAS.join(', ')}), such as info,network=debug`
    })
})

/** The settings of a peer. docs/reference/configuration.md describes each setting. */
export type Configuration = z.infer<typeof configurationSchema>
export type FieldName = keyof Configuration
/** Maps each setting to the flag, variable or line of the file that its value came from. */
export type Sources = ReadonlyMap<string, string>

/** How a value is written in a flag or an environment variable. */
export type Kind = 'text' | 'number' | 'switch' | 'list' | 'pairs'

export interface Field extends FieldHelp {
  name: FieldName
  flag: string
  /** The name of the environment variable. */
  variable: string
  kind: Kind
  /** The default value, or undefined if the setting is required. */
  default: unknown
}

const KINDS: Readonly<Record<string, Kind>> = { number: 'number', boolean: 'switch', array: 'list', record: 'pairs' }

function kindOf(schema: z.ZodType): Kind {
  let inner: unknown = schema
  while (inner instanceof z.ZodDefault || inner instanceof z.ZodNullable) inner = inner.unwrap()
  return KINDS[(inner as z.ZodType).type] ?? 'text'
}

export const variableOf = (flag: string): string => `UPSTART_PEER_${flag.toUpperCase().replaceAll('-', '_')}`

export const FIELDS: readonly Field[] = Object.entries(configurationSchema.shape).map(([name, schema]) => {
  const known = fieldHelp.get(schema)
  if (known === undefined) throw new Error(`the field ${name} has no help`)
  const words = name.replace(/(Ms|Mib|Kib)$/, '').replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)
  const flag = known.flag ?? words
  return {
    ...known,
    name: name as FieldName,
    flag,
    variable: variableOf(flag),
    kind: kindOf(schema),
    default: schema instanceof z.ZodDefault ? schema.def.defaultValue : undefined
  }
})

/** The settings grouped by task, in the order of the help text and docs/reference/configuration.md. */
export const TASKS: Readonly<Record<string, readonly FieldName[]>> = {
  'Join a fleet': ['data', 'root', 'ticket', 'bootstrap', 'mdns', 'joinTimeoutMs'],
  'Name and label the peer': ['name', 'group', 'labels'],
  'Be reached by other peers': ['listen', 'announce', 'relay', 'relayLimitKib'],
  'Host services': [
    'classes',
    'adopt',
    'sandbox',
    'allow',
    'ignoreOpenBy',
    'memoryLimitMib',
    'cpuLimit',
    'drainMs',
    'keepStatesMs'
  ],
  'Host servers': ['portsAddresses', 'serverMemoryLimitMib'],
  'Store and send bundles': ['bundleQuotaMib', 'keepMs', 'keepReleases', 'uploadLimitKib', 'uploadHours'],
  'Serve programs and clients over HTTP': [
    'gateway',
    'proxy',
    'allowedHosts',
    'proxyNames',
    'overwriteForwardedFor',
    'proxyWaitMs',
    'recordRequests'
  ],
  'Monitor the peer': [
    'http',
    'notify',
    'notifyFormat',
    'mayBeOffMs',
    'reportIntervalMs',
    'libp2pMetrics',
    'logLevel',
    'logArguments'
  ]
}
