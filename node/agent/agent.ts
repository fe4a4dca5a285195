/**
 * Serves one connection from the peer (SPEC X31). Every request is validated, and is checked against root's file, before anything
 * else happens. The agent decides nothing about upgrades: the peer says when to stop, install and start.
 *
 * Requests that change something run one at a time. A request that has begun is completed even if the peer disconnects, so a
 * crash of the peer never interrupts dpkg.
 */
import { createInterface } from 'node:readline'
import type { Duplex, Readable } from 'node:stream'
import { Apt } from './apt.ts'
import { directoryOf, touch, Upload } from './directories.ts'
import { findSharingUnits, GRANTS_FILE, type Grant, readGrant } from './grants.ts'
import { withInstallationLock } from './installation-lock.ts'
import { hasExitedByItself } from './own-exit.ts'
import { type Installation, type Packages, parseRequest, type Request, readMessages, writeMessage } from './requests.ts'
import { findLaterChanges } from './running-version.ts'
import { output, type System } from './system.ts'
import {
  checkProgram,
  checkUnprivileged,
  findHookAccount,
  formatDropIn,
  readDropIn,
  resolveCommand,
  STATE,
  setDropIn,
  show
} from './systemd.ts'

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
        (error: Error) => writeMessage(connection, { id, error: error.message })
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

/** The result of a request to which another program responds. */
const HANDED_OVER = Symbol('handed over')

class Session {
  readonly #connection: Duplex
  readonly #system: System
  readonly #apt: Apt
  #upload: Upload | undefined
  #journal: Readable | undefined
  /** The state of the host's packages when this connection last made systemd read the unit files. */
  #reloadedAt = ''
  /** The unit that this connection last found to be unprivileged, and the state of the host's packages at that time. */
  #examined: { unit: string; stamp: string; at: number } | undefined
  /** Why a unit is inactive. The peer inspects such a unit every second, which is too often to search the journal. */
  #cause: { change: string; isOwnExit: Promise<boolean>; at: number } | undefined

  constructor(connection: Duplex, system: System) {
    this.#connection = connection
    this.#system = system
    this.#apt = new Apt(system)
  }

  async perform(request: Request): Promise<unknown> {
    const [system, { unit }] = [this.#system, request]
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
        return await this.#inspect(unit, true)
      case 'reload':
      case 'reset-failed':
        return void (await output(system, ['systemctl', request.op, '--', unit]))
      case 'journal':
        return this.#followJournal(unit)
      case 'hooks':
        system.becomeHookRunner(await findHookAccount(system, unit, grant), request.id)
        return HANDED_OVER
      case 'keep':
        return void (await this.#apt.keep(request.packages))
      case 'prepare':
        this.#examined = undefined
        await this.#check(unit, request, grant)
        await findHookAccount(system, unit, grant)
        return void (await this.#apt.prepare(request.packages, { unit, ...grant }))
      case 'prepare-rollback':
        return await this.#apt.prepareRollback(request.packages, request.after, { unit, ...grant })
      case 'compare':
        return await this.#compare(unit, request)
      case 'compare-running': {
        const differences = await this.#compare(unit, request)
        return differences.length > 0 ? differences : await findLaterChanges(system, unit, request)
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

  /** Returns the unit's properties, and adds `isOwnExit` if its server is known to have exited with 0 by itself. */
  async #inspect(unit: string, isAfterStop: boolean): Promise<object> {
    const names = [...STATE, 'Id', 'StateChangeTimestampMonotonic']
    const { Id, StateChangeTimestampMonotonic: changedAt, ...state } = await show(this.#system, unit, names)
    if (state['ActiveState'] !== 'inactive' || state['Job'] !== '') {
      this.#cause = undefined
      return state
    }
    const [change, at] = [`${unit} ${changedAt}`, performance.now()]
    if (this.#cause?.change !== change || at >= this.#cause.at + CAUSE_MS)
      this.#cause = { change, at, isOwnExit: isAfterStop ? Promise.resolve(false) : this.#isOwnExit(Id || unit) }
    return (await this.#cause.isOwnExit) ? { ...state, isOwnExit: true } : state
  }

  /** Without evidence the unit counts as stopped by an administrator, so that the peer leaves it alone. */
  #isOwnExit(id: string): Promise<boolean> {
    return hasExitedByItself(this.#system, id).catch((error: Error) => {
      writeMessage(this.#connection, { line: `the journal does not tell why ${id} is inactive: ${error.message}` })
      return false
    })
  }

  async #check(unit: string, installation: Installation, grant: Grant): Promise<void> {
    // Another version of a package may bring a unit file that runs the command of a drop-in as root.
    if (Object.keys(installation.packages).length > 0) {
      if (installation.command !== null) throw new Error('a command cannot be combined with packages')
      const other = findSharingUnits(this.#system, unit, grant).find((one) => readDropIn(this.#system, one) !== '')
      if (other !== undefined)
        throw new Error(
          `${other} runs a program from a bundle, and shares packages with ${unit}; list the packages for only one of them`
        )
    }
    if (installation.command === null) return
    await this.#examine(unit)
    checkProgram(this.#system, unit, installation)
  }

  /** @throws Error if a command of a bundle could get privileges through the unit */
  async #examine(unit: string): Promise<void> {
    const [last, stamp, at] = [this.#examined, this.#apt.stamp(), performance.now()]
    if (last?.unit === unit && last.stamp === stamp && at < last.at + EXAMINED_MS) return
    // systemd may not have read the unit file that a package has brought, and would do so together with the drop-in.
    if (stamp !== this.#reloadedAt) await output(this.#system, ['systemctl', 'daemon-reload'])
    this.#reloadedAt = stamp
    await checkUnprivileged(this.#system, unit)
    this.#examined = { unit, stamp, at }
  }

  /** Describes each way in which the host differs from an installation. */
  async #compare(unit: string, installation: Installation): Promise<string[]> {
    const { packages } = installation
    const differing = [...(await this.#apt.compare(packages))]
    const differences = differing.map(([name, found]) => `${name} is ${found} instead of ${packages[name]}`)
    const words = resolveCommand(this.#system, unit, installation)
    if (readDropIn(this.#system, unit) !== formatDropIn(words))
      differences.push(`the drop-in upstart-peer.conf of ${unit} is missing or has another command`)
    else if (words !== undefined && !(await show(this.#system, unit, ['ExecStart']))['ExecStart']!.includes(words[0]!))
      differences.push(`${unit} does not use the command in its drop-in upstart-peer.conf`)
    return differences
  }

  /** Returns whether the unit's command may have changed although no package's scripts have restarted the unit since. */
  async #install(unit: string, installation: Installation, grant: Grant): Promise<boolean> {
    await this.#check(unit, installation, grant)
    // The drop-in goes first, because a package's scripts start the unit.
    const isReloaded = await setDropIn(
      this.#system,
      unit,
      formatDropIn(resolveCommand(this.#system, unit, installation))
    )
    return !(await this.#apt.install(installation.packages, { unit, ...grant })) && isReloaded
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
    createInterface({ input: this.#journal })
      .on('line', send)
      .on('error', (error: Error) => send(`the journal cannot be read: ${error.message}`))
  }
}

function checkListed(packages: Packages, unit: string, grant: Grant): void {
  const unlisted = Object.keys(packages).filter((name) => !grant.packages.includes(name))
  if (unlisted.length === 0) return
  throw new Error(
    `${GRANTS_FILE} does not list ${unlisted.join(', ')} for ${unit}; list them with "upstart host add --manage ${unit} --package ${unlisted.join(' --package ')}"`
  )
}
