/** Generates a systemd unit that starts a program or server the same way as its peer did. */

import { readFileSync } from 'node:fs'
import { delimiter, dirname, join, resolve } from 'node:path'
import { errorMessage } from '../../../src/error-codes.ts'
import { parseDuration } from '../../../src/schedule/duration.ts'
import { runsWorker } from '../../../src/upgrade/application/application.ts'
import { DEFAULT_STOP_MS } from '../../../src/upgrade/application/application-description.ts'
import type { ObjectProgram } from '../../../src/upgrade/program.ts'
import type { ServerProgram } from '../../../src/upgrade/server-recipe.ts'
import { findProgram } from '../../base/os/processes.ts'
import { leavesShell } from '../../base/os/shell-line.ts'
import {
  formatVariables,
  hostVariables,
  listInvalidVariables,
  parseVariables
} from '../../library/program/host-variables.ts'
import { type NamedNode, putNodeFirst } from '../../library/program/named-node.ts'
import { PATH } from '../../library/program/process.ts'
import { STABLE_DIRECTORY } from '../../peer/process-protocol/stable-paths.ts'
import { commandWords } from '../servers/sandbox/hook.ts'
import { formatCondition } from './blocked-units.ts'

/** The default port, used if neither the upgrade nor the peer specifies the port that clients use. */
const ANY_PORT = 8080

export interface UnitInit {
  /** The name of the class. */
  name: string
  version: number
  program: ObjectProgram
  /** The absolute paths of the export, the program's working directory, and its state. */
  exported: string
  directory: string
  state: string
  /** The peer's ID and group, for programs that read them from the environment. */
  peer: string
  group: string
  /** The name of the user to run as, or undefined for root. */
  user: string | undefined
  /** The port on which clients currently reach this version, or undefined if it is not known. */
  port: number | undefined
  /** The labels of the peer, which select its workers. @default none */
  labels?: Readonly<Record<string, string>>
}

export interface ServiceUnit {
  /** The name of the unit file. */
  file: string
  text: string
  /** An environment file that belongs next to the unit. It may hold secrets. */
  variables?: { file: string; text: string }
  /** The program that the unit starts. */
  program: string
  /** The reasons why the unit would not start, other than a missing program. */
  obstacles: string[]
  /** The port that the service listens on, or null if it uses a Unix socket. */
  port: number | null
  notes: string[]
  /** The units of an application's workers. */
  workers?: Omit<ServiceUnit, 'port' | 'notes'>[]
}

export function buildProgramUnit(init: UnitInit): ServiceUnit {
  const { name, program, port } = init
  const { command, listen, environment } = program
  const unit = unitName(name)
  const listens = listen === 'socket' ? null : (port ?? (typeof listen === 'number' ? listen : ANY_PORT))
  const stopsWithin = program.application?.stopsWithin
  const stopLimit = stopsWithin === undefined ? [] : [stopTimeoutLine(stopsWithin)]
  const written = formatUnit(init, {
    command,
    environment,
    defaults: program.application?.variables ?? {},
    node: program.application?.node,
    variables: listens === null ? { UPSTART_SOCKET: `/run/${unit}/http.sock` } : { PORT: String(listens) },
    ofUnit: requireMounts(program),
    ofService: [
      ...(listens === null ? [`RuntimeDirectory=${unit}`] : []),
      'Restart=on-failure',
      ...stopLimit,
      ...killSignal(program.application?.stopSignal)
    ]
  })
  return {
    ...written,
    port: listens,
    notes: listProgramNotes(init, listens),
    workers: buildWorkerUnits(init, written.file)
  }
}

/** @param webUnit the name of the unit of the web process */
function buildWorkerUnits(init: UnitInit, webUnit: string): NonNullable<ServiceUnit['workers']> {
  const { program, labels = {} } = init
  const { workers = {}, variables = {}, stopsWithin = `${DEFAULT_STOP_MS}ms` } = program.application ?? {}
  return Object.entries(workers)
    .filter(([, worker]) => runsWorker(labels, worker))
    .map(([worker, { command, stopSignal }]) =>
      formatUnit(init, {
        worker,
        command,
        environment: program.environment,
        defaults: variables,
        node: program.application?.node,
        variables: {},
        ofUnit: [`After=${webUnit}`, `PartOf=${webUnit}`, 'StartLimitIntervalSec=0', ...requireMounts(program)],
        ofService: [
          ...killMode(command),
          ...killSignal(stopSignal),
          stopTimeoutLine(stopsWithin),
          'Restart=always',
          'RestartSec=5s'
        ]
      })
    )
}

/** Without these lines, the service could write to the empty mount point of a volume. */
const requireMounts = ({ application }: UnitInit['program']): string[] =>
  Object.values(application?.volumes ?? {}).map((directory) => `RequiresMountsFor=${quoted(directory, false)}`)

