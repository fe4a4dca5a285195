/** Implements `init --app`, which writes the service file of an application. */
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { formatCommand, upstart } from '../../../src/remedy.ts'
import type { Values } from '../../authoring/application/guess/findings.ts'
import { type GuessedService, guessService, SECRETS_SOURCE } from '../../authoring/application/guess/service-guess.ts'
import { findServiceFile, SERVICE_FILE } from '../../authoring/application/service-file.ts'
import { writeWhole } from '../../base/files/whole-file.ts'
import { unreadable, unwritable } from '../../base/os/system-errors.ts'
import { checkClassName, type ServiceOptions } from '../authoring/init-service.ts'
import { type Answer, noteLines, type Terminal } from '../command-output.ts'
import { conflict } from '../options.ts'

/** The options that describe numbered directories, or a service that is already running. */
const FOREIGN = [
  ...['replicated', 'server', 'manage', 'parent', 'running', 'latest', 'undo', 'again', 'repack', 'client'],
  ...['migration', 'code', 'port', 'network', 'pid', 'unit', 'env', 'include']
]

function readHosts({ one, eachHost }: ServiceOptions): string | undefined {
  if (one === true && eachHost === true) throw conflict('--one and --each-host cannot be used together')
  if (one === true) return 'one'
  return eachHost === true ? 'each' : undefined
}

/** Asks about the hosts only if neither an option nor the project settles them. */
async function guessAndAsk(directory: string, given: Values, terminal: Terminal): Promise<GuessedService> {
  const guessed = guessService(directory, given)
  if (!guessed.missing.includes('hosts')) return guessed
  const answer = await terminal.ask?.('does one host run the service, or each host with its own data (one/each)', '')
  return answer === 'one' || answer === 'each' ? guessService(directory, { ...given, hosts: answer }) : guessed
}

function listNextCommands(named: string | undefined, guesses: GuessedService['guesses']): string[] {
  const deploy = upstart`deploy ${named === undefined ? [] : [named]}`
  const send = upstart`secrets ${SECRETS_SOURCE} ${named === undefined ? [] : ['--service', named]}`
  const hasSecrets = guesses.some(({ key }) => key === 'secrets')
  return (hasSecrets ? [send, deploy] : [deploy]).map((one) => formatCommand(one))
}

export async function initApp(named: string | undefined, options: ServiceOptions, terminal: Terminal): Promise<Answer> {
  const foreign = Object.entries(options).find(([name, value]) => FOREIGN.includes(name) && value !== undefined)
  if (foreign !== undefined) throw conflict(`--app and --${foreign[0]} cannot be used together`)
  const [name, ...others] = options.class ?? []
  if (others.length > 0) throw conflict('a service file describes one service, so --service can be given only once')
  if (name !== undefined) checkClassName(name)
  const directory = named ?? '.'
  const path = join(directory, SERVICE_FILE)
  await readdir(directory).catch(unreadable(directory, 'name the directory of the application'))
  const existing = findServiceFile(directory)
  if (existing !== undefined) throw new Refusal('Usage', `${existing} exists`, { fix: 'edit it, or remove it first' })
  const hosts = readHosts(options)
  const data = options.writes?.filter((one) => one !== 'nothing')
  const {
    text,
    name: service,
    guesses,
    missing,
    notes
  } = await guessAndAsk(directory, { name, command: options.command, data, hosts }, terminal)
  await writeWhole(path, Buffer.from(text)).catch(unwritable(path))
  const origins = [...Map.groupBy(guesses, ({ source }) => source)].map(
    ([source, some]) => `${some.map(({ key }) => key).join(', ')} from ${source}`
  )
  const lines = [
    `wrote ${path}:`,
    text.trimEnd().replaceAll(/^/gm, '  '),
    ...(origins.length === 0 ? [] : [`check these guesses: ${origins.join('; ')}`]),
    ...noteLines(notes),
    ...(missing.length === 0 ? [] : [`fill in ${missing.map((key) => `"${key}"`).join(' and ')} before you deploy`])
  ]
  const next = listNextCommands(named, guesses)
  return {
    json: {
      directory,
      version: null,
      classes: service === undefined ? [] : [service],
      files: [SERVICE_FILE],
      replaces: [],
      data: [],
      guesses,
      missing,
      notes,
      next
    },
    text: lines.join('\n'),
    next
  }
}
