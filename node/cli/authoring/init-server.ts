/**
 * Implements `upstart init --server`, which derives the first version of a server from its systemd unit, its
 * process, or the options.
 */

import { existsSync, readFileSync, statSync } from 'node:fs'
import { basename, join, resolve } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { quoted } from '../../../src/shell-words.ts'
import type { ServerCommand } from '../../../src/upgrade/server-recipe.ts'
import { isInside } from '../../authoring/pack/programs/file-trees.ts'
import { LOCALHOST_WARNING } from '../../authoring/pack/programs/server-checks.ts'
import { wordsOf } from '../../authoring/pack/programs/started-program.ts'
import {
  dataElsewhere,
  dataOf,
  type HostSetup,
  listHostFiles,
  listSources,
  outermost,
  placed,
  type RunningService
} from '../../authoring/scaffold/running-service.ts'
import type { Sources } from '../../authoring/scaffold/scaffold.ts'
import { READY_HOOK, writeFirstServer } from '../../authoring/scaffold/server-scaffold.ts'
import { FILES } from '../../authoring/scaffold/service-copy.ts'
import {
  classNameOf,
  factsOfProcess,
  guessData,
  NO_FACTS,
  type ServiceFacts
} from '../../authoring/scaffold/service-facts.ts'
import { variablesOf } from '../../authoring/scaffold/service-variables.ts'
import { readStop } from '../../authoring/scaffold/stop-settings.ts'
import { factsOfUnit } from '../../authoring/scaffold/unit-facts.ts'
import { unlessUnreadable } from '../../base/os/processes.ts'
import type { Terminal } from '../command-output.ts'
import { beginQuestions, completeService, type Described, type ServiceOptions } from './init-service.ts'

export interface DescribedServer extends Described {
  sources: Sources
  setup: HostSetup
}

const isDirectory = (path: string): boolean => statSync(path, { throwIfNoEntry: false })?.isDirectory() === true

const RETITLED =
  'the process has overwritten its command line, and possibly its environment too; add the variables that it needs with --env NAME=VALUE'

/**
 * Combines the facts from the systemd unit with the facts from the running process. The unit says how the server is started,
 * and the process shows what the server has opened.
 */
async function findFacts({ code, pid, unit }: ServiceOptions): Promise<ServiceFacts> {
  const ofUnit = unit === undefined ? NO_FACTS : await factsOfUnit(unit)
  const running = pid === undefined ? NO_FACTS : await factsOfProcess(pid, code && resolve(code))
  const { command, ...seen } = running
  return {
    ...(command === undefined || running.isRetitled === true ? {} : { command }),
    ...seen,
    ...ofUnit,
    environment: { ...running.environment, ...ofUnit.environment },
    writes: [...ofUnit.writes, ...running.writes],
    notes: [...ofUnit.notes, ...running.notes, ...(running.isRetitled === true && unit === undefined ? [RETITLED] : [])]
  }
}

/**
 * Returns the directory to pack with the server, if any. Servers often run in their data directory, so the working directory is
 * packed only if it contains the program.
 */
function findOwnFiles({ code }: ServiceOptions, { directory }: ServiceFacts, program: string): string | undefined {
  if (code === undefined)
    return directory !== undefined && program.includes('/') && isInside(directory, resolve(directory, program))
      ? directory
      : undefined
  if (isDirectory(code) && resolve(code) !== '/') return resolve(code)
  throw new Refusal('Usage', `--code ${code}: this is not a valid server directory`, {
    fix: 'specify the directory that contains the files of the server, or omit --code if the server is installed on the host'
  })
}

/**
 * Prompts for the values that were neither given as options nor detected.
 * @throws Refusal if there is no terminal. The refusal lists the missing options with suggested values.
 */
async function readAnswers(options: ServiceOptions, facts: ServiceFacts, terminal: Terminal) {
  const { command, port, askData, requireAnswers } = await beginQuestions(options, facts, NO_FACTS, terminal)
  const program = wordsOf(command)[0] ?? ''
  const own = findOwnFiles(options, facts, program)
  const places = [facts.directory, facts.runsIn].filter((path) => path !== undefined).filter((path) => path !== own)
  const found = outermost([...facts.writes, ...places, ...guessData(facts, command, own)]).filter(
    (path) => existsSync(path) && !path.startsWith('/var/log/')
  )
  const mayHaveData = (options.writes ?? options.unit ?? options.pid) !== undefined
  const writes = mayHaveData ? await askData('files and directories that hold its data', found) : []
  const isCommandLost = facts.isRetitled === true && (options.command ?? facts.command) === undefined
  requireAnswers(isCommandLost ? ' (the process has overwritten its command line)' : '')
  return { command, port, program, own, writes }
}

