/**
 * Serves one connection from the peer (SPEC X31). Every request is validated, and is checked against root's file, before anything
 * else happens. The agent decides nothing about upgrades: the peer says when to stop, install and start.
 *
 * Requests that change something run one at a time. A request that has begun is completed even if the peer disconnects, so a
 * crash of the peer never interrupts dpkg.
 */
import type { Duplex, Readable } from 'node:stream'
import { Apt } from './apt.ts'
import { Correctable } from './correctable.ts'
import { directoryOf, touch, Upload } from './directories.ts'
import { findSharingUnits, GRANTS_FILE, type Grant, MissingGrant, readGrant } from './grants.ts'
import { withInstallationLock } from './installation-lock.ts'
import { type Cause, findCause } from './own-exit.ts'
import { mayBeLocked, PackagesLocked } from './package-lock.ts'
import { type Installation, type Packages, parseRequest, type Request, readMessages, writeMessage } from './requests.ts'
import { findLaterChanges } from './running-version.ts'
import { output, type System } from './system.ts'
import {
  checkProgram,
  checkUnprivileged,
  DROP_IN,
  findHookAccount,
  formatDropIn,
  formatExecStart,
  readDropIn,
  resolveCommand,
  STATE,
  setDropIn,
  show
} from './systemd.ts'
import { COMMAND_SETTINGS, checkCommand, describeOtherCommand, type Settings, UnusableCommand } from './unit-command.ts'

/** These operations do not wait for others, so the peer can watch and stop a unit during a long download. */
const CONCURRENT: ReadonlySet<Request['op']> = new Set([
  'inspect',
  'compare',
  'compare-running',
  'journal',
  'find-directory',
  'start',
  'stop',
  'reload',
  'reset-failed'
])
const MAX_PENDING = 32
/** Lines of the journal are dropped while the peer has this many bytes left to read. */
const MAX_UNREAD_BYTES = 2 ** 20
const MAX_JOURNAL_LINE = 4000
/** How long an installation may rely on the examination of its unit, in milliseconds. Repeating it would prolong the downtime. */
const EXAMINED_MS = 10_000
/** How long the cause of a unit's inactivity is reused. systemd forgets the time of the last change when it unloads a unit. */
const CAUSE_MS = 30_000

/** Resolves when the connection has closed and its last request is complete. */
export async function serve(connection: Duplex, system: System): Promise<void> {
  const session = new Session(connection, system)
  const pending = new Set<Promise<void>>()
  let queue: Promise<unknown> = Promise.resolve()
  const perform = async (message: Record<string, unknown>): Promise<unknown> => {
    const request = parseRequest(message)
    if (CONCURRENT.has(request.op)) return await session.perform(request)
    const result = queue.then(() => (connection.destroyed ? null : session.perform(request)))
    queue = Promise.allSettled([result])
    return await result
  }
  readMessages(connection, (message) => {
    const { id } = message
    if (!Number.isSafeInteger(id) || pending.size >= MAX_PENDING || connection.writableLength > 2 * MAX_UNREAD_BYTES)
      connection.destroy()
    if (connection.destroyed) return
    const done: Promise<void> = perform(message)
      .then(
        (result = null) => (result === HANDED_OVER ? undefined : writeMessage(connection, { id, result })),
        (error: Error) => writeMessage(connection, { id, ...describeFailure(error) })
      )
      .finally(() => pending.delete(done))
    pending.add(done)
  })
  // A broken connection needs no other handling than a closed one.
  await new Promise((resolve) =>
    connection
      .on('error', resolve)
      .on('close', resolve)
      .on('end', () => connection.destroy())
  )
  await Promise.all(pending)
  session.close()
}

/** The field `error` marks a response as a failure, and has the whole message. */
function describeFailure(error: Error): object {
  const problem = error.message
  if (error instanceof UnusableCommand) return { error: problem, isUnusable: true }
  if (error instanceof MissingGrant)
    return { error: `${problem}; correct ${GRANTS_FILE} on the host`, problem, missing: error.missing }
  const parts = error instanceof Correctable ? { problem: error.problem, fix: error.fix } : {}
  return { error: problem, ...parts, isTemporary: error instanceof PackagesLocked }
}

/** The result of a request to which another program responds. */
const HANDED_OVER = Symbol('handed over')

