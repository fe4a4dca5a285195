/**
 * Decides which fleet a command acts on (SPEC C60). Flags take precedence over environment variables, which take precedence
 * over the context file. If a flag or a variable selects the root of a different fleet, the context file is ignored entirely,
 * so that the keys in the context file never sign for the other fleet.
 */

import { existsSync, lstatSync, statSync } from 'node:fs'
import { basename, dirname, join, relative, resolve } from 'node:path'
import { type Command, Option } from 'commander'
import { Refusal, toRefusal } from '../../src/errors.ts'
import { shortHash } from '../../src/names.ts'
import { advise, formatCommand, option, type Remedy, step, upstart } from '../../src/remedy.ts'
import type { Trust } from '../../src/trust/trust.ts'
import { definitionOf } from './command.ts'
import { printMessage, type Terminal } from './command-output.ts'
import type { Connection, ConnectionOptions } from './connection.ts'
import type { FleetContext } from './context/context-file.ts'
import { AskedHostOption, conflict, hasOption, readTrust, type SigningOptions } from './options.ts'

export const CONTEXT_FILE = 'upstart-fleet.yaml'

/** The options that select the fleet and identify the operator. */
export interface FleetOptions extends ConnectionOptions, SigningOptions {
  ticket?: string | undefined
  identity?: string | undefined
}

/**
 * Returns whether the command takes a root file. The `--root` option of `root new` takes a list of keys instead, and can be
 * told apart because it has no environment variable.
 */
export const takesRoot = (command: Command): boolean =>
  command.options.some(({ long, envVar }) => long === '--root' && envVar !== undefined)

/** Returns the path of the nearest file with this name in a directory or one of its parents. */
export function findUpwards(name: string, from: string): string | undefined {
  for (let directory = resolve(from); ; directory = dirname(directory)) {
    const file = join(directory, name)
    if (existsSync(file)) return file
    if (directory === dirname(directory)) return undefined
  }
}

/**
 * Refuses a context file that belongs to another user, unless the owner is the root user. Anyone can create a file in a shared
 * directory such as /tmp, and the file decides which hosts receive signed commands. The owner of a symlink is checked too,
 * because the fleet's root file and the archive for hosts are looked up next to the symlink.
 */
function checkOwner(file: string): void {
  if ([lstatSync(file), statSync(file)].every(({ uid }) => uid === 0 || uid === process.getuid?.())) return
  throw new Refusal('Usage', `${file} belongs to another user, so it is not used automatically`, {
    fix: `use it with --context ${file}, or ignore it with --context none`
  })
}

/**
 * Reads the context file, if there is one, and lets git ignore its keys. Any command may be the first one in a new clone.
 * @param named the value of `--context`
 * @param terminal receives a warning for each key that git may not ignore
 */
export async function findContext(named: string | undefined, terminal?: Terminal): Promise<FleetContext | undefined> {
  const file = named === 'none' ? undefined : named || findUpwards(CONTEXT_FILE, '.')
  if (file === undefined) return undefined
  if (!named) checkOwner(file)
  // The YAML parser is loaded only if there is a file to read.
  const { FleetContext } = await import('./context/context-file.ts')
  const { excludeKeys } = await import('../peer/keys/work-tree.ts')
  const context = await FleetContext.read(file)
  const warnings = excludeKeys(context.privateFiles)
  if (terminal !== undefined) for (const warning of warnings) printMessage(terminal, `warning: ${warning}`)
  return context
}

/** Returns how an operator gets the ticket that the context file names, or undefined if that ticket is not what is missing. */
export function adviseOnMissingTicket(context: FleetContext | undefined): Remedy | undefined {
  if (context?.missingTicket === undefined) return undefined
  const { ticket, identity } = context.missingTicket
  // The public key in the repository may be that of another operator, so the ticket is issued for the private key.
  const issue = step('issue it', upstart`admit ${identity} --operator -o ${ticket}`)
  const request = step(
    `ask someone who has it to admit your public key as an operator, and save the ticket as ${ticket}`
  )
  return [option('repair', 'if you have the admission key', issue), option('repair', 'otherwise', request)]
}

