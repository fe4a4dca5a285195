/**
 * The driver of real peers in tests and benchmarks. It runs a fleet on loopback: in this process, as `upstart-peer` processes
 * (`daemons.ts`), or with several peers in each process (`crowd.ts`).
 */
import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { copyFile, cp, mkdtemp, readdir, readFile, rename, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { pack } from '../../node/authoring/pack/pack.ts'
import {
  type Client,
  type Credentials,
  createClient,
  createPeer,
  type RunningPeer,
  type Status
} from '../../node/index.ts'
import { openUpgradeFile, type UpgradeFile } from '../../node/peer/bundles/upgrade-file.ts'
import { loadPeerKey } from '../../node/peer/keys/peer-key.ts'
import { ownDirectory } from '../../node/peer/store/data-directory.ts'
import type { StatementBody } from '../../src/statements/statement.ts'
import { type Envelope, signStatement, signTicket } from '../../src/trust/signed-metadata.ts'
import type { TicketBody } from '../../src/trust/ticket.ts'
import type { Manifest } from '../../src/upgrade/manifest.ts'
import { FAR, type TestFleet, testFleet } from '../src/upgrade/fleet.ts'
import { Crowd } from './crowd.ts'
import { type Daemon, type DaemonInit, Daemons } from './daemons.ts'
import { startHere } from './embedded-peers.ts'
import { removeDirectory } from './removal.ts'

export type { Daemon } from './daemons.ts'

const ROOT = fileURLToPath(new URL('../../', import.meta.url))
export const FIXTURES = fileURLToPath(new URL('../fixtures/fleet/', import.meta.url))
const EXAMPLES = fileURLToPath(new URL('../../examples/', import.meta.url))

type Said = StatementBody extends infer Body
  ? Body extends unknown
    ? Omit<Body, 'format' | 'fleet' | 'sequence' | 'note'>
    : never
  : never

/** The pause after a poll is this many times as long as the poll, so that polling does not slow the peers down. */
const PAUSE_FOR_POLL = 12
const LEAST_PAUSE_MS = 40
const MOST_PAUSE_MS = 600

/** Polls until a condition holds. @throws Error with `what` and the result of `explain`, after a timeout */
export async function until(
  what: string,
  condition: () => boolean | Promise<boolean>,
  boundMs = 30_000,
  explain: () => unknown = () => '',
  leastPauseMs = LEAST_PAUSE_MS
): Promise<void> {
  const end = performance.now() + boundMs
  for (;;) {
    const begun = performance.now()
    if (await condition()) return
    const now = performance.now()
    if (now > end) throw new Error(`${what}: not within ${boundMs} ms. ${JSON.stringify(await explain())}`)
    const pauseMs = Math.min(Math.max(leastPauseMs, PAUSE_FOR_POLL * (now - begun)), MOST_PAUSE_MS)
    await new Promise((resolve) => setTimeout(resolve, pauseMs))
  }
}

/** Waits for a state that lasts once it is reached. It polls rarely, because a poll costs more CPU time than idle peers do. */
export const untilLasting = (
  what: string,
  condition: () => boolean | Promise<boolean>,
  boundMs = 120_000,
  explain?: () => unknown
): Promise<void> => until(what, condition, boundMs, explain, MOST_PAUSE_MS)

/**
 * Asserts that a call is refused as Unavailable until its deadline. On a busy machine the deadline may interrupt an attempt,
 * and the error then reports only the deadline, so the call is retried.
 */
export async function assertUnavailable(call: () => Promise<unknown>, message = /./): Promise<void> {
  const error: Error = await call().then(
    () => assert.fail('it was answered'),
    (reason) => reason
  )
  if (error.name === 'DeadlineExceeded') return await assertUnavailable(call, message)
  assert.equal(error.name, 'Unavailable', error.message)
  assert.match(error.message, message)
}

/**
 * The concurrent processes of one test run get different trust roots, and so different fleets. Otherwise a peer that dials the
 * port of a stopped neighbour would join the peer of another test that has since been given that port.
 */
export const ownKeys = (offset = 0, isPrivate = false): TestFleet =>
  testFleet(offset, FAR + 1000 * Number(process.env['UPSTART_TEST_SLOT'] ?? 0), isPrivate)

/** The fleet for which earlier releases have packed the upgrade files of `packedBy`. */
export const frozenKeys = (): TestFleet => testFleet()

/**
 * Packing is deterministic (SPEC U9), so all processes of a test run that have the same root share the packed upgrades. Packing
 * takes half a second of CPU time.
 */
const PACKED = process.env['UPSTART_TEST_PACKED']

export const NO_SANDBOX = ['--sandbox', 'none']

export class LiveFleet {
  readonly #keys: TestFleet | undefined
  readonly peers: RunningPeer[] = []
  readonly clients: Client[] = []
  readonly entries: Envelope<Manifest>[] = []
  readonly #files: UpgradeFile[] = []
  readonly #paths: string[] = []
  readonly #crowds: Crowd[] = []
  #sequence = 0
  #directory = ''
  #processes!: Daemons

  private constructor(keys: TestFleet | undefined) {
    this.#keys = keys
  }

  /** A fleet whose `root.json`, keys and tickets the command line makes in this directory. `close` keeps the directory. */
  static in(directory: string): LiveFleet {
    const fleet = new LiveFleet(undefined)
    fleet.#use(directory)
    return fleet
  }

  get keys(): TestFleet {
    return this.#keys ?? assert.fail('the keys of this fleet are files in its directory')
  }

  /** @param offset selects the keys, so a different offset gives a different fleet */
  static async create(offset = 0, isPrivate = false, within = tmpdir()): Promise<LiveFleet> {
    const fleet = new LiveFleet(ownKeys(offset, isPrivate))
    await fleet.#open(within)
    return fleet
  }

  /** Returns one object for all tests of a suite, which is reset before each test. */
  static ofEachTest(keys = ownKeys()): LiveFleet {
    const fleet = new LiveFleet(keys)
    beforeEach(() => fleet.#open())
    afterEach(() => fleet.close())
    return fleet
  }

  /** Returns a fleet that the tests of a suite share. */
  static ofSuite(keys = ownKeys()): LiveFleet {
    const fleet = new LiveFleet(keys)
    before(() => fleet.#open())
    after(() => fleet.close())
    return fleet
  }

  async #open(within = tmpdir()): Promise<void> {
    this.#use(await mkdtemp(join(within, 'upstart-fleet-')))
    await writeFile(join(this.#directory, 'root.json'), this.keys.rootBytes)
  }

  #use(directory: string): void {
    this.#directory = directory
    this.#processes = new Daemons(directory, join(directory, 'root.json'))
  }

  get directory(): string {
    return this.#directory
  }

  get processes(): Daemons {
    return this.#processes
  }

  get daemons(): Daemon[] {
    return this.processes.all
  }

  get bootstrap(): string[] {
    const first = this.peers[0]?.addresses()[0] ?? this.daemons[0]?.addresses[0]
    return first === undefined ? [] : [first]
  }

  /** Starts a peer in this process. Its objects also run in this process, unless a test needs them to crash, hang or be killed. */
  async embed(
    name: string,
    group: string | null = 'g0',
    {
      hosted = 'here',
      ...more
    }: {
      hosted?: 'here' | 'in processes'
      classes?: string[]
      labels?: Record<string, string>
      bootstrap?: string[]
      drainMs?: number
      keepMs?: number
      reportIntervalMs?: number
      ticket?: string
      http?: string
      uploadLimitKib?: number
      bundleQuotaMib?: number
      gateway?: string[]
      proxy?: string[]
      adopt?: string[]
      libp2pMetrics?: boolean
    } = {}
  ): Promise<RunningPeer> {
    const root = this.keys.rootBytes
    const configuration = {
      data: join(this.directory, name),
      group,
      bootstrap: this.bootstrap,
      sandbox: 'none' as const,
      ...more
    }
    const peer = await (hosted === 'here' ? startHere(configuration, root) : createPeer({ ...configuration, root }))
    this.peers.push(peer)
    return peer
  }

  /** Starts an `upstart-peer` process and waits until it is up. */
  async spawn(
    name: string,
    group = 'g0',
    bootstrap = this.bootstrap,
    { flags = [], ...more }: Omit<DaemonInit, 'name' | 'group' | 'bootstrap'> = {}
  ): Promise<Daemon> {
    return await this.processes.spawn({ name, group, bootstrap, flags: [...NO_SANDBOX, ...flags], ...more })
  }

  /** Runs several peers in each of a few child processes. */
  crowd(processes: number, flags?: readonly string[]): Crowd {
    const crowd = new Crowd(processes, this.directory, this.keys.rootBytes, flags)
    this.#crowds.push(crowd)
    return crowd
  }

  /** Writes the ticket of a peer that is not started yet, or of a client. @returns its path */
  async admit(name: string, change: Partial<TicketBody> = {}, expires = FAR): Promise<string> {
    ownDirectory(join(this.directory, name))
    const { peer } = await loadPeerKey(join(this.directory, name, 'peer.key'))
    const ticket = {
      format: 1,
      fleet: this.keys.trust.fleet,
      peer,
      number: 1,
      as: 'member',
      classes: null,
      labels: null
    }
    const path = join(this.directory, `${name}.ticket`)
    await writeFile(path, signTicket({ ...ticket, ...change } as TicketBody, expires, [this.keys.admission]))
    return path
  }

  async client(addresses = this.bootstrap, credentials?: Credentials): Promise<Client> {
    const root = this.#keys?.rootBytes ?? join(this.directory, 'root.json')
    const client = await createClient({ root, peers: addresses, credentials })
    this.clients.push(client)
    return client
  }

  statement(said: Said, expires = FAR): Uint8Array {
    this.#sequence += 1
    const body = {
      format: 1,
      fleet: this.keys.trust.fleet,
      sequence: this.#sequence,
      note: '',
      ...said
    } as StatementBody
    return signStatement(body, expires, [this.keys.operator])
  }

  /** Waits until the client's peer knows `count` peers, and then signs roster 1 of every group that it knows. */
  async rosters(client: Client, count: number): Promise<void> {
    let status: Status | undefined
    await until(`${count} peers are known`, async () => {
      status = await client.status()
      return status.peers.filter(({ remembered }) => remembered !== true).length === count
    })
    const groups = Map.groupBy(status!.peers, (one) => one.group ?? '')
    for (const [group, members] of groups) {
      await client.injectStatement(
        this.statement({ what: 'roster', group, number: 1, members: members.map((one) => one.peer) })
      )
    }
  }

  /** Packs and signs an example as the next upgrade. */
  async pack(example: string, source = join(EXAMPLES, example), packer = pack): Promise<UpgradeFile> {
    const file = await this.packBeside(source, this.entries, [], packer)
    this.entries.push(file.envelope)
    return file
  }

  /** Packs and signs an upgrade with explicitly chosen parents. */
  async packBeside(
    source: string,
    parents: readonly Envelope<Manifest>[],
    rivals: readonly Envelope<Manifest>[] = [],
    packer = pack
  ): Promise<UpgradeFile> {
    const { fleet } = this.keys.trust
    const out = join(this.directory, `${this.#files.length + 1}.upgrade`)
    const signers = this.keys.release.slice(0, 2)
    const key = [fleet, source, ...parents.map(({ hash }) => hash), '', ...rivals.map(({ hash }) => hash)].join('\n')
    // Sources in this fleet's own folder were created by a test, and may change.
    const isShared = PACKED !== undefined && !source.startsWith(this.directory)
    const known = join(PACKED ?? '', hash('sha256', key))
    if (isShared && existsSync(known)) await copyFile(known, out)
    else await packer({ source, fleet, parents, rivals, files: this.#paths, expiresMs: FAR, out, signers })
    if (isShared && !existsSync(known)) {
      // Publish the file atomically, because other processes look for it.
      await copyFile(out, `${known}.${process.pid}`)
      await rename(`${known}.${process.pid}`, known)
    }
    const file = await openUpgradeFile(out)
    this.#files.push(file)
    this.#paths.push(out)
    return file
  }

  /** Copies an upgrade in `test/fixtures/fleet`, and replaces strings in its `upgrade.ts`. @returns the directory of the copy */
  async variant(name: string, fixture: string, changes: [string, string][]): Promise<string> {
    const copy = join(this.directory, name)
    await cp(join(FIXTURES, fixture), copy, { recursive: true })
    for (const file of await readdir(copy)) {
      const path = join(copy, file)
      const text = (await readFile(path, 'utf8'))
        .replaceAll('../../../../', ROOT)
        .replaceAll('../../sets/', join(ROOT, 'test/fixtures/sets/'))
        .replaceAll(/'\.\.\/(v\d)\//g, `'${FIXTURES}$1/`)
      const changed = file === 'upgrade.ts' ? changes.reduce((left, [from, to]) => left.replace(from, to), text) : text
      await writeFile(path, changed)
    }
    return copy
  }

  /**
   * Flips a bit in each value that contains `text` in a stopped peer's store, and leaves the pages valid.
   * @returns the number of changed values
   */
  async rot(name: string, text: string): Promise<number> {
    const file = join(this.directory, name, 'peer.sqlite')
    const bytes = await readFile(file)
    let count = 0
    for (let at = bytes.indexOf(text); at >= 0; at = bytes.indexOf(text, at + text.length)) {
      bytes[at + 3]! ^= 4
      count += 1
    }
    await writeFile(file, bytes)
    return count
  }

  async close(): Promise<void> {
    await Promise.all(this.#files.splice(0).map((file) => file.close()))
    await Promise.all(this.clients.splice(0).map((client) => client.close()))
    await Promise.all(this.peers.splice(0).map((peer) => peer.close()))
    await Promise.all(this.#crowds.splice(0).map((crowd) => crowd.end()))
    await this.processes.end()
    this.entries.length = 0
    this.#paths.length = 0
    this.#sequence = 0
    if (this.#keys !== undefined) removeDirectory(this.directory)
  }
}

/** Returns whether all peers in a status serve `version` of `object`. */
export const allAt = (status: Status, object: string, version: number, count: number): boolean =>
  status.peers.filter(
    (one) =>
      one.remembered !== true &&
      one.objects[object]?.version === version &&
      one.objects[object]?.serving === true &&
      one.objects[object]?.phase === 'idle'
  ).length === count