/** Generates the sources and the host setup for a server. The caller writes the sources to `directory`. */
export async function describeServer(
  options: ServiceOptions,
  { directory, version }: { directory: string; version: number },
  terminal: Terminal
): Promise<DescribedServer> {
  const facts = await findFacts(options)
  const { command, port, program, own, writes } = await readAnswers(options, facts, terminal)
  if (own !== undefined && existsSync(join(own, basename(READY_HOOK))))
    throw new Refusal(
      'Usage',
      `${own} already has a file ready.sh, but this command writes its own hook under that name`,
      {
        fix: 'rename that file, and set it as the "ready" hook afterwards'
      }
    )
  const { service, notes: ofProgram } = completeService(options, facts, own ?? '.', {
    name: options.class?.[0] ?? classNameOf(basename(program)),
    directory: own ?? resolve(directory, FILES),
    hasFiles: own !== undefined,
    ...{ command, port, isOne: false, needsNetwork: true, environment: {} },
    writes: outermost(writes.map((path) => resolve(own ?? '.', path)))
  })
  const { host } = variablesOf(service)
  const line = placeCommand(service)
  const needs = listHostFiles(service)
  const stopping = facts.stop === undefined ? undefined : readStop(facts.stop)
  const ports = [...new Set([port, ...(facts.ports ?? [])])]
  const sources = writeFirstServer({
    version,
    name: service.name,
    command: line,
    environment: host === null ? undefined : { file: host.file, names: host.names },
    files: [...service.included].map((path) => `./${FILES}/${path}`),
    stop: stopping?.stop,
    ports,
    needs
  })
  const notes = [
    `review ${join(directory, READY_HOOK)} before you pack. The hook only tests that port ${port} accepts connections, so the next member may be stopped before this member has caught up`,
    ...facts.notes,
    ...(stopping?.notes ?? [
      'the server will be stopped with SIGTERM, and killed after a minute; to change this, set "stop" in upgrade.ts'
    ]),
    ...ofProgram,
    ...adviseOnPlaces(service, needs),
    `the server listens on port ${ports.join(', ')} itself, so it refuses connections while it restarts; if you set "ports", the peer holds the connections instead, but ${LOCALHOST_WARNING}`
  ]
  const allowed = [...needs, ...(host === null ? [] : [host.file])]
  return { service, sources, notes, setup: describeSetup(service, allowed) }
}

const PLAIN = /^[\w@%+=:,./-]+( [\w@%+=:,./-]+)*$/
/** Matches shell operators, which indicate that a command does more than start one program. */
const OPERATORS = /[;|&<>()`\n]/

/**
 * Rewrites the command to use the paths that the server has when a peer runs it, and to export the variables whose values are
 * stored in the bundle.
 */
function placeCommand(service: RunningService): ServerCommand {
  const { command, directory, environment } = service
  const moved = placed(
    service,
    command.startsWith(`${directory}/`) ? `./${command.slice(directory.length + 1)}` : command
  )
  // A peer sets PORT for programs but not for servers, so a server keeps its original PORT value.
  const port = Object.entries(environment).filter(([name]) => name === 'PORT')
  const variables = [...variablesOf(service).bundled, ...port].map(
    ([name, value]) => `${name}=${quoted(placed(service, value))}`
  )
  const isAssigning = /^[A-Za-z_]\w*=/.test(moved)
  if (variables.length === 0 && PLAIN.test(moved) && !isAssigning) return moved.split(' ')
  const start = OPERATORS.test(moved) || moved.startsWith('exec ') ? moved : `exec ${isAssigning ? 'env ' : ''}${moved}`
  return variables.length === 0 ? start : `export ${variables.join(' ')}; ${start}`
}

/** Files larger than this are unlikely to be configuration files, and are not searched for data paths. */
const MAX_SETTINGS_BYTES = 1024 * 1024

function adviseOnPlaces(service: RunningService, needs: readonly string[]): string[] {
  const told = [service.command, ...Object.values(service.environment)].join(' ')
  const notes = dataElsewhere(service)
    .filter(({ path }) => !told.includes(path))
    .map(
      ({ path, name }) =>
        `when a peer runs the server, the data in ${path} moves to ./${name}, but the command does not mention that path; set the new path in "command" or in the settings of the server, or the server will not find its data`
    )
  for (const file of needs) {
    const text =
      statSync(file).size > MAX_SETTINGS_BYTES ? undefined : unlessUnreadable(() => readFileSync(file, 'utf8'))
    for (const { path, name } of dataOf(service).filter((one) => text?.includes(one.path)))
      notes.push(
        `${file} refers to ${path}, which a sandboxed server cannot see; give the server a copy of that file that uses ./${name} instead`
      )
  }
  if (needs.length > 0)
    notes.push(
      `each host has to provide ${needs.join(', ')}; a sandboxed server can write only to its state directory, so check the log, pid and socket files that are configured there`
    )
  return [
    ...notes,
    'all members get the same "command"; put the name and address of each member into the file that "environment" specifies'
  ]
}

function describeSetup(service: RunningService, allowed: readonly string[]): HostSetup {
  const { name, port, unit = 'UNIT' } = service
  const from = listSources(service)
  return {
    name,
    isServer: true,
    settings: { label: [], allow: ['network', ...allowed], adopt: from.length === 0 ? [] : [name], proxy: [] },
    adopt: from.length === 0 ? undefined : ['--port', String(port), '--unit', unit, ...from]
  }
}