export const contextOption = (): Option =>
  new Option('--context <file>', `context file of the fleet, or "none" (default: the nearest ${CONTEXT_FILE})`).env(
    'UPSTART_CONTEXT'
  )

/** A `root.json` that git tracks may lack the newest roots. A root that was derived from it offline would repeat a version. */
async function findNewestRoot(listed: string): Promise<string> {
  const copy = join(dirname(listed), 'newest-root.json')
  if (basename(listed) !== 'root.json' || !existsSync(copy)) return listed
  const { chooseRootFile } = await import('./context/newest-root.ts')
  return await chooseRootFile({ listed, copy })
}

/** Fills in a command's missing options from the context file, and prints which fleet the command is about to change. */
export class FleetSelection {
  readonly #program: Command
  readonly #terminal: Terminal
  #found: FleetContext | undefined
  /** The context of the running command. It is undefined if there is none, or if the command is for another fleet. */
  context: FleetContext | undefined

  constructor(program: Command, terminal: Terminal) {
    this.#program = program
    this.#terminal = terminal
  }

  attach(): void {
    // Commander checks required options before it runs `preAction`, so the `--root` option has to be set earlier than the other
    // options.
    this.#program.hook('preSubcommand', (_, command) => this.#offerRoot(command))
    this.#program.hook('preAction', (_, command) => this.#complete(command))
    this.#program.hook('preAction', (_, command) => this.#selectAskedHost(command))
  }

