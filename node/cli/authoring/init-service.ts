/** Implements `upstart init --code`, which generates a first version that packs and runs an existing service unchanged. */

import { existsSync, statSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { parseEnv } from 'node:util'
import { Refusal } from '../../../src/errors.ts'
import { nameSchema } from '../../../src/names.ts'
import { quoted } from '../../../src/shell-words.ts'
import { isInside } from '../../authoring/pack/programs/file-trees.ts'
import { DIRECT_CLIENTS } from '../../authoring/pack/programs/server-checks.ts'
import { bundleProgram, findSystemProgram } from '../../authoring/scaffold/bundled-program.ts'
import { outermost, type RunningService } from '../../authoring/scaffold/running-service.ts'
import {
  classNameOf,
  factsOfProcess,
  guessData,
  guessFacts,
  NO_FACTS,
  omitInvalid,
  type ServiceFacts,
  splitAssignments,
  withoutNpm
} from '../../authoring/scaffold/service-facts.ts'
import { factsOfUnit } from '../../authoring/scaffold/unit-facts.ts'
import { MAX_SHORT_FILE_BYTES, readBounded } from '../../base/files/bounded-file.ts'
import type { Terminal } from '../command-output.ts'

export interface ServiceOptions {
  class?: string[]
  code?: string
  command?: string
  port?: number
  writes?: string[]
  one?: boolean
  eachHost?: boolean
  network?: boolean
  pid?: number
  unit?: string
  env?: string[]
  include?: string[]
}

const NOTHING = 'nothing'
const MAX_PORT = 65_535

/** Returns whether any option describes an existing service. */
export const isOfService = (options: ServiceOptions): boolean =>
  [options.code, options.command, options.port, options.writes, options.pid, options.unit].some(
    (given) => given !== undefined
  )

/** The detected facts about a service, and guesses for what could not be detected. */
interface Known {
  /** The directory that contains the service's code. It may be undefined for a program that is installed system-wide. */
  own: string | undefined
  facts: ServiceFacts
  guessed: ServiceFacts
}

async function findFacts({ code, pid, unit, command }: ServiceOptions, ask: Terminal['ask']): Promise<Known> {
  if (code !== undefined && resolve(code) === '/')
    throw new Refusal('Usage', '--code /: the root directory cannot be packed', {
      fix: 'specify the directory that contains the code of the service'
    })
  const ofUnit = unit === undefined ? NO_FACTS : await factsOfUnit(unit)
  const known = code ?? ofUnit.directory
  const ofProcess = pid === undefined ? NO_FACTS : await factsOfProcess(pid, known && resolve(known))
  const facts: ServiceFacts = {
    ...ofUnit,
    ...ofProcess,
    // The unit's command takes precedence, because a process may have overwritten its command line.
    ...(ofUnit.command === undefined ? {} : { command: ofUnit.command }),
    environment: { ...ofProcess.environment, ...ofUnit.environment },
    writes: [...ofUnit.writes, ...ofProcess.writes],
    notes: [...ofUnit.notes, ...ofProcess.notes]
  }
  const isInstalled = (pid ?? unit) !== undefined && findSystemProgram(command ?? facts.command ?? '') !== undefined
  // A service from a system package runs in the root directory or in its data directory, so there is no code directory to copy.
  if (
    code === undefined &&
    isInstalled &&
    (facts.directory ?? '/var/').startsWith('/var/') &&
    !facts.directory?.startsWith('/var/www/')
  )
    return {
      own: undefined,
      facts,
      guessed: { ...NO_FACTS, writes: facts.directory === undefined ? [] : [facts.directory] }
    }
  const directory = known ?? facts.directory ?? (await askDirectory(facts, ask))
  if (!existsSync(directory) || !statSync(directory).isDirectory())
    throw new Refusal('Usage', `--code ${directory}: there is no such directory`, {
      fix: 'specify the directory that contains the code of the service'
    })
  const absolute = resolve(directory)
  return { own: absolute, facts, guessed: await guessFacts(absolute) }
}

/**
 * Prompts for the directory of a service's code. This is needed if the service runs in the root directory, as daemons do, or if
 * its unit sets no working directory.
 */
async function askDirectory({ command = '' }: ServiceFacts, ask: Terminal['ask']): Promise<string> {
  const paths = command
    .split(' ')
    .filter((word) => word.startsWith('/') && !/^\/(usr|bin|sbin|etc|var|run)\//.test(word))
  const guess = paths.length === 0 ? 'DIR' : dirname(paths.at(-1)!)
  const answer = await ask?.('directory with its code', guess)
  if (answer !== undefined) return answer
  throw new Refusal('Usage', `--code ${guess} is missing`, {
    fix: 'specify the directory that contains the code of the service'
  })
}

export interface Described {
  service: RunningService
  /** Remarks to show to the user. */
  notes: readonly string[]
}

/**
 * Prompts for the command and the port, unless they were given or detected, and returns functions for the remaining questions.
 * Without a terminal, each question continues with its guess, and `requireAnswers` lists the missing options with those guesses.
 */
export async function beginQuestions(
  options: ServiceOptions,
  facts: ServiceFacts,
  guessed: ServiceFacts,
  terminal: Terminal
) {
  const missing: string[] = []
  const ask = async (question: string, guess: string, flags: string): Promise<string> => {
    const answer = await terminal.ask?.(question, guess)
    if (answer === undefined) missing.push(flags)
    return answer ?? guess
  }
  const askData = async (question: string, found: readonly string[]): Promise<string[]> => {
    const guesses = found.length === 0 ? ['PATH'] : found
    const flags = guesses.map((path) => `--writes ${quoted(path)}`).join(' ')
    const paths = options.writes ?? (await ask(question, guesses.join(', '), flags)).split(/\s*,\s*/)
    return paths.filter((path) => path !== NOTHING)
  }
  const requireAnswers = (hint: string): void => {
    if (missing.length === 0) return
    throw new Refusal('Usage', `some required options are missing${hint}`, {
      fix: `check and add these options: ${missing.join(' ')}`
    })
  }
  const { command: start = 'COMMAND', port: usual = 'PORT' } = guessed
  const command =
    options.command ??
    facts.command ??
    (await ask('command that starts it', start, `--command ${quoted(String(start))}`))
  const port =
    options.port ?? facts.port ?? Number(await ask('port on which it listens', String(usual), `--port ${usual}`))
  return { command, port, ask, askData, requireAnswers }
}

const NO_DATA_FOUND = `. No data was found, but a service may open its files only when it writes; pass --writes ${NOTHING} only if it has no data`

/**
 * Prompts for the values that were neither given as options nor detected.
 * @throws Refusal if there is no terminal. The refusal lists the missing options with suggested values.
 */
async function readAnswers(options: ServiceOptions, { own, facts, guessed }: Known, terminal: Terminal) {
  const { command, port, ask, askData, requireAnswers } = await beginQuestions(options, facts, guessed, terminal)
  const found = outermost([...facts.writes, ...guessed.writes, ...guessData(facts, command, own)])
    .filter((path) => existsSync(path) && !path.startsWith('/var/log/'))
    .map((path) => (own !== undefined && isInside(own, path) ? relative(own, path) : path))
  const writes = await askData(`files and directories that hold its data ("${NOTHING}" if it has none)`, found)
  const isOne =
    options.one === true ||
    (options.eachHost !== true &&
      /^n/i.test(await ask('does each host run its own instance with its own data?', 'yes', '--one or --each-host')))
  requireAnswers(options.writes === undefined && found.length === 0 ? NO_DATA_FOUND : '')
  const paths = outermost(writes.map((path) => resolve(own ?? '.', path)))
  const isNamed = (path: string): boolean =>
    paths.some((one) => one === path || isInside(one, path) || isInside(path, one))
  const unnamed = outermost(facts.writes).filter((path) => existsSync(path) && !isNamed(path))
  return { command, port, writes: paths, isOne, unnamed }
}

/**
 * Describes the service from the options, the detected facts and the user's input.
 * @param files The directory to which the service's files will be copied.
 */
export async function readService(options: ServiceOptions, files: string, terminal: Terminal): Promise<Described> {
  const known = await findFacts(options, terminal.ask)
  const { own, facts } = known
  const directory = own ?? resolve(files)
  const { command, unnamed, ...answers } = await readAnswers(options, known, terminal)
  const { class: [name = classNameOf(own ?? findSystemProgram(command) ?? '')] = [], network: needsNetwork = false } =
    options
  const omitted: string[] = []
  const dotenv = omitInvalid(await readDotenv(directory, options), omitted)
  const { service, notes } = completeService(options, facts, directory, {
    ...{ name, directory, hasFiles: own !== undefined, needsNetwork, ...answers },
    command: await withoutNpm(directory, command),
    runsIn: own === undefined ? facts.directory : undefined,
    environment: dotenv
  })
  const others = (facts.ports ?? []).filter((port) => port !== service.port)
  const advice = [
    ...omitted,
    needsNetwork && `${name} may use the network; ${DIRECT_CLIENTS} ("upstart init --server")`,
    unnamed.length > 0 &&
      `the service writes to ${unnamed.join(', ')}, but --writes does not list that data, so it is not handed over`,
    others.length > 0 &&
      `the service also listens on port ${others.join(', ')}, and the peer serves only port ${service.port}; if clients need the other ports, use --server`
  ].filter((note) => note !== false)
  return { service, notes: [...facts.notes, ...notes, ...advice] }
}

/**
 * Reads the `.env` file next to the service's code. The file is not included in the bundle by default, so its variables have to
 * reach the hosts in another way.
 */
async function readDotenv(directory: string, { include = [] }: ServiceOptions): Promise<Record<string, string>> {
  const file = join(directory, '.env')
  if (include.includes('.env') || !existsSync(file)) return {}
  return parseEnv(String(await readBounded(file, MAX_SHORT_FILE_BYTES, 'correct or remove the file'))) as Record<
    string,
    string
  >
}

export const isClassName = (name: string): boolean => nameSchema.safeParse(name).success && /^[A-Z]/.test(name)

export function checkClassName(name: string): void {
  if (!isClassName(name))
    throw new Refusal(
      'Usage',
      `--service ${name}: use only letters and digits and start with a capital letter, as in ShoppingCart`
    )
}

/**
 * Adds the variables and the included files to a service, checks it, and bundles its program.
 * @param base The directory to which the paths of `--include` are relative.
 */
export function completeService(
  options: ServiceOptions,
  { environment, variablesFile, unit }: ServiceFacts,
  base: string,
  service: Omit<RunningService, 'published' | 'included'>
): Described {
  const { name, command, port, writes } = service
  checkClassName(name)
  if (command.trim() === '')
    throw new Refusal('Usage', '--command is empty', { fix: 'specify the command that starts the service' })
  if (!Number.isInteger(port) || port < 1 || port > MAX_PORT)
    throw new Refusal('Usage', `--port ${port}: use a number from 1 to ${MAX_PORT}`)
  const unknown = writes.find((path) => !existsSync(path))
  if (unknown !== undefined)
    throw new Refusal('Usage', `--writes ${unknown}: there is no such file or directory`, { fix: 'correct the path' })
  const complete = {
    ...service,
    environment: { ...service.environment, ...environment, ...Object.fromEntries(splitAssignments(options.env ?? [])) },
    variablesFile,
    unit,
    published: new Set(options.env?.map((one) => one.replace(/=.*/s, ''))),
    included: new Set(options.include?.map((path) => relative(base, resolve(base, path))))
  }
  return bundleProgram(complete, (options.pid ?? options.unit) !== undefined)
}