class Session {
  readonly #connection: Duplex
  readonly #system: System
  readonly #apt: Apt
  #upload: Upload | undefined
  #journal: Readable | undefined
  /** The unit that this connection last found to be unprivileged, and the state of the host's packages at that time. */
  #examined: { unit: string; stamp: string; at: number; settings: Settings } | undefined
  /** Why a unit is inactive. The peer inspects such a unit every second, which is too often to search the journal. */
  #cause: { change: string; found: Promise<Cause>; at: number } | undefined

  constructor(connection: Duplex, system: System) {
    this.#connection = connection
    this.#system = system
    this.#apt = new Apt(system)
  }

  async perform(request: Request): Promise<unknown> {
    const system = this.#system
    const { unit } = request
    const grant = readGrant(system, unit)
    if ('packages' in request) checkListed(request.packages, unit, grant)
    if ('after' in request) checkListed(request.after, unit, grant)
    switch (request.op) {
      case 'inspect':
        return await this.#inspect(unit, false)
      case 'start':
        this.#cause = undefined
        // A unit may not become active before its cluster has a quorum.
        return void (await output(system, ['systemctl', 'start', '--no-block', '--', unit]))
      case 'stop':
        await output(system, ['systemctl', 'stop', '--', unit])
        return { ...(await this.#inspect(unit, true)), arePackagesLocked: mayBeLocked(system) }
      case 'reload':
      case 'reset-failed':
        return void (await output(system, ['systemctl', request.op, '--', unit]))
      case 'journal':
        // The journal knows no aliases.
        return this.#followJournal((await show(system, unit, ['Id']))['Id'] || unit)
      case 'hooks':
        system.becomeHookRunner(await findHookAccount(system, unit, grant, false), request.id)
        return HANDED_OVER
      case 'keep':
        return void (await this.#apt.keep(request.packages))
      case 'prepare':
        this.#examined = undefined
        await this.#check(unit, request, grant)
        await findHookAccount(system, unit, grant, true)
        return await this.#apt.prepare(request.packages, grant.packages)
      case 'prepare-rollback':
        return await this.#apt.prepareRollback(request.packages, request.after, grant.packages)
      case 'compare':
        return await this.#compare(unit, request)
      case 'compare-running': {
        const differences = await this.#compare(unit, request)
        if (differences.length > 0) return differences
        return (await findLaterChanges(system, unit, request)) ?? [`systemd does not tell when ${unit} started`]
      }
      case 'install':
        return await withInstallationLock(system, () => this.#install(unit, request, grant))
      case 'find-directory': {
        const path = directoryOf(system, unit, request.directory)
        return { path, isComplete: touch(path) }
      }
      case 'open-directory':
        return await this.#openDirectory(unit, request.directory)
      case 'add-directory':
        return this.#uploadFor(unit).addDirectory(request.path)
      case 'add-symlink':
        return this.#uploadFor(unit).addSymlink(request.path, request.target)
      case 'add-file':
        return this.#uploadFor(unit).addFile(request.path, request.isExecutable)
      case 'append':
        return this.#uploadFor(unit).append(Buffer.from(request.base64, 'base64'))
      case 'close-directory':
        this.#uploadFor(unit).close()
        this.#upload = undefined
        return undefined
    }
  }

  close(): void {
    this.#upload?.discard()
    this.#journal?.destroy()
  }

  /** Returns the unit's properties, and the `Cause` if the unit is inactive. */
  async #inspect(unit: string, isAfterStop: boolean): Promise<object> {
    const names = [...STATE, 'Id', 'StateChangeTimestampMonotonic']
    const { Id, StateChangeTimestampMonotonic: changedAt, ...state } = await show(this.#system, unit, names)
    if (state['ActiveState'] !== 'inactive' || state['Job'] !== '') {
      this.#cause = undefined
      return state
    }
    const change = `${unit} ${changedAt}`
    const at = performance.now()
    if (isAfterStop || this.#cause?.change !== change || at >= this.#cause.at + CAUSE_MS) {
      const warn = (line: string): void => writeMessage(this.#connection, { line })
      this.#cause = { change, at, found: isAfterStop ? Promise.resolve({}) : findCause(this.#system, Id || unit, warn) }
    }
    return { ...state, ...(await this.#cause.found) }
  }

  /** Returns the drop-in that the installation needs, or an empty string. @throws Error if the installation is not allowed */
  async #check(unit: string, installation: Installation, grant: Grant): Promise<string> {
    // Another version of a package may bring a unit file that runs the command of a drop-in as root.
    if (Object.keys(installation.packages).length > 0) {
      if (installation.command !== null) throw new Error('a command cannot be combined with packages')
      const other = findSharingUnits(this.#system, unit, grant).find((one) => readDropIn(this.#system, one) !== '')
      if (other !== undefined)
        throw new Correctable(
          `${other} runs a program from a bundle, and shares packages with ${unit}`,
          'list the packages for only one of them'
        )
    }
    const words = resolveCommand(this.#system, unit, installation)
    if (words === undefined) return ''
    const settings = await this.#examine(unit)
    const directory = directoryOf(this.#system, unit, installation.directory!)
    checkProgram(this.#system, unit, installation)
    checkCommand(this.#system, unit, words[0]!, directory, settings)
    return formatDropIn(words, readDropIn(this.#system, unit), settings['NoExecPaths'] === '' ? undefined : directory)
  }

  /** @throws Error if a command of a bundle could get privileges through the unit */
  async #examine(unit: string): Promise<Settings> {
    const last = this.#examined
    const stamp = this.#apt.stamp()
    const at = performance.now()
    if (last?.unit === unit && last.stamp === stamp && at < last.at + EXAMINED_MS) return last.settings
    // systemd would read new files together with the drop-in, and `NeedDaemonReload` misses a new directory of drop-ins.
    await output(this.#system, ['systemctl', 'daemon-reload'])
    await checkUnprivileged(this.#system, unit)
    this.#examined = { unit, stamp, at, settings: await show(this.#system, unit, COMMAND_SETTINGS) }
    return this.#examined.settings
  }

  /** Describes each way in which the host differs from an installation. */
  async #compare(unit: string, installation: Installation): Promise<string[]> {
    const differing = await this.#apt.compare(installation.packages)
    const differences = differing.map(({ name, found, version }) => `${name} is ${found} instead of ${version}`)
    const words = resolveCommand(this.#system, unit, installation)
    const dropIn = readDropIn(this.#system, unit)
    if (words === undefined ? dropIn !== '' : !dropIn.startsWith(formatExecStart(words)))
      return [...differences, `the drop-in ${DROP_IN} of ${unit} is missing or has another command`]
    const other = words && (await describeOtherCommand(this.#system, unit, words[0]!))
    return other === undefined ? differences : [...differences, other]
  }

  /** Returns whether the unit, if it is running, may have been started before its command or its packages changed. */
  async #install(unit: string, installation: Installation, grant: Grant): Promise<boolean> {
    // The drop-in goes first, because a package's scripts start the unit.
    const isReloaded = await setDropIn(this.#system, unit, await this.#check(unit, installation, grant))
    const [difference] = installation.command === null ? [] : await this.#compare(unit, installation)
    if (difference !== undefined) throw new Error(difference)
    if (!(await this.#apt.install(installation.packages, grant.packages)) && isReloaded) return true
    // A client of the unit's socket may have started the old program, and not every package restarts its unit.
    return (await findLaterChanges(this.#system, unit, installation))?.length !== 0
  }

  async #openDirectory(unit: string, id: string): Promise<void> {
    await checkUnprivileged(this.#system, unit)
    this.#upload?.discard()
    this.#upload = new Upload(this.#system, unit, id, readDropIn(this.#system, unit))
  }

  #uploadFor(unit: string): Upload {
    if (this.#upload?.unit !== unit) throw new Error(`no directory of ${unit} is open`)
    return this.#upload
  }

  #followJournal(unit: string): void {
    const connection = this.#connection
    this.#journal?.destroy()
    this.#journal = this.#system.follow(['journalctl', '--follow', '--lines=0', '--output=cat', `--unit=${unit}`])
    const send = (line: string): void => {
      if (connection.writableLength < MAX_UNREAD_BYTES)
        writeMessage(connection, { line: line.slice(0, MAX_JOURNAL_LINE) })
    }
    // Node's `readline` would also split at U+2028 and U+2029.
    let rest = ''
    this.#journal.setEncoding('utf8').on('data', (chunk: string) => {
      const lines = (rest + chunk).split(/\r?\n/)
      rest = lines.pop()!.slice(0, MAX_JOURNAL_LINE)
      for (const line of lines) send(line)
    })
    this.#journal.on('error', (error: Error) => send(`the journal cannot be read: ${error.message}`))
  }
}

function checkListed(packages: Packages, unit: string, grant: Grant): void {
  const unlisted = Object.keys(packages).filter((name) => !grant.packages.includes(name))
  if (unlisted.length === 0) return
  throw new MissingGrant(`${GRANTS_FILE} does not list ${unlisted.join(', ')} for ${unit}`, { packages: unlisted })
}
