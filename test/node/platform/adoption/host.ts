/** The test host for `upstart adopt`: a service with its data and a client, and a peer that waits for the data. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, chownSync, mkdirSync, mkdtempSync, readdirSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import type { Client } from '../../../../node/index.ts'
import { findJournalDirectory, type Journal, readJournal } from '../../../../node/platform/adoption/journal.ts'
import type { DaemonInit } from '../../../harness/daemons.ts'
import { type Daemon, LiveFleet, until } from '../../../harness/fleet.ts'
import { freePort } from '../../../harness/free-port.ts'
import { NOTES, NotesService, NotesWriter, notes } from '../../../harness/notes-service.ts'
import { removeDirectory } from '../../../harness/removal.ts'

const PRESENT = fileURLToPath(new URL('../../../..', import.meta.url))
const PROGRAM = 'node/bin/upstart-peer.js'
/** A hook command that kills its parent process, `upstart adopt`. */
const KILL = 'kill -9 $PPID'
/** Each note is a file that every later command copies. Without a pause, the writer would also take a whole CPU core. */
const WRITER_PAUSE_MS = 50

type PeerInit = Omit<DaemonInit, 'name' | 'group'>

/** The compile cache of each other user, who cannot write to the cache of the test run. */
const caches = new Map<number, string>()

function createCache(user: number): string {
  const directory = mkdtempSync(join(tmpdir(), 'compiled-'))
  chownSync(directory, user, user)
  process.once('exit', () => removeDirectory(directory))
  return directory
}

/** An earlier release starts too rarely to gain from a compile cache, and needs no loader for the libraries of this checkout. */
const EARLIER_ENVIRONMENT = { NODE_DISABLE_COMPILE_CACHE: '1', NODE_OPTIONS: undefined }

const runningEarlier = (release: string, init: PeerInit): PeerInit => ({
  ...init,
  program: join(release, PROGRAM),
  environment: { ...init.environment, ...EARLIER_ENVIRONMENT }
})

/** Returns the options that start a peer as another user. Only root can use them. */
function ownedBy(user: number, directory: string) {
  chmodSync(directory, 0o755)
  mkdirSync(join(directory, 'p0'), { mode: 0o700 })
  chownSync(join(directory, 'p0'), user, user)
  return {
    inside: ['setpriv', `--reuid=${user}`, `--regid=${user}`, '--clear-groups'],
    environment: { HOME: directory, NODE_COMPILE_CACHE: caches.getOrInsertComputed(user, createCache) }
  }
}

/** A fleet of one peer that waits for the data of a service, and the service with its client. */
export class Host {
  readonly fleet: LiveFleet
  readonly service: NotesService
  readonly writer: NotesWriter
  readonly client: Client
  peer: Daemon
  /** The directory of the release whose `upstart` is run. */
  #release = PRESENT
  /** How the peer is started. */
  readonly #init: PeerInit

  private constructor(fleet: LiveFleet, service: NotesService, peer: Daemon, client: Client, init: PeerInit) {
    this.#init = init
    this.fleet = fleet
    this.service = service
    this.peer = peer
    this.client = client
    this.writer = new NotesWriter(service.port)
    this.writer.pauseMs = WRITER_PAUSE_MS
  }

  /**
   * @param user the accounts of the peer and of the service. They default to the account of the test.
   * @param release the directory of the release that runs until `replaceRelease`. It defaults to the current release.
   */
  static async begin(
    kind: 'files' | 'sqlite',
    [user, serviceUser]: [user?: number, serviceUser?: number] = [],
    release = PRESENT
  ): Promise<Host> {
    const fleet = await LiveFleet.create()
    const port = await freePort()
    if (serviceUser !== undefined) chmodSync(fleet.directory, 0o755)
    const service = new NotesService(join(fleet.directory, 'service'), port, kind, serviceUser)
    await service.start()
    const listen = ['--listen', `/ip4/127.0.0.1/tcp/${await freePort()}`, '--log-level', 'info,objects=debug']
    const adopting = ['--adopt', 'Notes', '--proxy', `Notes@1=127.0.0.1:${port}`]
    const other = user === undefined ? {} : ownedBy(user, fleet.directory)
    const init: PeerInit = { flags: [...listen, ...adopting], ...other }
    const peer = await fleet.spawn('p0', 'g0', [], release === PRESENT ? init : runningEarlier(release, init))
    const client = await fleet.client()
    await client.injectUpgrade(await fleet.pack('', NOTES))
    const host = new Host(fleet, service, peer, client, init)
    host.#release = release
    await until('the class waits for its data', async () => (await host.reason()).startsWith('waits for the data'))
    return host
  }

  get data(): string {
    return join(this.fleet.directory, 'p0')
  }
  get step(): Journal['step'] | undefined {
    return readJournal(this.data, 'Notes')?.journal.step
  }

  async reason(): Promise<string> {
    return (await this.client.status()).objects['Notes']?.reason ?? ''
  }

  start(...args: string[]) {
    return this.#startAt(this.data, args)
  }