const killSignal = (signal: string | undefined): string[] => (signal === undefined ? [] : [`KillSignal=${signal}`])

/** A worker stops its own children after their jobs. A shell would exit at once, and systemd would then kill them. */
const killMode = (command: readonly string[]): string[] => (leavesShell(command) ? [] : ['KillMode=mixed'])

/** Generates the unit of a server. The returned `port` is the server's own port for the first entry in the recipe's `ports`. */
export function buildServerUnit(init: Omit<UnitInit, 'program' | 'port'>, recipe: ServerProgram): ServiceUnit {
  const { name } = init
  const { environment, stop, ports } = recipe
  const command = commandWords(recipe.command)
  const written = formatUnit(init, {
    command,
    environment,
    defaults: recipe.variables ?? {},
    variables: {},
    ofUnit: ['StartLimitIntervalSec=0'],
    ofService: [
      `KillSignal=${stop.signal}`,
      '# Only the main process gets the signal, so that it can stop its children in order.',
      'KillMode=mixed',
      stopTimeoutLine(stop.within),
      'Restart=always',
      'RestartSec=1s',
      'LimitNOFILE=65536'
    ]
  })
  const notes = [
    ...Object.entries(ports).map(
      ([outer, inner]) =>
        `port ${outer} is now closed, because it was the peer that listened on it. Clients of ${name} must now use port ${inner}, unless you change the server's port to ${outer}. Also check which addresses the server listens on`
    ),
    ...(recipe.alive === undefined
      ? []
      : [`systemd restarts ${name} when it exits, but does not run its "alive" hook`]),
    `${name} is down until you start its unit. Wait until ${name} has caught up before you export, upgrade or restart another member`,
    ...nodeNotes(name, command)
  ]
  return { ...written, port: Object.values(ports)[0] ?? null, notes }
}

const stopTimeoutLine = (limit: string): string => `TimeoutStopSec=${Math.ceil(parseDuration(limit)! / 1000)}s`

const unitName = (name: string): string => name.replace(/([a-z\d])([A-Z])/g, '$1-$2').toLowerCase()

/** The parts of a unit that differ between programs and servers. */
interface UnitParts {
  /** The name of the worker. @default the unit runs the service itself */
  worker?: string
  command: readonly string[]
  environment: ObjectProgram['environment']
  node?: NamedNode | undefined
  /** The variables that the environment file overrides. */
  defaults?: Record<string, string>
  /** The variables that override the environment file. */
  variables: Record<string, string>
  /** Additional lines for the [Unit] and [Service] sections. */
  ofUnit: readonly string[]
  ofService: readonly string[]
}

function formatUnit(
  { name, version, exported, directory, state, peer, group, user }: Omit<UnitInit, 'program' | 'port'>,
  { worker, command: [first, ...others], environment, ofUnit, ofService, ...parts }: UnitParts
): Omit<ServiceUnit, 'port' | 'notes'> {
  const fixed = {
    ...{ UPSTART_STATE: state, UPSTART_PEER: peer, UPSTART_GROUP: group, UPSTART_VERSION: String(version) },
    ...parts.variables
  }
  const withNode = (some: Record<string, string>): Record<string, string> =>
    'PATH' in some ? putNodeFirst(some, parts.node, directory) : some
  const variables = withNode({ PATH, HOME: directory, LANG: 'C.UTF-8', ...parts.defaults, ...fixed })
  const { corrected, obstacles, path = variables['PATH']! } = compareReadings(environment, fixed, withNode)
  // Add a suffix, because the plain name may belong to the unit of the adopted service, which is still disabled.
  const base = `${unitName(name)}-exported${worker === undefined ? '' : `-${worker}`}`
  const title = `${worker === undefined ? name : `The worker ${worker} of ${name}`}, version ${version}`
  const own =
    corrected.length === 0 ? undefined : { file: `${base}.env`, text: CORRECTIONS + formatVariables(corrected) }
  const files = [environment?.file, own && join(exported, own.file)].filter((path) => path !== undefined)
  const program = resolveProgram(first!, directory, path)
  const lines = [
    `# ${title}, as its peer ran it. Generated by "upstart leave --export".`,
    '[Unit]',
    `Description=${title}`,
    'Wants=network-online.target',
    'After=network-online.target',
    '# "upstart return" creates the file below to block this unit, because the exported data is then out of date.',
    formatCondition(exported),
    ...ofUnit,
    '',
    '[Service]',
    ...(user === undefined ? [] : [`User=${user}`]),
    `WorkingDirectory=${directory.replaceAll('%', '%%')}`,
    ...Object.entries(variables).map(([variable, value]) => `Environment=${quoted(`${variable}=${value}`, false)}`),
    // Escape wildcards, because systemd treats these paths as glob patterns.
    ...files.map((path) => `EnvironmentFile=${path.replaceAll('%', '%%').replace(/[*?[\\]/g, String.raw`\$&`)}`),
    `ExecStart=${[quoted(program), ...others.map((word) => quoted(word))].join(' ')}`,
    ...ofService,
    '# As under the peer, the service keeps running if the kernel kills one of its child processes for lack of memory.',
    'OOMPolicy=continue',
    '',
    '[Install]',
    'WantedBy=multi-user.target',
    ''
  ]
  return { file: `${base}.service`, text: lines.join('\n'), program, obstacles, ...(own && { variables: own }) }
}