  #selectAskedHost(command: Command): void {
    const name = command.getOptionValue('host') as string | undefined
    if (name === undefined || !command.options.some((one) => one instanceof AskedHostOption)) return
    const rival = ['peer', 'data'].find((one) => command.getOptionValueSource(one) === 'cli')
    if (rival !== undefined) throw conflict(`--host and --${rival} both select a peer`)
    const hosts = this.context?.hosts ?? []
    const host = hosts.find((one) => one.name === name || one.ssh === name)
    if (host === undefined)
      throw new Refusal('Usage', `no context file of this fleet lists a host ${name}`, {
        fix: hosts.length === 0 ? 'pass --peer ADDRESS' : `its hosts are ${hosts.map((one) => one.name).join(', ')}`
      })
    command.setOptionValueWithSource('peer', [host.address], 'cli')
    // A data directory from the environment belongs to the peer on this machine.
    command.setOptionValue('data', undefined)
  }

  async #offerRoot(command: Command): Promise<void> {
    // In a group, the chosen command decides, because `fleet new` may name a context file that does not exist yet.
    command.hook('preSubcommand', (_, chosen) => this.#offerRoot(chosen))
    if (!takesRoot(command)) return
    this.#found = await findContext(this.#program.getOptionValue('context') as string | undefined, this.#terminal)
    if (this.#found === undefined) return
    command.setOptionValueWithSource('root', this.#found.root, 'config')
  }

  async #complete(command: Command): Promise<void> {
    const given = command.getOptionValue('root') as string | undefined
    if (!takesRoot(command) || given === undefined) return
    const root = await findNewestRoot(given)
    if (root !== given) command.setOptionValueWithSource('root', root, command.getOptionValueSource('root')!)
    const found = this.#found
    // Without a context file, the line that identifies the fleet is printed only on a terminal, so that existing scripts see
    // the same output as before.
    const { role, changesFleet = role !== undefined } = definitionOf(command)!
    const isNamed = changesFleet && (found !== undefined || this.#terminal.columns?.() !== undefined)
    if (found === undefined && !isNamed) return
    const { fleet } = await readTrust(root)
    const isOfContext =
      found !== undefined &&
      (root === found.root || (existsSync(found.root) && fleet === (await readTrust(found.root)).fleet))
    if (isOfContext) this.#applyContext(command, found)
    if (!isNamed) return
    const other = found === undefined ? '' : `, not ${found.name} of ${relative('.', found.file)}`
    const text = isOfContext
      ? `fleet ${found.name} (${shortHash(fleet)})`
      : `fleet ${shortHash(fleet)} of ${root}${other}`
    printMessage(this.#terminal, text)
  }

  /**
   * Keeps the context's root file up to date, so that offline commands such as `sign` know the keys of a newer root. The client
   * verifies each root against its predecessor.
   */
  followRoots(connection: Connection): Connection {
    const { context } = this
    if (context === undefined) return connection
    const readRoots = connection.trust.bind(connection)
    const injectRoot = connection.injectRoot.bind(connection)
    connection.trust = async () => {
      const trust = await readRoots()
      await this.#keepRoots(context, trust)
      return trust
    }
    connection.injectRoot = async (bytes) => {
      const answer = await injectRoot(bytes)
      await connection.trust()
      return answer
    }
    return connection
  }

  async #keepRoots(context: FleetContext, trust: Trust): Promise<void> {
    const stored = await readTrust(context.root)
    if (trust.fleet !== stored.fleet || trust.root.version <= stored.root.version) return
    // A failed write, for example in a read-only checkout, is not fatal, because this command already has the newer root.
    const refusal = await context.saveRoots(trust).catch(toRefusal)
    if (refusal !== undefined) return printMessage(this.#terminal, `note: ${refusal.problem}`)
    const { listed } = context.rootFiles
    if (context.root === listed) return
    const update = formatCommand(upstart`root show --out ${listed}`)
    printMessage(
      this.#terminal,
      `note: ${listed} lacks root ${trust.root.version}; to commit that root, run: ${update}`
    )
  }

  /** A peer that refuses an operator does not know which file the operator lacks. Returns the error with that file and its remedy. */
  explainRefusal(error: unknown): unknown {
    const isRefused = error instanceof Refusal && error.code === 'NotAdmitted'
    if (!isRefused || this.#program.getOptionValue('ticket') !== undefined) return error
    const fix = adviseOnMissingTicket(this.context)
    if (fix === undefined) return error
    const problem = `the fleet is private, and your ticket ${this.context!.missingTicket!.ticket} is missing`
    return new Refusal('NotAdmitted', problem, { fix, cause: error })
  }

  #applyContext(command: Command, context: FleetContext): void {
    this.context = context
    command.setOptionValue('contextFile', context.file)
    const given = command.optsWithGlobals<FleetOptions & { data?: string; export?: string; turns?: boolean }>()
    const fill = (target: Command, name: keyof FleetOptions, value: string | string[] | undefined): void => {
      if (given[name] === undefined && value !== undefined && value.length > 0)
        target.setOptionValueWithSource(name, value, 'config')
    }
    fill(this.#program, 'ticket', context.credentials.ticket)
    fill(this.#program, 'identity', context.credentials.identity)
    // A command with `--data` acts on the peer in that directory, which may not be the first host in the context file.
    // `leave --export` reads the peer's id from the directory, so any peer can deliver its command.
    if (given.data !== undefined && given.export === undefined) return
    if (command.name() === 'leave' && command.args.length === 0 && (given.peer ?? given.data) === undefined)
      throw new Refusal('Usage', 'the command does not specify which peer should leave', {
        fix: advise('repair', 'specify the peer by name', upstart`leave NAME`)
      })
    if (hasOption(command, '--peer')) fill(command, 'peer', context.addresses)
    const { role } = definitionOf(command)!
    if (role === undefined || given.signWith !== undefined) return
    // `undo --no-turns` signs an operator command in addition to the rollback.
    const operatorKeys = given.turns === false ? context.keysOf('operator') : []
    fill(command, 'sign', [...new Set([...context.keysOf(role), ...operatorKeys])])
  }
}