  #startAt(data: string, args: readonly string[]) {
    const command = [join(this.#release, 'node/bin/upstart.js'), '--json', 'adopt', 'Notes', '--data', data, ...args]
    const env = this.#release === PRESENT ? process.env : { ...process.env, ...EARLIER_ENVIRONMENT }
    const child = spawn(process.execPath, command, { stdio: ['ignore', 'pipe', 'ignore'], env })
    const said = text(child.stdout)
    const output = once(child, 'exit').then(async () => JSON.parse((await said) || '{}') as Record<string, any>)
    // If the peer crashes, the test fails with the peer's log, and not with a command that got no response.
    return { child, ended: this.fleet.processes.guard(output) }
  }

  /** Switches the command, but not the peer, to the current release. */
  replaceCommand(): void {
    this.#release = PRESENT
  }

  /** Switches both the command and the peer to the current release. */
  async replaceRelease(): Promise<void> {
    this.replaceCommand()
    await this.fleet.processes.stop(this.peer, 'SIGTERM')
    this.peer = await this.fleet.spawn('p0', 'g0', [], this.#init)
  }

  /** Returns the output of `upstart adopt`, or an empty object if it was killed. */
  adopt(...args: string[]): Promise<Record<string, any>> {
    return this.start(...args).ended
  }

  /** Like `adopt`, but returns the text that an operator sees. */
  adoptAsText(): Promise<string> {
    const command = [join(this.#release, 'node/bin/upstart.js'), 'adopt', 'Notes', '--data', this.data]
    return text(spawn(process.execPath, command, { stdio: ['ignore', 'pipe', 'ignore'] }).stdout)
  }

  /** Like `adopt`, but for another peer of the fleet. */
  adoptAt(peer: string, ...args: string[]): Promise<Record<string, any>> {
    return this.#startAt(join(this.fleet.directory, peer), args).ended
  }

  /** Runs `upstart adopt` and kills it before or after the hook command of `flag`. @returns the original arguments */
  async killedAt(flag: string, where: 'before' | 'after', args: string[]): Promise<string[]> {
    const command = this.service.flags[this.service.flags.indexOf(flag) + 1]!
    const killing = where === 'before' ? `${KILL}; ${command}` : `${command}; ${KILL}`
    assert.deepEqual(await this.adopt(...args, flag, killing), {})
    return [flag, command]
  }

  /** Kills the peer when it starts the given object command during an adoption or its undo. */
  async killPeerAt(command: string, args = this.service.flags): Promise<Record<string, any>> {
    const seen = this.peer.stderr.length
    const { ended } = this.start(...args)
    const isBegun = (line: string): boolean => line.includes(`"command":"${command}"`)
    await this.#untilDuring(ended, `the peer is to ${command}`, () => this.peer.stderr.slice(seen).some(isBegun))
    await this.fleet.processes.stop(this.peer)
    await this.fleet.processes.restart(this.peer)
    return await ended
  }

  /** Kills every process of the host at the given step, and then restarts those that would start at boot. */
  async losePowerAt(step: Journal['step'], args: string[]): Promise<void> {
    const { child, ended } = this.start(...args)
    await this.#untilDuring(ended, `the command is ${step}`, () => this.step === step)
    child.kill('SIGKILL')
    await Promise.all([ended, this.fleet.processes.stop(this.peer), this.service.end('SIGKILL')])
    await Promise.all([this.service.boot(), this.fleet.processes.restart(this.peer)])
  }

  /** Waits for a step of a running command. If the command fails before that step, its error is reported at once. */
  async #untilDuring(ended: Promise<Record<string, any>>, what: string, isReached: () => boolean): Promise<void> {
    let failure: unknown
    ended.then(
      ({ error }) => (failure = error && new Error(`${what}: the command failed first: ${JSON.stringify(error)}`)),
      (error: unknown) => (failure = error)
    )
    const explain = () => this.peer.stderr.slice(-20)
    await until(what, () => isReached() || failure !== undefined, 120_000, explain)
    if (!isReached()) throw failure
  }

  /** Undoes the adoption, and checks that the service runs again with every acknowledged note. */
  async checkReturn(): Promise<void> {
    const returned = await this.adopt('--undo')
    assert.equal(returned['state'], 'returned', JSON.stringify(returned))
    await this.check()
    assert.equal(this.service.isRunning, true)
  }

  async check(): Promise<void> {
    await this.writer.more()
    const acknowledged = [...this.writer.acknowledged]
    const all = new Set(await notes(this.service.port))
    assert.deepEqual(
      acknowledged.filter((note) => !all.has(note)),
      []
    )
  }

  async end(): Promise<void> {
    // Root keeps some journals outside of the data directory.
    const records = findJournalDirectory(this.data, 'Notes')
    if (!records.startsWith(this.data)) removeDirectory(records)
    await this.writer.end()
    await this.fleet.close()
    await this.service.end()
  }

  /** The directory in which the object keeps the service's data. */
  get adopted(): string {
    const [attempt] = readdirSync(join(this.data, 'objects', 'Notes'))
    return join(this.data, 'objects', 'Notes', attempt!, 'files', 'object')
  }

  /** Checks that an adoption and its undo lose nothing while a client writes continuously. */
  async checkRoundTrip(whenAdopted: () => void = () => undefined): Promise<void> {
    this.writer.pauseMs = 0
    await this.writer.more()
    const adopted = await this.adopt(...this.service.flags)
    assert.equal(adopted['state'], 'adopted', JSON.stringify(adopted))
    assert.equal(this.service.isRunning, false)
    await this.check()
    whenAdopted()
    const there = this.writer.longestWaitMs
    const pauseMs = Math.round(adopted['pauseMs'])
    this.writer.longestWaitMs = 0
    await this.checkReturn()
    this.writer.pauseMs = WRITER_PAUSE_MS
    const waited = [there, this.writer.longestWaitMs].map((ms) => `${Math.round(ms)} ms`)
    const { length } = this.writer.acknowledged
    console.log(
      `      the pause took ${pauseMs} ms; of ${length} writes one waited ${waited[0]}, and ${waited[1]} on the way back`
    )
  }

  /** Checks that the command is refused, and that the service still runs with everything that its client wrote. */
  async checkRefused(pattern: RegExp, ...args: string[]): Promise<void> {
    const { error } = await this.adopt(...args)
    assert.match(error?.message ?? 'no error', pattern)
    assert.equal(this.service.isRunning, true)
    await this.check()
  }
}