const CORRECTIONS =
  '# These values match what the peer gave the program. systemd would read the original environment file differently.\n'

/**
 * Finds the variables that systemd would set differently from the peer. There are two causes. First, only a peer accepts lines
 * that begin with `export` or a byte order mark in an environment file. Second, the variables that a peer sets override the file, whereas in a unit
 * the file overrides `Environment=`.
 * @param fixed the variables that the peer sets
 * @returns the differing variables, with the values that the peer gave them, and PATH if the file sets it
 */
function compareReadings(
  environment: ObjectProgram['environment'],
  fixed: Readonly<Record<string, string>>,
  withNode: (variables: Record<string, string>) => Record<string, string>
) {
  try {
    const ofPeer = withNode({ ...hostVariables(environment), ...fixed })
    const bytes = environment === undefined ? Buffer.alloc(0) : readFileSync(environment.file)
    const ofSystemd = { ...fixed, ...parseVariables(bytes.toString(), 'systemd') }
    return {
      corrected: Object.entries(ofPeer).filter(([name, value]) => ofSystemd[name] !== value),
      obstacles: listInvalidVariables(bytes).map(
        (name) => `systemd refuses ${environment!.file}, because the value of ${name} is not valid UTF-8`
      ),
      path: ofPeer['PATH']
    }
  } catch (error) {
    return { corrected: [], obstacles: [errorMessage(error)] }
  }
}

function nodeNotes(name: string, command: readonly string[]): string[] {
  const node = dirname(process.execPath)
  const usesNode = command.some((word) => /\b(node|npm|npx|node_modules)\b/.test(word))
  if (!usesNode || ['/usr/bin', '/usr/local/bin'].includes(node)) return []
  return [
    `${name} uses the Node.js installation in ${node}. Before you remove that installation, change the unit to use another one`
  ]
}

/** Returns notes on the things that the peer used to provide for the program. The operator now has to provide them. */
function listProgramNotes(
  { name, program, directory, port: known, labels = {} }: UnitInit,
  port: number | null
): string[] {
  const { command, listen, calls, early } = program
  const called = Object.keys(calls).join(', ')
  return [
    called !== '' && `${name} calls ${called} through its peer; those calls will fail from now on`,
    early === true &&
      `${name} opens its state only when it receives "POST /start". The peer used to send that request, so make the unit send it instead`,
    port !== null &&
      known === undefined &&
      `if clients reached ${name} on a port other than ${port}, change PORT in its unit`,
    typeof listen === 'number' && port !== listen && `if ${name} ignores PORT, it will listen on ${listen}`,
    program.application?.assets !== undefined &&
      `the peer has sent the files in "assets" if ${name} responded with 404. Let ${name} or a web server send them now`,
    program.application !== undefined &&
      `in a sandbox, ${name} ran in ${STABLE_DIRECTORY}. If it has stored absolute paths, add "BindPaths=${directory}:${STABLE_DIRECTORY}" to its unit`,
    ...Object.entries(program.application?.workers ?? {})
      .filter(([, worker]) => !runsWorker(labels, worker))
      .map(([worker, { label }]) => `the worker ${worker} has no unit, because this host lacks the label ${label}`),
    ...(program.application?.node === undefined ? nodeNotes(name, command) : [])
  ].filter((note) => note !== false)
}

/** Resolves a program to an absolute path, because systemd searches different directories than the peer does. */
function resolveProgram(name: string, directory: string, path: string): string {
  const directories = path.split(delimiter).map((one) => resolve(directory, one))
  return name.includes('/') ? resolve(directory, name) : (findProgram(name, directories.join(delimiter)) ?? name)
}

/** Quotes a word for a unit file. In commands, `$` is escaped too, so that systemd does not expand variables meant for the program. */
function quoted(word: string, isCommand = true): string {
  const escaped = word.replace(/[\\"]/g, String.raw`\$&`).replaceAll('\n', String.raw`\n`).replaceAll('%', '%%')
  const text = isCommand ? escaped.replaceAll('$', '$$$$') : escaped
  return /^[\w@+=:,./$-]+$/.test(text) ? text : `"${text}"`
}
