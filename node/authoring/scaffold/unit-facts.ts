/** What systemd knows of a service (SPEC C31): the settings in force, or those in a file where systemd does not run. */
import { existsSync, realpathSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { hostname } from 'node:os'
import { basename, isAbsolute, resolve } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { parseVariables } from '../../library/program/host-variables.ts'
import { obstacle } from '../../os/system-errors.ts'
import { commandWords, showUnit } from '../../os/systemd-unit.ts'
import { type Command, commandOf, wordsOf } from './service-command.ts'
import { factsOfProcess, NO_FACTS, namesInCode, type ServiceFacts } from './service-facts.ts'

const PROPERTIES = [
  ...(['Id', 'FragmentPath', 'WorkingDirectory', 'ExecStart', 'ExecStartPre', 'Environment'] as const),
  ...(['EnvironmentFiles', 'StateDirectory', 'User', 'MainPID', 'RootDirectory', 'RootImage'] as const),
  ...(['KillSignal', 'TimeoutStopUSec', 'Type', 'ExecStop'] as const)
] as const
type Shown = Partial<Record<(typeof PROPERTIES)[number], string>>

/** Directories of the system manager, by the specifier that stands for them. */
const DIRECTORIES = { t: '/run', S: '/var/lib', C: '/var/cache', L: '/var/log', E: '/etc', T: '/tmp', V: '/var/tmp' }
const STATES = DIRECTORIES.S

/** @param given name of a unit, or the path of its file */
export async function factsOfUnit(given: string): Promise<ServiceFacts> {
  if (!given.includes('/') && !existsSync(given)) return await factsInForce(await showUnit(given, PROPERTIES))
  const text = await readFile(given, 'utf8').catch((cause: Error) => {
    throw new Refusal('Usage', `--unit ${given}: ${obstacle(cause)}`, {
      fix: 'write the name of the unit, or the path of its file'
    })
  })
  const name = basename(given)
  if (name.includes('@.'))
    throw new Refusal('Usage', `--unit ${given} is a template`, {
      fix: `write the name of one unit, like ${name.replace('@.', '@main.')}`
    })
  const shown = await showUnit(name, PROPERTIES).catch((error: Error) => {
    // There is no systemd here, or it does not know the unit.
    if (error instanceof Refusal) return undefined
    throw error
  })
  const isLoaded = shown?.FragmentPath && existsSync(shown.FragmentPath)
  if (isLoaded && realpathSync(shown.FragmentPath!) === realpathSync(given)) return await factsInForce(shown)
  return await factsOfFile(name, text)
}

async function factsInForce(shown: Shown): Promise<ServiceFacts> {
  const { Id = '', ExecStart = '', Environment = '', EnvironmentFiles = '', MainPID = '0' } = shown
  const written = /argv\[\]=(.*?) ; /.exec(ExecStart)?.[1]
  const words = (await commandWords(Id)) ?? written?.split(' ')
  const files = EnvironmentFiles.split('\n').flatMap(
    (line) => /^(\/.*?)(?: \(ignore_errors=\w+\))?$/.exec(line)?.[1] ?? []
  )
  const facts = await factsOf({
    words,
    directory: shown.WorkingDirectory,
    environment: wordsOf(Environment),
    files,
    states: (shown.StateDirectory ?? '').split(' ')
  })
  const notes = [
    ...facts.notes,
    ...(['ExecStartPre', 'RootDirectory', 'RootImage'] as const)
      .filter((name) => shown[name])
      .map((name) => `the unit has ${name}=, which a peer does not follow: do in the command what it does`)
  ]
  // Its port, and what it writes.
  const running = Number(MainPID) > 0 ? await factsOfProcess(Number(MainPID), facts.directory) : NO_FACTS
  const { port, ports = [], runsIn } = running
  return {
    ...facts,
    unit: Id,
    ...(port === undefined ? {} : { port, ports }),
    ...(runsIn === undefined ? {} : { runsIn }),
    stop: {
      signal: shown.KillSignal,
      timeout: shown.TimeoutStopUSec,
      type: shown.Type,
      hasCommand: Boolean(shown.ExecStop)
    },
    writes: [...facts.writes, ...running.writes],
    notes: [...notes, ...running.notes]
  }
}

/** The last value counts, and an empty one resets a list. */
async function factsOfFile(unit: string, text: string): Promise<ServiceFacts> {
  const settings = new Map<string, string[]>()
  let section = ''
  for (const line of text.replace(/\\\n/g, ' ').split('\n')) {
    section = /^\[(.+)\]\s*$/.exec(line)?.[1] ?? section
    const [, name, value = ''] = /^(\w+)\s*=\s*(.*?)\s*$/.exec(line) ?? []
    if (name === undefined || section !== 'Service') continue
    settings.set(name, value === '' ? [] : [...(settings.get(name) ?? []), withSpecifiers(unit, value)])
  }
  const all = (name: string): string[] => settings.get(name) ?? []
  // Prefixes such as "-" and "@" are about the unit.
  const start = all('ExecStart')[0]?.replace(/^[-@:+!]+/, '')
  const facts = await factsOf({
    words: start === undefined ? undefined : wordsOf(start),
    directory: all('WorkingDirectory').at(-1),
    environment: all('Environment').flatMap(wordsOf),
    files: all('EnvironmentFile').map((path) => path.replace(/^-/, '')),
    states: all('StateDirectory').flatMap((names) => names.split(/\s+/))
  })
  return {
    ...facts,
    stop: {
      signal: all('KillSignal').at(-1),
      timeout: all('TimeoutStopSec').at(-1) ?? all('TimeoutSec').at(-1),
      type: all('Type').at(-1),
      hasCommand: all('ExecStop').length > 0
    },
    notes: [...facts.notes, 'systemd does not run this unit here, so its file is taken as it is written']
  }
}

function withSpecifiers(unit: string, value: string): string {
  const name = unit.replace(/\.\w+$/, '')
  const [prefix = '', instance = ''] = name.split('@')
  const known: Record<string, string> = {
    ...DIRECTORIES,
    ...{ '%': '%', n: unit, N: name, p: prefix, i: instance, I: instance, H: hostname(), u: 'root', U: '0', h: '/root' }
  }
  return value.replace(/%(.)/g, (specifier, letter: string) => known[letter] ?? specifier)
}

interface UnitSettings {
  words: string[] | undefined
  directory: string | undefined
  /** `NAME=value`. */
  environment: string[]
  /** Files with variables. */
  files: string[]
  /** Names of directories in /var/lib. */
  states: string[]
}

async function factsOf({ words, directory = '', environment, files, states }: UnitSettings): Promise<ServiceFacts> {
  const notes: string[] = []
  const variables = Object.fromEntries(
    environment.map((one) => [one.slice(0, one.indexOf('=')), one.slice(one.indexOf('=') + 1)])
  )
  for (const file of files) {
    const text = await readFile(file, 'utf8').catch((cause: NodeJS.ErrnoException) => {
      // A leading "-" in the unit allows it to be missing.
      if (cause.code !== 'ENOENT')
        notes.push(`the variables in ${file} are not known: ${obstacle(cause)}; run the command as root`)
      return ''
    })
    Object.assign(variables, parseVariables(text))
  }
  const writes = states.filter((name) => name !== '').map((name) => resolve(STATES, name.replace(/:.*/, '')))
  const place = directory.replace(/^[-!]/, '')
  // Most services have the path of their data in a setting of their own.
  const state = new Set(['STATE_DIRECTORY'])
  if (writes.length > 0 && place.length > 1 && (await namesInCode(place, state)).size > 0)
    variables['STATE_DIRECTORY'] = writes.join(':')
  const command: Command | undefined = words === undefined ? undefined : commandOf(words)
  return {
    ...NO_FACTS,
    ...(isAbsolute(place) && place !== '/' ? { directory: place } : {}),
    ...(command === undefined ? {} : { command: command.text }),
    environment: { ...variables, ...command?.secrets },
    ...(files.length === 1 && environment.length === 0 ? { variablesFile: files[0]! } : {}),
    writes,
    notes
  }
}
